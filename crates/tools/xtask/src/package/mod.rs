//! `cargo xtask package`: lays out an installation prefix, and packs it as a tarball and a Debian package.
//!
//! The sources are in `packaging/`. The Debian metadata is in `crates/synod/Cargo.toml`.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::step::{cargo, output, program, root, run, target};

#[derive(clap::Args)]
pub struct Arguments {
    /// Package this binary instead of building an optimized one.
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Build only the tarball, which needs no Debian tools.
    #[arg(long)]
    no_deb: bool,
    /// Further arguments for cargo-deb, such as --maintainer or --deb-revision.
    #[arg(last = true, conflicts_with = "no_deb")]
    cargo_deb: Vec<String>,
}

pub fn package(arguments: &Arguments) -> Result<()> {
    if !arguments.no_deb {
        let has_tools = output(&mut cargo(&["deb", "--version"])).is_ok()
            && output(program("dpkg-shlibdeps").arg("--version")).is_ok();
        ensure!(has_tools, "install cargo-deb and Debian's dpkg-dev, or pass --no-deb");
    }
    if arguments.binary.is_none() {
        run("optimized build", &mut cargo(&["build", "--locked", "--release", "-p", "synod"]))?;
    }
    let binary = arguments.binary.clone().unwrap_or_else(|| target().join("release/synod"));
    // cargo-deb follows CARGO_TARGET_DIR only for paths under `target/release`.
    let (prefix, dist) = (target().join("release/package"), target().join("dist"));
    for directory in [&prefix, &dist] {
        if directory.exists() {
            fs::remove_dir_all(directory)?;
        }
        fs::create_dir_all(directory)?;
    }
    lay_out(&binary, &prefix)?;

    let name = format!("synod-{VERSION}-{}-{}", std::env::consts::ARCH, std::env::consts::OS);
    let mut tar = program("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--mode=u=rwX,go=rX"]);
    tar.arg(format!("--transform=s,^,{name}/,"))
        .arg("-czf")
        .arg(dist.join(format!("{name}.tar.gz")));
    run("tarball", tar.current_dir(&prefix).args(["bin", "lib", "share"]))?;
    if !arguments.no_deb {
        let mut deb = cargo(&["deb", "--locked", "-p", "synod", "--no-build", "--no-strip"]);
        run("Debian package", deb.arg("--output").arg(&dist).args(&arguments.cargo_deb))?;
    }
    let names = fs::read_dir(&dist)?.map(|entry| Ok(entry?.file_name()));
    let names = names.collect::<Result<Vec<_>>>()?;
    fs::write(
        dist.join("SHA256SUMS"),
        output(program("sha256sum").args(names).current_dir(&dist))?,
    )?;
    println!("xtask: the packages are in {}", dist.display());
    Ok(())
}

fn lay_out(binary: &Path, prefix: &Path) -> Result<()> {
    let place = |path: &str| -> Result<PathBuf> {
        let path = prefix.join(path);
        fs::create_dir_all(path.parent().context("a file has a directory")?)?;
        Ok(path)
    };
    let synod = place("bin/synod")?;
    output(program("strip").arg("-o").arg(&synod).arg(binary))?;
    let version = output(program(&synod).arg("--version"))?;
    ensure!(
        version == format!("synod {VERSION}\n").as_bytes(),
        "{} is not synod {VERSION}",
        binary.display()
    );

    output(program(&synod).args(["generate", "man"]).arg(prefix.join("share/man/man1")))?;
    output(program("gzip").arg("-9nr").arg(prefix.join("share/man")))?;
    for (shell, path) in COMPLETIONS {
        fs::write(place(path)?, output(program(&synod).args(["generate", "completions", shell]))?)?;
    }
    for (source, path) in COPIES {
        output(program("cp").arg("-RT").arg(root().join(source)).arg(place(path)?))?;
    }
    // The tarball is meant for /usr/local. cargo-deb takes the unit from its source.
    let unit = fs::read_to_string(root().join("packaging/debian/synod.service"))?;
    let unit = unit.replace("/usr/bin/", "/usr/local/bin/");
    Ok(fs::write(place("lib/systemd/system/synod.service")?, unit)?)
}

const VERSION: &str = env!("CARGO_PKG_VERSION");
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/synod"),
    ("zsh", "share/zsh/site-functions/_synod"),
    ("fish", "share/fish/vendor_completions.d/synod.fish"),
];
const COPIES: [(&str, &str); 6] = [
    ("packaging/monitoring", "share/synod"),
    ("packaging/synod.toml", "share/synod/synod.toml"),
    ("README.md", "share/doc/synod/README.md"),
    ("CHANGELOG.md", "share/doc/synod/CHANGELOG.md"),
    ("LICENSE", "share/doc/synod/LICENSE"),
    ("docs", "share/doc/synod/docs"),
];
