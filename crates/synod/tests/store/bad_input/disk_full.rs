//! A disk that fills up while the node writes: it refuses writes, keeps reading, and recovers when
//! there is room, with everything that was acknowledged.
//!
//! The disk is a small tmpfs on the data folder, in a mount namespace of its own that a shell keeps
//! open; the server enters it. Where that is not allowed the tests say so and pass, unless
//! SYNOD_TEST_REQUIRE_MOUNT=1 (as in `.ci/run` wherever something can be mounted).

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::process::Command;

use synod::client::{ClientError, Kv, Remote, RequestError};
use synod::kv::PutRequest;
use tempfile::TempDir;

use synod_testkit::cluster::Node;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::load::{read_all, remote, runtime};
use synod_testkit::mount::way_to_mount;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, http, refused, succeed, wait_for};

pub(super) const MIB: u64 = 1024 * 1024;

/// What keeps the small disk mounted; its end is the disk's.
pub(super) struct SmallDisk {
    holder: Process,
    pub node: Node,
    folder: TempDir,
}

impl SmallDisk {
    /// A node that has not been started, on a disk of this size; `None` if there can be none here.
    fn mount(size_mib: u64, arguments: &[&str]) -> Option<SmallDisk> {
        SmallDisk::mount_for("n1", size_mib, arguments)
    }

    /// The same for a node of this name.
    pub fn mount_for(name: &str, size_mib: u64, arguments: &[&str]) -> Option<SmallDisk> {
        let folder = TempDir::new().expect("a folder can be made");
        let mut node = Node::new(name, folder.path());
        fs::create_dir(node.data()).expect("a folder can be made");
        let data = node.data().display().to_string();
        let (unshare, enter) = way_to_mount(&data)?;
        let script =
            format!("mount -t tmpfs -o size={size_mib}m none '{data}' && echo mounted && exec cat");
        let mut holder = Command::new("unshare");
        let holder = holder.args(unshare).args(["sh", "-c", &script]);
        let mut holder = Process::start("keeper", holder, folder.path());
        holder.wait_for_output(|output| output == "mounted\n");
        node.arguments = arguments.iter().map(|&argument| argument.to_owned()).collect();
        node.wrapper = vec!["nsenter".to_owned(), "-t".to_owned(), holder.id().to_string()];
        node.wrapper.extend(enter.iter().map(|&flag| flag.to_owned()));
        // Entering a mount namespace changes the working directory.
        node.wrapper.extend(["env".into(), "-C".into(), folder.path().display().to_string()]);
        Some(SmallDisk { holder, node, folder })
    }

    /// A file on the small disk, as seen from here.
    fn path(&self, name: &str) -> PathBuf {
        let root = PathBuf::from(format!("/proc/{}/root", self.holder.id()));
        let data = self.node.data();
        root.join(data.strip_prefix("/").expect("an absolute path")).join(name)
    }

    pub fn segment_count(&self) -> usize {
        fs::read_dir(self.path("segments")).into_iter().flatten().count()
    }

    pub fn free_bytes(&self) -> u64 {
        let stat = rustix::fs::statvfs(self.path("")).expect("the disk is mounted");
        stat.f_bavail * stat.f_frsize
    }

    /// Leaves at most this much free, also if the node takes its share at the same time.
    pub fn fill(&self, leave_bytes: u64) {
        let ballast = File::options().append(true).create(true).open(self.path("ballast"));
        let mut ballast = ballast.expect("there is room for a name");
        // Space that the node releases meanwhile stays free.
        for _ in 0..=self.free_bytes() / PIECE_BYTES as u64 {
            if self.free_bytes() <= leave_bytes {
                return;
            }
            match ballast.write_all(&[0; PIECE_BYTES]) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => return,
                Err(error) => panic!("cannot fill the disk: {error}"),
            }
        }
    }

    pub fn make_room(&self) {
        fs::remove_file(self.path("ballast")).expect("it can be removed");
    }
}

#[test]
fn a_node_whose_reserve_is_touched_refuses_writes_reads_on_and_recovers() {
    let reserve = (16 * MIB).to_string();
    let Some(mut disk) = SmallDisk::mount(160, &["--disk-reserve-bytes", &reserve]) else { return };
    disk.node.start();
    disk.node.wait_ready();
    let client = disk.node.client();
    let put = ["put", "k", "v", "--endpoints", &client];
    succeed(&put);

    disk.fill(8 * MIB);
    wait_for("the reserve to be noticed", TIMEOUT, || (!http::is_healthy(&client)).then_some(()));
    let line = refused(&put, 1);
    assert!(
        line.contains("database space exceeded") && line.contains("free up disk space"),
        "{line}"
    );
    assert_eq!(succeed(&["get", "k", "--endpoints", &client]), "k\nv\n");
    let (status, body) = http::get(&client, "/health").expect("it answers");
    assert!(status == 503 && body.contains("NOSPACE"), "{body}");
    if let Some(etcdctl) = Etcdctl::find(&client) {
        assert!(etcdctl.run(&["alarm", "list"]).contains("alarm:NOSPACE"));
        let refused = etcdctl.fail(&["alarm", "disarm"]);
        assert!(
            refused.contains("the NOSPACE alarm stays active while the disk is full"),
            "{refused}"
        );
    }
    // What makes room is allowed.
    succeed(&["del", "k", "--endpoints", &client]);

    disk.make_room();
    wait_for("the room to be noticed", TIMEOUT, || http::is_healthy(&client).then_some(()));
    if let Some(etcdctl) = Etcdctl::find(&client) {
        assert_eq!(etcdctl.run(&["alarm", "list"]) + &etcdctl.run(&["alarm", "disarm"]), "");
    }
    succeed(&put);
    assert!(disk.node.process().is_running() && disk.folder.path().exists());
}

