//! [`commit!`]: the commit from which the binary is built.
//!
//! A build script would rebuild the library and all its tests after each commit. A macro rebuilds only the
//! binary that uses it.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// Expands to a `&str`: the environment variable `SYNOD_COMMIT`, else the checkout's commit, else `unknown`.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    let root =
        PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default()).join("../..");
    let commit = git(&root, &["describe", "--always", "--dirty", "--abbrev=7", "--exclude=*"]);
    let commit = commit.as_deref().unwrap_or("unknown");
    // Cargo rebuilds a crate when a file that it includes has changed.
    let mut includes = String::new();
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&root, &["rev-parse", "--git-path", name]).map(|path| root.join(path));
        if let Some(path) = path.filter(|path| path.is_file()).as_deref().and_then(Path::to_str) {
            includes += &format!("const _: &[u8] = include_bytes!({path:?});");
        }
    }
    let given = r#"option_env!("SYNOD_COMMIT").filter(|commit| !commit.is_empty())"#;
    format!("{{ {includes} {given}.unwrap_or({commit:?}) }}").parse().expect("it is an expression")
}

/// `None` without git, or if the source is no checkout of its own.
fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let output =
        Command::new("git").arg("--git-dir=.git").args(arguments).current_dir(root).output();
    let output = output.ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
