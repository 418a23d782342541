//! Scenarios for `files put`, `files move`, `files delete --recursive` and `hadoop fs` on a directory.
//!
//! The directory has so many files, with such long paths, that each command needs several steps.

use std::collections::BTreeMap;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use super::{Operator, require};
use crate::faults::cluster::remove;
use crate::workloads::{Address, Result, eventually};

/// The upload replaces files, each of which stays whole. The deletion spares a directory whose name has
/// the same start.
pub fn put_and_delete(operator: &mut Operator) {
    let neighbor = write_upload(operator, "old-neighbor/", 3, "kept");
    operator.cli(&neighbor);
    operator.cli(&write_upload(operator, "old/", 100, "first"));
    operator.complete(&write_upload(operator, "old/", FILES, "second"), 3000, |address| {
        let found = sizes(address, "old/")?;
        let is_new = |name: &str, size: usize| size == contents("second", name).len();
        for (name, size) in &found {
            assert!(is_new(name, *size) || *size == contents("first", name).len(), "{name}");
        }
        assert!((0..100).all(|number| found.contains_key(&number.to_string())), "{found:?}");
        Ok(found.iter().filter(|(name, size)| is_new(name, **size)).count() == FILES)
    });
    require_contents(operator, "old/", FILES, "second");
    operator.complete("files delete old --recursive", 600, |address| {
        Ok(sizes(address, "old/")?.is_empty())
    });
    require_contents(operator, "old-neighbor/", 3, "kept");
}

/// Every file is in exactly one of the two places, also those that an application adds meanwhile.
pub fn move_directory(operator: &mut Operator) {
    let long = format!("{}/", "x".repeat(200)).repeat(10);
    let (old, new) = (format!("old/{long}"), format!("archive/old/{long}"));
    operator.cli(&write_upload(operator, &old, FILES, "moved"));
    let (address, must_stop) = (operator.address.clone(), AtomicBool::new(false));
    let added = thread::scope(|scope| {
        let application = scope.spawn(|| add_files(&address, &must_stop));
        let stop = SetOnDrop(&must_stop);
        operator.complete("files move old archive/", 1500, |address| {
            let (left, moved) = (sizes(address, &old)?, sizes(address, &new)?);
            assert!(left.len() + moved.len() >= FILES, "{} and {}", left.len(), moved.len());
            // The last step of a killed command can take effect between the two listings.
            require(left.len() + moved.len() == FILES, "files are in both places")?;
            Ok(left.is_empty())
        });
        drop(stop);
        application.join().unwrap()
    });
    require_contents(operator, &new, FILES, "moved");
    let list = |directory| eventually("a listing", || sizes(&address, directory));
    let (left, moved) = (list("old/added/"), list("archive/old/added/"));
    for name in added {
        assert!(left.contains_key(&name) != moved.contains_key(&name), "added/{name}");
    }
}

/// Hadoop's shell has its own code for a move.
pub fn hadoop_shell(operator: &mut Operator) {
    operator.cli(&write_upload(operator, "old/", FILES, "moved"));
    operator.complete("hadoop fs -mv synod://old synod://new", 600, |address| {
        let (left, moved) = (sizes(address, "old/")?, sizes(address, "new/")?);
        assert!(left.len() + moved.len() >= FILES, "{} and {}", left.len(), moved.len());
        Ok(left.is_empty())
    });
    require_contents(operator, "new/", FILES, "moved");
    operator.complete("hadoop fs -rm -r synod://new", 600, |address| {
        Ok(sizes(address, "new/")?.is_empty())
    });
}

/// Returns the names of the acknowledged files.
fn add_files(address: &Address, must_stop: &AtomicBool) -> Vec<String> {
    let names = (0..).take_while(|_| !must_stop.load(Ordering::Relaxed));
    let put = |name: &String| {
        thread::sleep(Duration::from_millis(50));
        address.request("PUT", &format!("files/old/added/{name}"), name).is_ok()
    };
    names.map(|number: u32| number.to_string()).filter(put).collect()
}

/// Ends the application's thread even if a check panics.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Writes local files, and returns the command that uploads them into a directory.
fn write_upload(operator: &Operator, directory: &str, count: usize, version: &str) -> String {
    let local = operator.cluster.path(version);
    fs::create_dir(&local).unwrap();
    for name in (0..count).map(|number| number.to_string()) {
        fs::write(local.join(&name), contents(version, &name)).unwrap();
    }
    format!("files put {}/. {directory}", local.display())
}

fn require_contents(operator: &Operator, directory: &str, count: usize, version: &str) {
    let local = operator.cluster.path(&format!("downloaded-{version}"));
    eventually("the download", || {
        remove(&local);
        operator.address.try_cli(&format!("files get {directory} {}", local.display()))
    });
    for name in (0..count).map(|number| number.to_string()) {
        assert_eq!(fs::read_to_string(local.join(&name)).unwrap(), contents(version, &name));
    }
}

fn contents(version: &str, name: &str) -> String {
    format!("{version} {name}")
}

/// The sizes of the files in a directory, by their names.
fn sizes(address: &Address, directory: &str) -> Result<BTreeMap<String, usize>> {
    let files = match address.try_objects(&format!("files list {directory} --json")) {
        Err(failure) if failure.message.contains("does not exist") => Vec::new(),
        listed => listed?,
    };
    let entries = files.iter().map(|file| {
        let name = file["path"].as_str().unwrap().strip_prefix(directory).unwrap();
        (name.to_owned(), file["bytes"].as_u64().unwrap() as usize)
    });
    Ok(entries.collect())
}

/// This is more than one page of a listing.
const FILES: usize = 1200;
