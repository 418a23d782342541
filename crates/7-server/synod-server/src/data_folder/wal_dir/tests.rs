//! Which directories are accepted for the log, and that no refusal or interruption loses a segment.

use synod_base::{ClusterId, NodeId};
use tempfile::TempDir;

use super::*;
use crate::data_folder::{DirectoryIds, Identity, Stage};

const FIRST: &str = "0000000000000001.wal";
const SECOND: &str = "0000000000000002.wal";

/// A data directory with an identity and two segments, and the path of a WAL directory beside it.
fn node(stage: Stage) -> (TempDir, PathBuf, PathBuf) {
    let root = TempDir::new().unwrap();
    let (data, wal) = (root.path().join("data"), root.path().join("disk/wal"));
    let identity = Identity {
        format: synod_base::FormatVersion::CURRENT,
        cluster: ClusterId(1),
        cluster_token: "token".into(),
        node: NodeId(2),
        name: "n1".into(),
        peer_urls: Vec::new(),
        stage,
    };
    DataFolder::open(&data).unwrap().store(&identity).unwrap();
    write(&wal_path(&data), FIRST, "one");
    write(&wal_path(&data), SECOND, "two");
    (root, data, wal)
}

fn write(directory: &Path, name: &str, content: &str) {
    fs::create_dir_all(directory).unwrap();
    fs::write(directory.join(name), content).unwrap();
}

fn log(directory: &Path) -> String {
    let read = |name| fs::read_to_string(directory.join(name)).unwrap();
    segments(directory).unwrap().into_iter().map(read).collect()
}

#[test]
fn a_move_is_completed_wherever_it_was_interrupted() {
    for steps in 0..=4 {
        let (_root, data, wal) = node(Stage::Started);
        if steps >= 1 {
            write(&wal, FIRST, "one");
            write(&wal, PARTIAL_NAME, "t");
        }
        if steps >= 2 {
            write(&wal, SECOND, "two");
        }
        if steps >= 3 {
            fs::rename(wal_path(&data), data.join(OLD_NAME)).unwrap();
        }
        if steps >= 4 {
            std::os::unix::fs::symlink(&wal, wal_path(&data)).unwrap();
        }
        set_wal_dir(&data, &wal).unwrap();
        assert_eq!([log(&wal), log(&wal_path(&data))], ["onetwo"; 2], "{steps}");
        assert!(wal_path(&data).is_symlink() && !data.join(OLD_NAME).exists(), "{steps}");
    }
}

#[test]
fn another_log_is_neither_adopted_nor_overwritten() {
    for stage in [Stage::Started, Stage::Starting] {
        for name in [FIRST, "0000000000000009.wal"] {
            let (_root, data, wal) = node(stage);
            write(&wal, name, "foreign");
            assert!(matches!(set_wal_dir(&data, &wal), Err(WalDirError::Occupied { .. })));
            assert_eq!(log(&wal), "foreign");
            assert!(stage == Stage::Starting || log(&wal_path(&data)) == "onetwo");
        }
    }
}

#[test]
fn a_first_start_keeps_the_link_and_rejects_a_log_that_appeared_behind_it() {
    let (_root, data, wal) = node(Stage::Starting);
    write(&wal, "0000000000000000-0000000000000000.wal", "etcd's");
    set_wal_dir(&data, &wal).unwrap();
    let folder = DataFolder::open(&data).unwrap();
    assert_eq!(folder.identity().unwrap(), None);
    assert!(wal_path(&data).is_symlink());
    write(&wal, FIRST, "foreign");
    assert!(matches!(folder.identity(), Err(FolderError::NotEmpty { .. })));
}

#[test]
fn a_dedicated_directory_changes_only_after_its_files_were_moved() {
    let (root, data, wal) = node(Stage::Started);
    set_wal_dir(&data, &wal).unwrap();
    let other = root.path().join("other");
    assert!(matches!(set_wal_dir(&data, &other), Err(WalDirError::Elsewhere { .. })));
    fs::rename(&wal, &other).unwrap();
    assert!(matches!(DataFolder::open(&data), Err(FolderError::Unusable { .. })));
    assert!(matches!(set_wal_dir(&data, &wal), Err(WalDirError::Missing { .. })));
    set_wal_dir(&data, &other).unwrap();
    assert_eq!(log(&wal_path(&data)), "onetwo");
}

#[test]
fn the_default_place_is_accepted_and_places_that_get_deleted_are_not() {
    let (_root, data, _) = node(Stage::Started);
    set_wal_dir(&data, &data.join("wal")).unwrap();
    for inside in ["wal/a", "wal.moved", "engine/a", "jobs"] {
        let refused = set_wal_dir(&data, &data.join(inside));
        assert!(matches!(refused, Err(WalDirError::Reserved { .. })), "{inside}");
    }
    set_wal_dir(&data, &data.join("member/wal")).unwrap();
    assert_eq!(log(&data.join("member/wal")), "onetwo");
}

fn copy_of(original: &Path, name: &str) -> PathBuf {
    let copy = original.with_file_name(name);
    assert!(
        std::process::Command::new("cp")
            .arg("-a")
            .args([original, &copy])
            .status()
            .unwrap()
            .success()
    );
    copy
}

