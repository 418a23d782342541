//! Slow or hanging syncs for a dynamically linked process, through the library in `slow_disk.c`.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

/// Controls the syncs of the processes that run in its wrapper.
#[derive(Debug)]
pub struct SlowDisk {
    folder: TempDir,
}

impl SlowDisk {
    /// Compiles the library with `cc`. No sync is delayed yet.
    pub fn build() -> SlowDisk {
        let folder = TempDir::new().unwrap();
        fs::write(folder.path().join("slow_disk.c"), include_str!("slow_disk.c")).unwrap();
        let mut compile = Command::new("cc");
        compile.args(["-shared", "-fPIC", "-o", "slow_disk.so", "slow_disk.c"]);
        compile.arg(format!("-DCONTROL=\"{}/control\"", folder.path().display()));
        assert!(compile.current_dir(&folder).status().expect("cc is installed").success());
        SlowDisk { folder }
    }

    /// The value for a node's `wrapper`.
    pub fn wrapper(&self) -> Vec<String> {
        vec!["env".to_owned(), format!("LD_PRELOAD={}/slow_disk.so", self.folder.path().display())]
    }

    /// Delays every sync in this directory, and no others.
    pub fn delay(&self, directory: &Path, delay: Duration) {
        let [new, control] = ["new", "control"].map(|name| self.folder.path().join(name));
        let prefix = directory.canonicalize().unwrap();
        fs::write(&new, format!("{} {}", delay.as_millis(), prefix.display())).unwrap();
        fs::rename(new, control).unwrap();
    }

    /// Blocks every sync in this directory until [`SlowDisk::recover`].
    pub fn hang(&self, directory: &Path) {
        self.delay(directory, Duration::from_hours(24));
    }

    /// Ends the delay, also for the syncs that are waiting.
    pub fn recover(&self) {
        fs::remove_file(self.folder.path().join("control")).unwrap();
    }
}