#[test]
fn a_short_disk_purges_a_deleted_topic_but_not_an_older_replaced_one() {
    let Some(mut disk) = SmallDisk::mount(256, &["--jobs=false"]) else { return };
    disk.node.start();
    disk.node.wait_ready();
    let (client, saved) = (disk.node.client(), disk.folder.path().join("saved"));
    let run = |line: &str| {
        succeed(&Vec::from_iter(line.split(' ').chain(["--endpoints", client.as_str()])))
    };
    for topic in ["replaced", "deleted"] {
        run(&format!("topics create {topic}"));
        run(&format!("topics produce {topic} old"));
    }
    run(&format!("backups create {}", saved.display()));
    run("topics produce replaced new");
    run(&format!("backups restore {} --topic replaced --replace", saved.display()));
    run("topics delete deleted");

    disk.fill(80 * MIB);
    let kept = wait_for("a purge", TIMEOUT, || {
        Some(run("topics list --deleted")).filter(|kept| !kept.contains("deleted "))
    });
    assert!(kept.contains("replaced "), "{kept}");
    disk.make_room();
    run("topics undelete replaced --replace");
    assert!(run("topics consume replaced").contains("new"));
}

#[test]
fn a_disk_that_is_really_full_loses_nothing_that_was_acknowledged() {
    let Some(mut disk) = SmallDisk::mount(112, &["--disk-reserve-bytes", "0"]) else { return };
    disk.node.start();
    disk.node.wait_ready();
    let client = disk.node.client();
    disk.fill(0);
    let acknowledged = write_until_full(&client);
    assert!(!acknowledged.is_empty(), "the log is filled in advance, so there was some room");
    assert!(disk.node.process().is_running(), "a full disk is no reason to stop");
    check(&client, &acknowledged);

    disk.make_room();
    wait_for("the room to be noticed", TIMEOUT, || http::is_healthy(&client).then_some(()));
    succeed(&["put", "after", "room", "--endpoints", &client]);
    disk.node.kill();
    disk.node.start();
    disk.node.wait_ready();
    check(&client, &acknowledged);
    assert_eq!(succeed(&["get", "after", "--endpoints", &client]), "after\nroom\n");
}

#[test]
fn a_node_that_is_killed_on_a_full_disk_starts_again_when_there_is_room() {
    let Some(mut disk) = SmallDisk::mount(112, &["--disk-reserve-bytes", "0"]) else { return };
    disk.node.start();
    disk.node.wait_ready();
    let client = disk.node.client();
    disk.fill(0);
    let acknowledged = write_until_full(&client);
    disk.node.kill();
    disk.make_room();
    disk.node.start();
    disk.node.wait_ready();
    check(&client, &acknowledged);
    succeed(&["put", "after", "room", "--endpoints", &client]);
}

/// Writes large values until one is refused for want of room; the keys that were acknowledged.
fn write_until_full(client: &str) -> Vec<String> {
    runtime().block_on(async {
        let remote = remote(&[client.to_owned()]);
        let mut acknowledged = Vec::new();
        for number in 0..MOST_PUTS {
            let key = format!("large/{number:04}");
            match put(&remote, &key).await {
                Ok(()) => acknowledged.push(key),
                Err(ClientError::Request(RequestError::DiskFull)) => return acknowledged,
                // The one that met the full disk may wait for room until its time is up.
                Err(ClientError::Request(RequestError::TimedOut)) => {}
                Err(error) => panic!("{key}: {error}"),
            }
        }
        panic!("{MOST_PUTS} MiB went onto a full disk");
    })
}

async fn put(remote: &Remote, key: &str) -> Result<(), ClientError> {
    let value = value_of(key);
    let put =
        PutRequest { key: key.to_owned().into(), value: value.into(), ..PutRequest::default() };
    remote.put(put).await.map(|_| ())
}

fn check(client: &str, acknowledged: &[String]) {
    let stored = read_all(&[client.to_owned()], "large/");
    for key in acknowledged {
        assert!(stored.get(key).is_some_and(|found| found.value == value_of(key)), "{key} is lost");
    }
}

fn value_of(key: &str) -> String {
    format!("{key} ").repeat(MIB as usize / (key.len() + 1))
}

const PIECE_BYTES: usize = 4096;

/// More MiB than the disk has.
const MOST_PUTS: usize = 200;