fn restart(data: &Path) -> Result<(), String> {
    DataFolder::open(data).unwrap().identity().map(drop).map_err(|error| error.to_string())
}

#[test]
fn a_copy_of_the_data_directory_starts_only_with_a_copy_of_the_log() {
    let (root, data, wal) = node(Stage::Started);
    set_wal_dir(&data, &wal).unwrap();
    let copy = copy_of(&data, "copy");
    assert!(restart(&copy).unwrap_err().contains("belongs to"));
    assert!(matches!(set_wal_dir(&copy, &wal), Err(WalDirError::Occupied { .. })));
    set_wal_dir(&copy, &copy_of(&wal, "copy")).unwrap();
    assert_eq!([restart(&copy), restart(&data)], [Ok(()), Ok(())]);

    // A data directory that was moved keeps its log.
    let moved = root.path().join("moved");
    fs::rename(&data, &moved).unwrap();
    assert_eq!(restart(&moved), Ok(()));
    assert!(restart(&copy_of(&moved, "second-copy")).is_err());
}

#[test]
fn while_its_disk_is_missing_a_node_neither_starts_nor_takes_the_log_of_another() {
    let [(_root, data, wal), (_other_root, other_data, other_wal)] =
        [(); 2].map(|()| node(Stage::Started));
    set_wal_dir(&data, &wal).unwrap();
    set_wal_dir(&other_data, &other_wal).unwrap();
    let unmounted = wal.with_file_name("unmounted");
    fs::rename(&wal, &unmounted).unwrap();
    fs::create_dir(&wal).unwrap();
    assert!(restart(&data).unwrap_err().contains("may not be mounted"));
    assert!(matches!(set_wal_dir(&data, &other_wal), Err(WalDirError::Occupied { .. })));
    fs::rename(&unmounted, &wal).unwrap();
    assert_eq!(restart(&data), Ok(()));
}

fn start_with_new_directory_id(data: &Path) {
    DirectoryIds::generate().store(data).unwrap();
    DataFolder::open(data).unwrap().confirm_identity().unwrap();
}

#[test]
fn the_log_of_a_cluster_with_the_same_ids_is_neither_used_nor_deleted() {
    for is_linked in [false, true] {
        let [(root, data, wal), (_other_root, other_data, _)] =
            [(); 2].map(|()| node(Stage::Started));
        if is_linked {
            set_wal_dir(&data, &wal).unwrap();
        }
        start_with_new_directory_id(&data);
        start_with_new_directory_id(&other_data);
        let (own, aside) = (wal_path(&data).canonicalize().unwrap(), root.path().join("aside"));
        fs::rename(&own, &aside).unwrap();
        fs::rename(wal_path(&other_data), &own).unwrap();
        assert!(set_wal_dir(&data, &wal).is_err());
        assert!(DataFolder::open(&data).unwrap().clear().is_err());
        assert!(restart(&data).unwrap_err().contains("another data directory"));
        assert_eq!(log(&own), "onetwo");
        fs::rename(&own, wal_path(&other_data)).unwrap();
        fs::rename(&aside, &own).unwrap();
        assert_eq!([restart(&data), restart(&other_data)], [Ok(()), Ok(())]);
    }
}

#[test]
fn an_outdated_label_does_not_keep_a_node_from_its_own_log() {
    let (_root, data, wal) = node(Stage::Started);
    start_with_new_directory_id(&data);
    write(&wal, "label-0000000000000001-0000000000000002-0000000000000003", "");
    set_wal_dir(&data, &wal).unwrap();
    assert_eq!(restart(&data), Ok(()));

    // An older release rebuilds the member.
    start_with_new_directory_id(&data);
    let rebuilt = Identity { node: NodeId(3), ..Identity::load(&data).unwrap().unwrap() };
    DataFolder::open(&data).unwrap().store(&rebuilt).unwrap();
    DirectoryIds::generate().store(&data).unwrap();
    assert_eq!(restart(&data), Ok(()));

    // The directory loses its ID, and the start that gives it another is interrupted.
    start_with_new_directory_id(&data);
    for name in ["directory-ids.toml", "directory-ids.toml.copy"] {
        fs::remove_file(data.join(name)).unwrap();
    }
    assert_eq!(restart(&data), Ok(()));
    DirectoryIds::generate().store(&data).unwrap();
    assert_eq!(restart(&data), Ok(()));
}

#[test]
fn an_interrupted_first_start_is_repeated_but_an_older_copy_of_the_data_deletes_no_log() {
    for has_started in [false, true] {
        let (_root, data, wal) = node(Stage::Starting);
        let unfinished = Identity::load(&data).unwrap().unwrap();
        set_wal_dir(&data, &wal).unwrap();
        DataFolder::open(&data).unwrap().store(&unfinished).unwrap();
        write(&wal, FIRST, "begun");
        if has_started {
            start_with_new_directory_id(&data);
            DataFolder::open(&data).unwrap().store(&unfinished).unwrap();
        }
        assert_eq!(set_wal_dir(&data, &wal).is_err(), has_started);
        assert_eq!(log(&wal), if has_started { "begun" } else { "" });
    }
}
