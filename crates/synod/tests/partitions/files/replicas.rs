//! Files through the loss of nodes, corruption and restores.

use std::os::unix::fs::FileExt;

use synod_tables::{FILE_CHUNKS_TABLE, Tables};

use super::*;

#[test]
fn an_upload_survives_the_loss_of_its_node_and_a_backup_restores_it() {
    let (mut f, contents) = (Fixture::start(3, &[]), random(8 * MIB + 1));
    let mut upload = f.wait(f.files.create("large"));
    f.wait(upload.write(&contents[..6 * MIB]));
    f.cluster.nodes[0].kill();
    f.wait(upload.write(&contents[6 * MIB..]));
    f.wait(upload.finish());
    f.wait(f.files.put("small", "inline"));
    f.cluster.nodes[0].start();
    f.cluster.nodes[0].wait_ready();
    f.wait_until_each_disk_has(contents.len());
    f.run("backup create backups");
    let later = f.wait(f.files.put("later", ""));
    f.cluster.nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(f.local("n1")).unwrap();
    f.run("backup restore backups --name n1 --data n1");
    f.cluster.nodes[0].start();
    f.cluster.nodes[0].wait_ready();
    assert_eq!(f.paths(""), "large small");
    // Its deletion follows that of the IDs that the restore found unused.
    f.wait(f.files.put("removed", random(MIB)));
    f.run("files rm removed");
    f.cluster.nodes.truncate(1);
    f.wait_until_each_disk_has(contents.len());
    assert!(f.wait(f.files.get("large")) == contents);
    assert_eq!(f.wait(f.files.get("small")), "inline");
    assert!(f.wait(f.files.put("later", random(MIB))).id > later.id);
}

#[test]
fn a_flipped_bit_in_a_chunk_is_not_served_and_is_repaired() {
    let (f, contents) = (Fixture::start(3, &[]), random(MIB));
    let node = &f.cluster.nodes[0];
    f.wait(f.files.put("a", &contents));
    f.wait_until_each_disk_has(MIB);
    let segment = fs::File::options().write(true).open(&segments(node)[0]).unwrap();
    segment.write_all_at(&[contents[500] ^ 1], 500).unwrap();
    let first_node_first = Files::new(f.runtime.block_on(async { remote(&f.cluster.clients()) }));
    assert!(f.wait(first_node_first.get("a")) == contents);
    wait_for("the repair", TIMEOUT, || {
        fs::read(segments(node).first()?).ok().filter(|own| *own == contents)
    });
}

#[test]
fn a_file_with_much_damage_on_every_replica_is_repaired_and_not_given_up() {
    let (mut f, contents) = (Fixture::start(3, &[]), random(7 * MIB));
    f.wait(f.files.put("a", &contents));
    f.wait_until_each_disk_has(contents.len());
    // It flushes the partition, so that the log does not restore the file.
    f.run("backup create backups");
    f.cluster.nodes.iter_mut().for_each(Node::kill);
    let paths = Vec::from_iter(f.cluster.nodes.iter().map(|node| segments(node).remove(0)));
    let intact = fs::read(&paths[0]).unwrap();
    for (index, path) in paths.iter().enumerate() {
        let mut copy = intact.clone();
        // The two damaged copies of a chunk differ everywhere, so no majority shows the right bytes.
        for chunk in (0..6).filter(|chunk| chunk % 3 != index) {
            copy[chunk * MIB..][..5000].iter_mut().for_each(|byte| *byte ^= 1 << index);
        }
        // Only the truncated copy has the start of the last chunk.
        match index {
            0 => copy.truncate(6 * MIB + 1500),
            _ => copy[6 * MIB..][..1000].fill(0),
        }
        fs::write(path, copy).unwrap();
    }
    f.cluster.nodes.iter_mut().for_each(Node::start);
    f.cluster.nodes.iter_mut().for_each(Node::wait_ready);
    wait_for("the repairs", TIMEOUT, || {
        for node in &f.cluster.nodes {
            // A replica notices its damage when it is read.
            drop(f.command(&format!("files get a - --endpoints {}", node.client())).output());
        }
        let doctor = String::from_utf8(f.command("doctor").output().unwrap().stdout).unwrap();
        if let Some(partition) = doctor.split(' ').find(|word| word.starts_with("files:chunks/")) {
            drop(f.command(&format!("give-up {partition} --yes")).output());
        }
        assert_eq!(f.paths(""), "a");
        paths.iter().all(|path| fs::read(path).unwrap() == intact).then_some(())
    });
    assert!(f.wait(f.files.get("a")) == contents);
}

