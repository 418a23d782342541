//! A benchmark's temporary directory, and the paths of the programs that it compares.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, bail, ensure};

/// A folder of this run alone, removed at its end.
pub struct WorkDir {
    folder: PathBuf,
    /// Kept between runs: inputs that take long to make.
    pub kept: PathBuf,
}

impl WorkDir {
    /// Below `parent`, or below the target folder.
    pub fn new(parent: Option<&Path>) -> Result<Self> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let kept = parent.map_or_else(|| target().join("bench"), Path::to_path_buf);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let folder = kept.join(format!("run-{}-{number}", std::process::id()));
        fs::create_dir_all(&folder).with_context(|| folder.display().to_string())?;
        // The working folder of those that are started may be another.
        Ok(WorkDir { folder: folder.canonicalize()?, kept: kept.canonicalize()? })
    }

    /// A new, empty folder; what was there is gone.
    pub fn fresh(&self, name: &str) -> Result<PathBuf> {
        let folder = self.absent(name)?;
        fs::create_dir(&folder).with_context(|| folder.display().to_string())?;
        Ok(folder)
    }

    /// A place where nothing is; what was there is gone.
    pub fn absent(&self, name: &str) -> Result<PathBuf> {
        let place = self.folder.join(name);
        let removed = if place.is_dir() {
            fs::remove_dir_all(&place)
        } else if place.exists() {
            fs::remove_file(&place)
        } else {
            Ok(())
        };
        removed.with_context(|| place.display().to_string())?;
        Ok(place)
    }
}

impl Drop for WorkDir {
    fn drop(&mut self) {
        // Left behind it costs room, nothing else.
        drop(fs::remove_dir_all(&self.folder));
    }
}

/// Builds `synod` as users get it.
pub fn build_synod() -> Result<PathBuf> {
    let mut build = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // With this package, as `cargo xtask bench` builds it: other features would rebuild dependencies.
    build.args(["build", "--release", "-p", "synod", "-p", "synod-bench"]).current_dir(root());
    if !build.status().context("cannot run cargo")?.success() {
        bail!("cannot build synod; see the errors above");
    }
    built(&["release", "synod"])
}

/// A program of the search path.
pub fn installed(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(name)).find(|file| file.is_file())
}

fn built(parts: &[&str]) -> Result<PathBuf> {
    let path = parts.iter().fold(target(), |path, part| path.join(part));
    if !path.is_file() {
        bail!("{} was built, but is not there", path.display());
    }
    Ok(path)
}

/// Where cargo puts what it builds.
pub fn target() -> PathBuf {
    let root = root();
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), |dir| root.join(dir))
}

/// The root directory of the workspace.
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

/// The standard output of a program that must succeed.
pub fn output(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    // sysbench prints its errors on the standard output.
    let reason = if output.stderr.is_empty() { &output.stdout } else { &output.stderr };
    ensure!(
        output.status.success(),
        "{command:?} failed: {}",
        String::from_utf8_lossy(reason).trim()
    );
    Ok(output.stdout)
}
