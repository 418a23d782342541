//! The parts of a test's configuration that become flags of its nodes.
//!
//! `cargo xtask test` and `cargo xtask faults` choose the configuration from the seed, and pass it in
//! environment variables. Without them, a node has an absolute data directory that contains its log.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The variables of the configuration that the product reads, for a command that inherits none.
pub fn variables() -> impl Iterator<Item = (&'static str, OsString)> {
    let names = ["SYNOD_CORES", "SYNOD_MEMORY_BUDGET", "SYNOD_CONSENSUS"];
    names.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?)))
}

/// Adds `--data` for this absolute path: as it is, relative to the working directory, or through a link.
pub fn add_data_flag(command: &mut Command, data: &Path) {
    let (parent, name) = (data.parent().unwrap(), data.file_name().unwrap());
    command.arg("--data");
    match std::env::var("SYNOD_TEST_DATA").as_deref() {
        Err(_) | Ok("absolute") => command.arg(data),
        Ok("relative") => command.arg(name).current_dir(parent),
        Ok("linked") => command.arg(create_link(data).unwrap()),
        Ok(other) => panic!("SYNOD_TEST_DATA must be absolute, relative or linked, not {other}"),
    };
}

/// If `--data` is a link, creates it and its target unless they exist, and returns it.
pub fn create_link(data: &Path) -> Option<PathBuf> {
    std::env::var("SYNOD_TEST_DATA").ok().filter(|form| form == "linked")?;
    let link = data.with_extension("link");
    if !data.exists() {
        fs::create_dir_all(data).unwrap();
    }
    if !link.is_symlink() {
        symlink(data.file_name().unwrap(), &link).unwrap();
    }
    Some(link)
}

/// The value of `--wal-dir` for a node with this data directory, if the configuration has that flag.
///
/// A data directory that is new, emptied or restored gets an empty one, as the manual requires.
pub fn wal_dir(data: &Path) -> Option<PathBuf> {
    let unused = || {
        let mut paths = (1..).map(|number| data.with_extension(format!("wal-{number}")));
        paths.find(|path| !path.exists()).unwrap()
    };
    has_wal_dir().then(|| fs::read_link(data.join("wal")).unwrap_or_else(|_| unused()))
}

/// Whether nodes keep their write-ahead log in a dedicated directory.
pub fn has_wal_dir() -> bool {
    is_on("SYNOD_TEST_WAL_DIR")
}

/// Whether the nodes of the fault search have TLS and users.
pub fn is_secure() -> bool {
    is_on("SYNOD_TEST_SECURE") || has_team()
}

/// Whether the fault search also runs its workloads as a team.
pub fn has_team() -> bool {
    std::env::var_os("SYNOD_TEST_SECURE").is_some_and(|value| value == "team")
}

fn is_on(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| value == "1")
}
