//! The location of a continuous backup, as the command line shows it.

use std::fs;
use std::ops::RangeInclusive;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use chrono::{DateTime, SecondsFormat};
use serde_json::Value;
use synod_client::system_time_ms;
use synod_testkit::cluster::wrapped;
use synod_testkit::{TIMEOUT, synod, wait_for};

pub struct Location {
    /// A link to the directory, or a URL.
    pub path: PathBuf,
    pub key_file: Option<PathBuf>,
    /// A program, with arguments, that becomes each command.
    pub wrapper: Vec<String>,
}

impl Location {
    /// Creates it in this directory.
    pub fn new(parent: &Path, is_encrypted: bool) -> Location {
        let key_file = is_encrypted.then(|| parent.join("key"));
        key_file.iter().for_each(|path| fs::write(path, "5a".repeat(32)).unwrap());
        let location = Location { path: parent.join("backups"), key_file, wrapper: Vec::new() };
        fs::create_dir(location.directory()).unwrap();
        location.set_reachable(true);
        location
    }

    /// Where the files are, also while it is unreachable.
    pub fn directory(&self) -> PathBuf {
        self.path.with_extension("files")
    }

    pub fn set_reachable(&self, is_reachable: bool) {
        let (link, file) = (self.path.with_extension("new"), self.path.with_extension("none"));
        fs::write(&file, "").unwrap();
        symlink(if is_reachable { self.directory().join("") } else { file.join("none") }, &link)
            .unwrap();
        fs::rename(link, &self.path).unwrap();
    }

    /// The flags of a node that writes to it.
    pub fn flags(&self, window: &str) -> Vec<String> {
        let key = self.key_file.iter().map(|path| format!("--backup-key-file={}", path.display()));
        let to = format!("--backup-to={}", self.path.display());
        key.chain([to, format!("--recovery-window={window}")]).collect()
    }

    /// Adds the location and its key to a command.
    pub fn add_to<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.arg(&self.path);
        command.args(self.key_file.iter().map(|path| format!("--key-file={}", path.display())))
    }

    /// Runs `synod backups` with these words on it.
    pub fn run(&self, words: &str) -> Result<String, String> {
        let mut command = wrapped(&self.wrapper, synod(&["backups"]));
        run(self.add_to(command.args(words.split(' '))))
    }

    /// The times that it can restore, in milliseconds since 1970.
    pub fn ranges(&self) -> Vec<RangeInclusive<u64>> {
        let range = |line: &str| {
            let range: Value = line.parse().unwrap();
            let [from, to] = ["from", "to"].map(|end| time_after("", range[end].as_str().unwrap()));
            from..=to
        };
        self.run("list --times --json").unwrap().lines().map(range).collect()
    }

    /// Waits until it can restore a moment from this time on, and returns the newest.
    pub fn wait_for_moment(&self, first_ms: u64) -> u64 {
        wait_for(&format!("a moment after {}", time_text(first_ms)), 2 * TIMEOUT, || {
            self.ranges().iter().map(|range| *range.end()).max().filter(|last| *last >= first_ms)
        })
    }

    /// Returns a moment that has all earlier writes. Without `write`, an idle cluster would store none.
    pub fn checkpoint(&self, mut write: impl FnMut()) -> u64 {
        let first_ms = system_time_ms() + CLOCK_ERROR_MS;
        wait_for("the clock", TIMEOUT, || {
            (system_time_ms() > first_ms + CLOCK_ERROR_MS).then_some(())
        });
        write();
        self.wait_for_moment(first_ms)
    }

    /// The sorted paths of the finished files with this extension in one of its directories.
    pub fn files(&self, directory: &str, extension: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.directory().join(directory)).into_iter().flatten();
        let mut paths = Vec::from_iter(entries.map(|entry| entry.unwrap().path()));
        paths.retain(|path| path.extension().is_some_and(|found| found == extension));
        paths.sort();
        paths
    }

    /// How many chains have a base.
    pub fn chain_count(&self) -> usize {
        let chain = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap()[..33].to_owned();
        let mut chains = Vec::from_iter(self.files("bases", "base").iter().map(chain));
        chains.dedup();
        chains.len()
    }
}

/// Returns both outputs of a command, as an error unless it succeeds.
pub fn run(command: &mut Command) -> Result<String, String> {
    let output = command.stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!text.contains(" panicked at "), "{text}");
    if output.status.success() { Ok(text) } else { Err(text) }
}

pub fn time_text(time_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(time_ms as i64).unwrap();
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// The time that follows these words in a command's output.
#[track_caller]
pub fn time_after(words: &str, output: &str) -> u64 {
    let Some((_, rest)) = output.split_once(words) else { panic!("no `{words}` in: {output}") };
    let time = rest.split_inclusive('Z').next().unwrap();
    DateTime::parse_from_rfc3339(time).expect(output).timestamp_millis() as u64
}

/// Cuts have the cluster's time, which can differ from the machine's when that is busy.
pub const CLOCK_ERROR_MS: u64 = 500;
