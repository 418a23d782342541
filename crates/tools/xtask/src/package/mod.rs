//! `cargo xtask package`: lays out an installation prefix, and packs it as a tarball and a Debian package.
//!
//! The sources are in `packaging/`. The Debian metadata is in `crates/synod/Cargo.toml`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use self::versions::VERSION;
use crate::step::{cargo, output, program, root, run, target};

pub mod licenses;
mod versions;

#[derive(clap::Args)]
pub struct Arguments {
    /// Package this binary instead of building an optimized one.
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// The binary's features beyond the default ones, such as wasm.
    #[arg(long, value_delimiter = ',')]
    features: Vec<String>,
    /// Leave out the Debian package, which needs Debian's tools.
    #[arg(long)]
    no_deb: bool,
    /// Further arguments for cargo-deb, such as --maintainer or --deb-revision.
    #[arg(last = true, conflicts_with = "no_deb")]
    cargo_deb: Vec<String>,
}

pub fn package(arguments: &Arguments) -> Result<()> {
    build(arguments)?;
    write_checksums()
}

/// The installation prefix. cargo-deb follows CARGO_TARGET_DIR only for paths under `target/release`.
pub fn prefix() -> PathBuf {
    target().join("release/package")
}

/// Where the finished files go.
pub fn dist() -> PathBuf {
    target().join("dist")
}

/// The tarball's name without its extension.
pub fn name() -> String {
    format!("synod-{VERSION}-{}-{}", std::env::consts::ARCH, std::env::consts::OS)
}

/// Empties and fills `prefix` and `dist`. The checks come before the long build.
pub fn build(arguments: &Arguments) -> Result<()> {
    versions::check_manifests()?;
    if !arguments.no_deb {
        let has_tools = output(&mut cargo(&["deb", "--version"])).is_ok()
            && output(program("dpkg-shlibdeps").arg("--version")).is_ok();
        ensure!(has_tools, "install cargo-deb and Debian's dpkg-dev, or pass --no-deb");
    }
    let (prefix, dist, name) = (prefix(), dist(), name());
    if let Some(binary) = &arguments.binary {
        check_outside(binary, &[&prefix, &dist])?;
    }
    for directory in [&prefix, &dist] {
        if directory.exists() {
            fs::remove_dir_all(directory)?;
        }
        fs::create_dir_all(directory)?;
    }
    licenses::write(&prefix.join(DOCUMENTS), &arguments.features)?;
    if arguments.binary.is_none() {
        let mut build = cargo(&["build", "--locked", "--release", "-p", "synod"]);
        build.args(arguments.features.iter().map(|name| format!("--features={name}")));
        run("optimized build", &mut build)?;
    }
    let binary = arguments.binary.clone().unwrap_or_else(|| target().join("release/synod"));
    lay_out(&binary, &prefix)?;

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
    Ok(())
}

/// Comes last, so that a `dist` with checksums is complete.
pub fn write_checksums() -> Result<()> {
    let dist = dist();
    let names = fs::read_dir(&dist)?.map(|entry| Ok(entry?.file_name()));
    let names = names.collect::<Result<BTreeSet<_>>>()?;
    fs::write(
        dist.join("SHA256SUMS"),
        output(program("sha256sum").args(names).current_dir(&dist))?,
    )?;
    println!("xtask: the packages are in {}", dist.display());
    Ok(())
}

fn check_outside(binary: &Path, emptied: &[&Path]) -> Result<()> {
    let path =
        binary.canonicalize().with_context(|| format!("cannot find {}", binary.display()))?;
    for directory in emptied.iter().filter(|directory| directory.exists()) {
        ensure!(
            !path.starts_with(directory.canonicalize()?),
            "this command empties {}: copy the binary elsewhere first",
            directory.display()
        );
    }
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
    versions::check_binary(&synod)?;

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

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// The directory of the manual and the licenses, in the prefix.
pub const DOCUMENTS: &str = "share/doc/synod";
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
    ("SECURITY.md", "share/doc/synod/SECURITY.md"),
    ("docs", "share/doc/synod/docs"),
];
