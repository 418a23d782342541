//! The license files that accompany the binary in the tarball, the Debian package and the image.
//!
//! Every text is read from the sources that the binary is built from. None comes from a template. A crate
//! without a text, or with native code, is an error until `packaging/licenses.toml` has an entry for it.

use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use self::crates::Crate;
use self::supplements::Supplements;
use super::read;
use crate::step::{output, program, root};

mod crates;
mod supplements;
#[cfg(test)]
mod tests;

/// The licenses of Synod, of the crates, and of Rust's standard library.
pub const FILES: [&str; 3] = ["LICENSE", "THIRD-PARTY-LICENSES.txt", "RUST-LICENSES.html"];

/// A license or a notice, and the file that it is from.
struct Text {
    origin: String,
    content: String,
}

/// Writes `FILES` for a binary with these features in addition to the default ones.
pub fn write(directory: &Path, features: &[String]) -> Result<()> {
    let supplements = Supplements::parse(&read(&root().join(supplements::FILE))?)?;
    let contents = [
        read(&root().join("LICENSE"))?,
        render(&crates::resolve(features)?, &supplements)?,
        of_standard_library()?,
    ];
    for (name, content) in FILES.iter().zip(contents) {
        fs::create_dir_all(directory)
            .and_then(|()| fs::write(directory.join(name), content))
            .with_context(|| format!("cannot write {name} in {}", directory.display()))?;
    }
    Ok(())
}

fn of_standard_library() -> Result<String> {
    let mut rustc = program(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    let sysroot = output(rustc.args(["--print", "sysroot"]).current_dir(root()))?;
    let sysroot = PathBuf::from(String::from_utf8(sysroot)?.trim_end());
    read(&sysroot.join("share/doc/rust/COPYRIGHT-library.html"))
        .context("this toolchain lacks the standard library's licenses; use one from rustup")
}

fn render(crates: &[Crate], supplements: &Supplements) -> Result<String> {
    let mut page = String::from(INTRODUCTION);
    let (mut distinct, mut problems) = (Vec::new(), Vec::new());
    for one in crates.iter().filter(|one| one.is_shipped) {
        let title = format!("{} {}", one.name, one.version);
        writeln!(page, "\n{title}: {}", one.license)?;
        let mut texts = one.texts()?;
        if let Some(supplement) = supplements.of(&one.name, crates)? {
            writeln!(page, "    {}", supplement.note)?;
            texts.extend(supplement.texts);
        } else if one.has_native_code()? {
            problems.push(format!("{title} has native code, which may have other licenses"));
        }
        if !texts.iter().any(|text| states_terms(&text.content)) {
            problems.push(format!("{title} has no license text"));
        }
        for Text { origin, content } in texts {
            let index = distinct.iter().position(|known| *known == content).unwrap_or_else(|| {
                distinct.push(content);
                distinct.len() - 1
            });
            writeln!(page, "    text {}: {origin}", index + 1)?;
        }
    }
    ensure!(problems.is_empty(), "{}. See {}", problems.join("; "), supplements::FILE);
    for (index, content) in distinct.iter().enumerate() {
        writeln!(page, "\n======== text {} ========\n\n{}", index + 1, content.trim_end())?;
    }
    Ok(page)
}

/// Tells a license from a file that only names one. Each license in `deny.toml` disclaims warranties.
fn states_terms(content: &str) -> bool {
    content.to_lowercase().contains("warrant")
}

const INTRODUCTION: &str = "\
Third-party software in Synod

The binary is built from the crates below. Each lists its licenses and notices by number, and the
numbered texts follow the list. RUST-LICENSES.html covers Rust's standard library.
";
