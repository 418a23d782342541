//! Finds the processes that hold a pipe open, for the error about a command that exited without its output
//! being closed.

use std::fs;
use std::os::fd::BorrowedFd;
use std::path::Path;

/// The maximum number of processes in the message.
const MAX_NAMED: usize = 3;

/// The processes other than this one that have one of the pipes open, as far as this user may see them.
pub fn holders<'p>(pipes: impl Iterator<Item = BorrowedFd<'p>>) -> String {
    let inodes = pipes.filter_map(|pipe| rustix::fs::fstat(pipe).ok());
    let links: Vec<String> = inodes.map(|found| format!("pipe:[{}]", found.st_ino)).collect();
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes = processes.filter_map(|entry| {
        let process = entry.file_name().to_str()?.parse::<u32>().ok()?;
        let holds = process != std::process::id() && has_open(&entry.path(), &links);
        holds.then(|| named(process, &entry.path()))
    });
    let named: Vec<String> = processes.take(MAX_NAMED).collect();
    if named.is_empty() { "a process that it started".to_owned() } else { named.join(" and ") }
}

/// Whether one of these is among the open files of a process, given by its folder below `/proc`.
fn has_open(process: &Path, links: &[String]) -> bool {
    let files = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
    let mut targets = files.filter_map(|file| fs::read_link(file.path()).ok());
    targets.any(|target| links.iter().any(|link| target == Path::new(link)))
}

fn named(number: u32, process: &Path) -> String {
    let name = fs::read_to_string(process.join("comm")).unwrap_or_default();
    format!("`{}` (process {number})", name.trim_end().escape_debug())
}
