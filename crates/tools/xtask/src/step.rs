//! Running other programs: in the workspace's root, announced, timed, and failing in one line.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, bail};

/// The workspace's folder.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(3).expect("xtask is in crates/tools").to_path_buf()
}

/// This toolchain's cargo, in the workspace's root.
pub fn cargo(arguments: &[&str]) -> Command {
    let mut command = program(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(arguments).current_dir(root());
    command
}

/// A program without the variables that `cargo run` set to describe xtask's own package. The build script
/// of `ring` watches them, so a cargo that inherited them would rebuild it and most of the workspace.
pub fn program(path: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(path);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Cargo's target directory.
pub fn target() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Builds these binaries with the features of the whole workspace, as `cargo test` does.
pub fn build(binaries: &[&str]) -> Result<()> {
    let mut build = cargo(&["build", "--workspace"]);
    build.args(binaries.iter().map(|name| format!("--bin={name}")));
    if !build.status().context("cannot run cargo")?.success() {
        bail!("cannot build {}; see the errors above", binaries.join(" and "));
    }
    Ok(())
}

/// Runs a program to its end; its output goes where ours goes.
pub fn run(name: &str, command: &mut Command) -> Result<()> {
    println!("xtask: {name}");
    let start = Instant::now();
    let status = command.status().with_context(|| format!("cannot run {command:?}"))?;
    let seconds = start.elapsed().as_secs_f64();
    if !status.success() {
        bail!("{name} failed after {seconds:.1} s; see above");
    }
    println!("xtask: {name} passed in {seconds:.1} s");
    Ok(())
}

/// What a program prints, if it succeeds.
pub fn output(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("{command:?} failed: {}", stderr.trim().replace('\n', "; "));
    }
    Ok(output.stdout)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nested_cargo_does_not_see_the_variables_of_this_package() {
        let sees = |mut printenv: Command| output(printenv.arg("CARGO_MANIFEST_DIR")).is_ok();
        assert!(sees(Command::new("printenv")), "cargo sets it for tests too");
        assert!(!sees(program("printenv")));
    }
}
