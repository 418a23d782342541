//! A volume that can lose power or have a bad sector, for the processes that load the library in `disk.c`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use fastrand::Rng;

use super::node::Node;
use super::unsynced::{self, Loss};

pub struct Disk {
    volume: PathBuf,
    state: PathBuf,
    library: PathBuf,
}

impl Disk {
    /// What the volume has now is durable. The library and its records are kept beside it.
    pub fn new(volume: &Path) -> Disk {
        let (library, state) = (volume.with_file_name("disk.so"), volume.with_extension("state"));
        if !library.exists() {
            let mut compile = Command::new("cc");
            compile.args(["-shared", "-fPIC", "-pthread", "-Wall", "-o"]).arg(&library);
            fs::write(library.with_extension("c"), include_str!("disk.c")).unwrap();
            compile.arg(library.with_extension("c"));
            assert!(compile.status().expect("cc is installed").success());
        }
        unsynced::mark_durable(volume, &state);
        Disk { volume: volume.to_owned(), state, library }
    }

    /// It takes effect at the node's next start.
    pub fn of(node: &mut Node) -> Disk {
        let disk = Disk::new(&node.volume);
        node.wrapper = disk.wrapper();
        disk
    }

    pub fn wrapper(&self) -> Vec<String> {
        vec![
            "env".to_owned(),
            format!("LD_PRELOAD={}", self.library.display()),
            format!("FAULT_VOLUME={}", self.volume.display()),
            format!("FAULT_STATE={}", self.state.display()),
        ]
    }

    /// Kills the process just before its `count`th sync of a path that matches this glob.
    pub fn cut_before_sync(&self, count: usize, pattern: &str) {
        self.control("cut", count, pattern);
    }

    /// Cancels the cut after the process has ended. Returns the path of the sync if the cut has happened.
    pub fn take_cut(&self) -> Option<String> {
        fs::remove_file(self.state.join("cut")).unwrap();
        let path = fs::read_to_string(self.state.join("was-cut")).ok()?;
        fs::remove_file(self.state.join("was-cut")).unwrap();
        Some(path)
    }

    /// Plants a bug: the syncs of these paths are missing.
    pub fn skip_syncs(&self, pattern: &str) {
        self.control("skip", 0, pattern);
    }

    pub fn make_unreadable(&self, file: &Path, offset: usize) {
        self.control("unreadable", offset, &unsynced::id(file));
    }

    /// No process may use the volume meanwhile. This also cancels all other faults.
    pub fn lose_power(&self, loss: Loss, random: &mut Rng) {
        unsynced::lose(&self.volume, &self.state, loss, random);
    }

    fn control(&self, name: &str, number: usize, word: &str) {
        let new = self.state.join("new");
        fs::write(&new, format!("{number} {word}")).unwrap();
        fs::rename(new, self.state.join(name)).unwrap();
    }
}