/// Recovers the node with this index alone, and returns the list of losses.
fn recover(f: &Fixture, index: usize) -> String {
    let line = format!("recover --data n{} --discard-missing", index + 1);
    let output = f.command(&line).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn doctor_finds_the_files_that_a_recovery_has_lost_and_its_remedy_removes_only_those() {
    let mut f = Fixture::start(4, &[]);
    // The last file has a block in each of two partitions.
    let sizes = [20_000; 31].into_iter().chain([10, 65 * MIB]);
    let paths =
        Vec::from_iter(sizes.zip(0..).map(|(size, number)| {
            f.wait(f.files.put(&format!("{number:02}"), vec![7; size])).path
        }));
    let doctor =
        |f: &Fixture| String::from_utf8(f.command("doctor").output().unwrap().stdout).unwrap();
    assert!(!doctor(&f).contains("is gone"));
    f.cluster.nodes.iter_mut().for_each(Node::kill);
    let has_index = |at: &usize| !recover(&f, *at).contains("no copy: files:index");
    let survivor = (0..4).find(has_index).unwrap();
    f.cluster.nodes[survivor].start();
    f.cluster.nodes[survivor].wait_ready();
    let is_readable = |path: &&String| {
        wait_for("a read", TIMEOUT, || match f.runtime.block_on(f.files.get(path)) {
            Err(FileError::MissingChunk(_)) => Some(false),
            read => read.ok().map(|_| true),
        })
    };
    let (kept, lost): (Vec<_>, Vec<_>) = paths.iter().partition(is_readable);
    let finding =
        format!("The data of {} listed files is gone, so reads fail: {:?}", lost.len(), lost[0]);
    let report =
        wait_for(&finding, TIMEOUT, || Some(doctor(&f)).filter(|all| all.contains(&finding)));
    for partition in report.split([' ', ',', '.']).filter(|word| word.starts_with("files:chunks/"))
    {
        f.run(&format!("give-up {partition} --yes"));
    }
    assert_eq!(Vec::from_iter(f.paths("").split(' ')), kept);
    assert!(!doctor(&f).contains("is gone"));
}

#[test]
fn a_recovered_node_without_the_index_deletes_its_chunks() {
    let mut f = Fixture::start(4, &[]);
    for number in 0..32 {
        f.wait(f.files.put(&number.to_string(), random(20_000)));
    }
    let has_chunks = |node: &Node| !segments(node).is_empty();
    wait_for("the chunks", TIMEOUT, || f.cluster.nodes.iter().all(has_chunks).then_some(()));
    f.cluster.nodes.iter_mut().for_each(Node::kill);
    let lacks_index =
        |at: &usize| recover(&f, *at).contains("no copy: files:index/0, with all files");
    let survivor = (0..4).find(lacks_index).expect("the index has three replicas");
    let node = &mut f.cluster.nodes[survivor];
    assert!(has_chunks(node));
    node.start();
    node.wait_ready();
    wait_for("the deletion", TIMEOUT, || (!has_chunks(node)).then_some(()));
    assert_eq!(f.paths(""), "");
}

/// A backup reads every segment file.
pub(super) fn find_damage(f: &Fixture) {
    let output = f.command("backup create backups --stale").output().unwrap();
    let is_named = String::from_utf8_lossy(&output.stderr).contains("damaged partitions");
    assert!(is_named && output.status.code() == Some(1), "{output:?}");
}

#[test]
fn giving_up_a_missing_block_names_and_removes_only_its_file() {
    let (f, kept) = (Fixture::start(1, &[]), random(50_000));
    f.wait(f.files.put("photos/lost", random(50_000)));
    let segment = segments(&f.cluster.nodes[0]).remove(0);
    f.wait(f.files.put("kept", &kept));
    fs::remove_file(segment).unwrap();
    find_damage(&f);
    let doctor = || String::from_utf8(f.command("doctor").output().unwrap().stdout).unwrap();
    let partition = wait_for("the finding", TIMEOUT, || {
        doctor().split(' ').find(|word| word.starts_with("files:chunks/")).map(String::from)
    });
    assert!(f.run(&format!("give-up {partition} --yes")).contains("lost: the file photos/lost\n"));
    assert_eq!(f.paths(""), "kept");
    assert!(f.wait(f.files.get("kept")) == kept);
    wait_for("the quarantine to end", TIMEOUT, || {
        (!doctor().contains("quarantined")).then_some(())
    });
}

#[test]
fn giving_up_finds_the_files_whose_chunks_the_partition_does_not_know() {
    let f = Fixture::start(1, &[]);
    let index = f.wait(f.files.put("lost", random(50_000))).id.0 % 32;
    fs::remove_file(segments(&f.cluster.nodes[0]).remove(0)).unwrap();
    while f.wait(f.files.put("kept", random(50_000))).id.0 % 32 != index {}
    find_damage(&f);
    // Unlike the command, this leaves the file in the index, as the loss of a log's end does.
    let client = f.runtime.block_on(async { remote(&f.cluster.clients()) });
    wait_for("the loss", TIMEOUT, || {
        f.runtime.block_on(client.give_up(FILE_CHUNKS_TABLE, index as u32, false)).ok()?.pop()
    });
    for (flag, paths) in [("", "kept lost"), (" --yes", "kept")] {
        let output = f.run(&format!("give-up files:chunks/{index}{flag}"));
        assert!(output.contains("lost: the file lost\n"), "{output}");
        assert_eq!(f.paths(""), paths);
    }
}
