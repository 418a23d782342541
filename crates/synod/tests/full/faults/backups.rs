//! Backups under damage and power loss. A restore has all the data, or fails and names the file.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use synod_testkit::cluster::wrapped;
use synod_testkit::synod;

use super::cluster::{Cluster, copy};
use super::disk::Disk;
use super::file_damage::{BACKUP_FILES, DAMAGES, Damage, files, files_of_kind};
use super::trial::Trial;
use super::unsynced::{LOSSES, Loss};

/// The row of ARCHITECTURE.md that these trials cover with the data of all other features.
pub const FEATURE: &str = "Backups, repairs";

#[test]
fn damage() {
    let mut trial = Trial::new();
    let (mut cluster, location) = prepare(&mut trial);
    location.create(&cluster, &[]).unwrap();
    cluster.write(2);
    location.create(&cluster, &[]).unwrap();
    cluster.kill();
    let intact = cluster.path("intact");
    copy(&location.path, &intact);
    let newest = location.path.join(files_of_kind(&intact, "*.backup").pop().unwrap());
    for kind in &BACKUP_FILES[..1 + usize::from(location.is_incremental)] {
        let candidates = files_of_kind(&intact, kind);
        for damage in DAMAGES {
            trial.check(&format!("{damage:?} of {kind}"), |random| {
                cluster.kill();
                copy(&intact, &location.path);
                let file = location.path.join(&candidates[random.usize(1..candidates.len())]);
                let wrapper =
                    damage.apply(&location.path, &file, &intact.join(&candidates[0]), random);
                // The location alone cannot show that its newest backup is gone.
                let source = if damage == Damage::Removal { &newest } else { &location.path };
                let before = files(&location.path);
                let mut verify = wrapped(&wrapper, synod(&["backups", "verify"]));
                let verified = run(verify.arg(source).args(&location.key_flag));
                cluster.nodes[0].wrapper = wrapper;
                let restored = location.restore(&cluster, source);
                assert_eq!(verified.is_ok(), restored.is_ok(), "{verified:?}, but {restored:?}");
                assert_eq!(files(&location.path), before);
                let name = file.file_stem().unwrap().to_str().unwrap();
                match restored {
                    Ok(()) => start_and_verify(&mut cluster),
                    Err(error) => assert!(error.contains(name), "{name} is not named: {error}"),
                }
            });
        }
    }
}

/// What `backups create` and `backups restore` have reported as done is durable, and nothing else is used.
#[test]
fn power_loss() {
    let mut trial = Trial::new();
    let (mut cluster, location) = prepare(&mut trial);
    let disk = Disk::new(location.path.parent().unwrap());
    for count in [trial.random.usize(1..8), usize::from(u16::MAX)] {
        disk.cut_before_sync(count, "*");
        let (created, cut) = (location.create(&cluster, &disk.wrapper()), disk.take_cut());
        assert!(created.is_ok() || cut.is_some(), "{created:?}");
        let loss = if cut.is_some() { trial.random.choice(LOSSES).unwrap() } else { Loss::All };
        trial.announce(&format!("power loss ({loss:?}) in a backup, before the sync of {cut:?}"));
        disk.lose_power(loss, &mut trial.random);
    }
    for count in [trial.random.usize(1..40), trial.random.usize(40..200), usize::from(u16::MAX)] {
        cluster.kill();
        cluster.nodes[0].erase();
        let disk = Disk::of(&mut cluster.nodes[0]);
        disk.cut_before_sync(count, "*");
        let (restored, cut) = (location.restore_erased(&cluster, &location.path), disk.take_cut());
        assert!(restored.is_ok() || cut.is_some(), "{restored:?}");
        let loss = if cut.is_some() { trial.random.choice(LOSSES).unwrap() } else { Loss::All };
        trial.announce(&format!("power loss ({loss:?}) in a restore, before the sync of {cut:?}"));
        disk.lose_power(loss, &mut trial.random);
        let node = &mut cluster.nodes[0];
        node.start();
        // A restore that has left nothing gives a new, empty node. It must never give a part of the data.
        if restored.is_ok()
            || node.wait_for_start()
                && !node.address.cli("get etcd --prefix --keys-only").is_empty()
        {
            start_and_verify(&mut cluster);
        }
    }
}

fn prepare(trial: &mut Trial) -> (Cluster, Location) {
    let mut cluster = Cluster::new(1, &[]);
    cluster.populate();
    cluster.add_bulk_data();
    fs::create_dir(cluster.path("volume")).unwrap();
    fs::write(cluster.path("key"), "5a".repeat(32)).unwrap();
    let [is_incremental, is_encrypted] = [(); 2].map(|()| trial.choose(&[true, false]));
    let key_flag = is_encrypted.then(|| format!("--key-file={}", cluster.path("key").display()));
    let path = cluster.path("volume/backups");
    (cluster, Location { path, is_incremental, key_flag })
}

fn start_and_verify(cluster: &mut Cluster) {
    cluster.start();
    cluster.verify(0);
}

pub struct Location {
    pub path: PathBuf,
    pub is_incremental: bool,
    pub key_flag: Option<String>,
}

impl Location {
    fn create(&self, cluster: &Cluster, wrapper: &[String]) -> Result<(), String> {
        let create = synod(&cluster.nodes[0].address.arguments("backups create"));
        let mut create = wrapped(wrapper, create);
        create.args(self.is_incremental.then_some("--incremental"));
        run(create.arg(&self.path).args(&self.key_flag))
    }

    /// Replaces the data directories of the stopped nodes. `source` is the location or one of its backups.
    pub fn restore(&self, cluster: &Cluster, source: &Path) -> Result<(), String> {
        cluster.nodes.iter().for_each(|node| node.erase());
        self.restore_erased(cluster, source)
    }

    /// Erasing creates a linked data directory without a sync, so it must precede the recording of changes.
    fn restore_erased(&self, cluster: &Cluster, source: &Path) -> Result<(), String> {
        let time = format!("--restore-time={}", std::time::UNIX_EPOCH.elapsed().unwrap().as_secs());
        cluster.nodes.iter().try_for_each(|node| {
            let mut restore = node.command(&["backups", "restore", &cluster.members_flag(), &time]);
            run(restore.arg(source).args(&self.key_flag))
        })
    }
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command.stdin(Stdio::null()).output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(!error.contains(" panicked at "), "{error}");
    if output.status.success() { Ok(()) } else { Err(error) }
}
