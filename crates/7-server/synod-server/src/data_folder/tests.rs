//! What a data folder refuses, and that it refuses it by name.

use super::*;
use synod_base::{ClusterId, NodeId};

fn identity(stage: Stage) -> Identity {
    Identity {
        format: FormatVersion::CURRENT,
        cluster: ClusterId(0xc1),
        cluster_token: "token \"quoted\"".into(),
        node: NodeId(0xa1),
        name: "n1".into(),
        peer_urls: vec!["http://127.0.0.1:2380".into()],
        stage,
    }
}

#[test]
fn an_identity_comes_back_as_it_was_stored() {
    let dir = tempfile::tempdir().unwrap();
    let folder = DataFolder::open(&dir.path().join("deep/er")).unwrap();
    assert_eq!(folder.identity().unwrap(), None);
    folder.store(&identity(Stage::Started)).unwrap();
    assert_eq!(folder.identity().unwrap(), Some(identity(Stage::Started)));
}

#[test]
fn a_folder_in_use_is_refused_and_the_user_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let held = DataFolder::open(dir.path()).unwrap();
    match DataFolder::open(dir.path()) {
        Err(FolderError::Locked { pid, .. }) => assert_eq!(pid, Some(std::process::id())),
        other => panic!("{other:?}"),
    }
    drop(held);
    DataFolder::open(dir.path()).unwrap();
}

#[test]
fn a_newer_format_is_refused_even_if_its_other_fields_are_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let folder = DataFolder::open(dir.path()).unwrap();
    fs::write(dir.path().join("identity.toml"), "format_version = 7\nshape = \"new\"\n").unwrap();
    match folder.identity() {
        Err(FolderError::NewerFormat { found: 7, known: 6, .. }) => {}
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_damaged_identity_is_refused_and_left_as_it_is() {
    let dir = tempfile::tempdir().unwrap();
    let folder = DataFolder::open(dir.path()).unwrap();
    folder.store(&identity(Stage::Started)).unwrap();
    let path = dir.path().join("identity.toml");
    // As releases up to 0.3.0 store it.
    let good = identity(Stage::Started).to_toml();
    fs::remove_file(dir.path().join("identity.toml.copy")).unwrap();
    for bad in [
        "",
        "format_version = 1\n",
        &good.replace("00000000000000a1", "0"),
        &good.replace("00000000000000a1", "xyz"),
        &good[..good.len() / 2],
    ] {
        fs::write(&path, bad).unwrap();
        let refused = folder.identity();
        assert!(matches!(refused, Err(FolderError::DamagedIdentity { .. })), "{bad}: {refused:?}");
        assert_eq!(fs::read_to_string(&path).unwrap(), bad);
    }
}

#[test]
fn data_without_an_identity_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let folder = DataFolder::open(dir.path()).unwrap();
    fs::create_dir(folder.engine_path()).unwrap();
    assert!(matches!(folder.identity(), Err(FolderError::LostIdentity { .. })));
}

#[test]
fn what_an_unfinished_first_start_left_is_removed_and_nothing_else() {
    let dir = tempfile::tempdir().unwrap();
    let folder = DataFolder::open(dir.path()).unwrap();
    folder.store(&identity(Stage::Starting)).unwrap();
    fs::create_dir(folder.engine_path()).unwrap();
    fs::write(folder.engine_path().join("half"), "written").unwrap();
    fs::write(dir.path().join("notes.txt"), "the operator's own").unwrap();
    assert_eq!(folder.identity().unwrap(), None);
    assert!(!folder.engine_path().exists());
    assert!(dir.path().join("notes.txt").exists());
    assert_eq!(folder.identity().unwrap(), None);
}

#[test]
fn the_folder_of_another_member_or_cluster_is_refused() {
    let identity = identity(Stage::Started);
    let path = Path::new("data");
    assert!(identity.check(path, "n1", "token \"quoted\"").is_ok());
    let other_name = identity.check(path, "n2", "token \"quoted\"");
    assert!(matches!(other_name, Err(FolderError::OtherName { .. })));
    let other_cluster = identity.check(path, "n1", "prod");
    assert!(matches!(other_cluster, Err(FolderError::OtherCluster { .. })));
}

#[test]
fn a_folder_that_cannot_be_made_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    fs::write(&file, "in the way").unwrap();
    for path in [file.clone(), file.join("below")] {
        assert!(matches!(DataFolder::open(&path), Err(FolderError::Unusable { .. })));
    }
}

fn survives_any_damage<T: Mirrored + PartialEq + std::fmt::Debug>(older: &T, current: &T) {
    let dir = tempfile::tempdir().unwrap();
    let [old, good] = [older, current].map(|value| {
        value.write(dir.path()).unwrap();
        fs::read(dir.path().join(T::NAMES[0])).unwrap()
    });
    for path in T::NAMES.map(|name| dir.path().join(name)) {
        let cut = (0..good.len()).map(|length| good[..length].to_vec());
        let flipped = (0..good.len()).map(|at| {
            let mut bytes = good.clone();
            bytes[at] ^= 1 << (at % 8);
            bytes
        });
        for bytes in cut.chain(flipped).chain([old.clone()]) {
            fs::remove_file(&path).unwrap();
            assert_eq!(T::read(dir.path()).unwrap().as_ref(), Some(current));
            fs::write(&path, bytes).unwrap();
            assert_eq!(T::read(dir.path()).unwrap().as_ref(), Some(current));
        }
        current.write(dir.path()).unwrap();
        assert_eq!(fs::read(&path).unwrap(), good);
    }
}

#[test]
fn the_identity_and_the_directory_ids_survive_any_damage_to_one_file() {
    survives_any_damage(&identity(Stage::Starting), &identity(Stage::Started));
    let older = DirectoryIds { own: DirectoryId(7), ..DirectoryIds::generate() };
    let current = DirectoryIds { peers: [(NodeId(2), DirectoryId(8))].into(), ..older.clone() };
    survives_any_damage(&older, &current);
}

#[test]
fn a_crash_while_the_first_identity_is_written_leaves_a_new_folder() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("identity.toml.new"), "# crc").unwrap();
    assert_eq!(DataFolder::open(dir.path()).unwrap().identity().unwrap(), None);
}

#[test]
fn only_a_first_start_refuses_the_data_of_another_system() {
    for name in ["member/snap", "dump.rdb", "meta.properties", "raft/raft.db", ".minio.sys"] {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join(name)).unwrap();
        let folder = DataFolder::open(dir.path()).unwrap();
        assert!(folder.identity().unwrap_err().to_string().contains(name));
        let own = identity(Stage::Started);
        folder.store(&own).unwrap();
        assert!(folder.identity().unwrap().is_some());
        Rebuild::Repair.begin(dir.path(), &FormerMember::from(&own)).unwrap();
        folder.clear().unwrap();
        assert_eq!(folder.identity().unwrap(), None);
    }
}
