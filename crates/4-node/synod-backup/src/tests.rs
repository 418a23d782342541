//! Exporting and importing a snapshot preserves all replicated state.

use std::io;
use std::sync::Arc;

use crate::bolt::{DatabaseWriter, Layout, ReadAt};
use crate::records::{Auth, AuthPermission, AuthRole, AuthUser, PermissionKind};
use crate::{Bump, Export, HashCheck, Origin, Snapshot, restore_keys, status};
use bytes::Bytes;
use synod_base::{LeaseId, LogIndex, LogStart, NodeId, Revision, Term};
use synod_request::Member;
use synod_state::kv::{
    Command, DeleteRangeRequest, FrozenKv, KeyRange, Kv, PutRequest, RangeRequest,
};
use synod_storage::engine::{Engine, MemoryEngine, WriteBatch};

struct Store {
    engine: Arc<MemoryEngine>,
    kv: Kv,
}

impl Store {
    fn open(engine: MemoryEngine) -> Store {
        let engine = Arc::new(engine);
        Store { kv: Kv::open(engine.clone()).unwrap(), engine }
    }

    fn apply(&mut self, command: &Command) {
        let mut batch = WriteBatch::default();
        self.kv.apply(command, &mut batch).unwrap().unwrap();
        self.engine.write(batch).unwrap();
        self.kv.on_committed();
    }

    fn put(&mut self, key: &str, value: &str, lease: LeaseId) {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        self.apply(&Command::Put(PutRequest { key, value, lease, ..PutRequest::default() }));
    }

    fn delete(&mut self, key: &str) {
        let range = KeyRange::one(key.to_owned());
        self.apply(&Command::DeleteRange(DeleteRangeRequest { range, prev_kv: false }));
    }

    fn snapshot(&self, origin: &Origin) -> File {
        let view = self.engine.snapshot().unwrap();
        let state = FrozenKv::open(&*view).unwrap();
        let export = Export::measure(state, origin, io::sink()).unwrap();
        let mut file = Vec::new();
        let hash = export.write(&mut file).unwrap();
        assert_eq!(file.len() as u64, export.database_bytes());
        file.extend_from_slice(&hash);
        File(file)
    }
}

struct File(Vec<u8>);

impl ReadAt for File {
    fn length(&self) -> u64 {
        self.0.length()
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.0.read_at(offset, into)
    }
}

fn restore(file: &File, bump: Bump) -> Store {
    let snapshot = Snapshot::open(file, HashCheck::Demanded).unwrap();
    let engine = MemoryEngine::new();
    restore_keys(&snapshot, &engine, bump).unwrap();
    Store::open(engine)
}

/// Keys on leases and not, deletions, and a compaction at the last of them that is half done.
fn filled() -> Store {
    let mut store = Store::open(MemoryEngine::new());
    for id in [1, 7, -9] {
        store.apply(&Command::LeaseGrant { id: LeaseId(id), ttl_seconds: 100 + id });
    }
    for number in 0..2_000 {
        let lease = LeaseId(if number % 3 == 0 { 7 } else { 0 });
        store.put(&format!("k{}", number % 700), &"v".repeat(number), lease);
    }
    store.put("revoked", "", LeaseId(1));
    store.apply(&Command::LeaseRevoke { id: LeaseId(1) });
    store.delete("k5");
    store.apply(&Command::Compact { revision: store.kv.revision() });
    let mut batch = WriteBatch::default();
    assert!(store.kv.scrub(300, &mut batch).unwrap(), "it is half done");
    store.engine.write(batch).unwrap();
    store
}

fn origin() -> Origin {
    let member = |id| Member {
        id: NodeId(id),
        name: format!("\"{id}\""),
        peer_urls: vec!["127.0.0.1:1".into()],
        ..Member::default()
    };
    let permission =
        AuthPermission { kind: PermissionKind::ReadWrite, key: "a".into(), range_end: "b".into() };
    Origin {
        applied: LogStart { index: LogIndex(77), term: Term(3) },
        members: vec![member(9), member(0x10)],
        auth: Auth {
            enabled: true,
            revision: 5,
            next_generation: 3,
            users: vec![AuthUser {
                name: "root".into(),
                password_hash: "hash".into(),
                earlier_hashes: vec!["original".into()],
                generation: 2,
                roles: vec!["root".into()],
                no_password: false,
            }],
            roles: vec![AuthRole { name: "root".into(), permissions: vec![permission] }],
        },
    }
}

#[test]
fn a_state_comes_back_from_its_snapshot_equal_in_all_that_replicas_agree_on() {
    let store = filled();
    let file = store.snapshot(&origin());
    let restored = restore(&file, Bump(0));
    assert_eq!(restored.kv.revision(), store.kv.revision());
    assert_eq!(restored.kv.compacted_revision(), store.kv.compacted_revision());
    assert_eq!(restored.kv.state_hash().unwrap(), store.kv.state_hash().unwrap());
    let snapshot = Snapshot::open(&file, HashCheck::Demanded).unwrap();
    assert_eq!(snapshot.auth, origin().auth);
    let status = status(&file, HashCheck::Demanded).unwrap();
    assert_eq!(status.total_keys, store.kv.key_count() as u64);
    assert_eq!((status.revision, status.version.as_deref()), (store.kv.revision(), Some("3.6.0")));
}

#[test]
fn an_empty_store_has_a_snapshot_too() {
    let file = Store::open(MemoryEngine::new()).snapshot(&Origin::default());
    assert_eq!(restore(&file, Bump(0)).kv.revision(), Revision(1));
}

#[test]
fn a_raised_revision_has_all_keys_and_no_history_and_goes_on_from_there() {
    let store = filled();
    let file = store.snapshot(&Origin::default());
    let mut restored = restore(&file, Bump(1_000));
    let raised = Revision(store.kv.revision().0 + 1_000);
    assert_eq!((restored.kv.revision(), restored.kv.compacted_revision()), (raised, raised));
    let all = RangeRequest {
        range: KeyRange { key: "\0".into(), range_end: "\0".into() },
        ..RangeRequest::default()
    };
    let keys = |store: &Store| store.kv.range(&all).unwrap().unwrap();
    assert_eq!(keys(&restored), keys(&store));
    // It is as true of its own snapshot, and after the next start.
    let mut again = restore(&restored.snapshot(&Origin::default()), Bump(0));
    for store in [&mut restored, &mut again] {
        assert_eq!(store.kv.revision(), raised);
        store.put("new", "", LeaseId::NONE);
        let reopened = Kv::open(store.engine.clone()).unwrap();
        assert_eq!(reopened.revision(), raised.next());
    }
}

#[test]
fn a_key_on_a_lease_that_is_not_there_hangs_on_none() {
    let mut store = Store::open(MemoryEngine::new());
    store.apply(&Command::LeaseGrant { id: LeaseId(5), ttl_seconds: 60 });
    store.put("a", "1", LeaseId(5));
    let file = store.snapshot(&Origin::default());
    let snapshot = Snapshot::open(&file, HashCheck::Demanded).unwrap();
    assert_eq!(restore_keys(&snapshot, &MemoryEngine::new(), Bump(0)).unwrap().unleased_keys, 0);
    // The same record in a database whose bucket of leases is empty.
    let record = {
        let key = [&2_i64.to_be_bytes()[..], b"_", &0_i64.to_be_bytes()].concat();
        // key a, create and mod revision 2, version 1, value 1, lease 5
        (key, b"\x0a\x01a\x10\x02\x18\x02\x20\x01\x2a\x011\x30\x05")
    };
    let write = |out: &mut Vec<u8>, layout| {
        let mut database = DatabaseWriter::begin(out, layout).unwrap();
        let mut bucket = database.bucket("key");
        bucket.put(&record.0, record.1).unwrap();
        bucket.finish().unwrap();
        database.bucket("meta").finish().unwrap();
        database.finish().unwrap()
    };
    let layout = write(&mut Vec::new(), Layout::default());
    let mut bytes = Vec::new();
    write(&mut bytes, layout);
    let file = File(bytes);
    let snapshot = Snapshot::open(&file, HashCheck::Skipped).unwrap();
    let engine = MemoryEngine::new();
    assert_eq!(restore_keys(&snapshot, &engine, Bump(0)).unwrap().unleased_keys, 1);
    let kv = Store::open(engine).kv;
    let found = kv.range(&RangeRequest { range: KeyRange::one("a"), ..RangeRequest::default() });
    let found = found.unwrap().unwrap().kvs;
    assert_eq!((found[0].value.clone(), found[0].lease), (Bytes::from("1"), LeaseId::NONE));
}

#[test]
fn each_kind_of_invalid_file_has_its_own_error() {
    let whole = filled().snapshot(&origin()).0;
    let refused = |bytes: &[u8], check| {
        let file = File(bytes.to_vec());
        Snapshot::open(&file, check).map(drop).unwrap_err().to_string()
    };
    let assert_rejected = |bytes: &[u8], part: &str| {
        let message = refused(bytes, HashCheck::Demanded);
        assert!(message.contains(part), "{message}");
    };
    assert_rejected(b"", "not a bbolt database");
    assert_rejected(&vec![7; 100_000], "not a bbolt database");
    assert_rejected(&whole[..whole.len() / 2], "is truncated: it has");
    assert_rejected(&whole[..whole.len() - 32], "no checksum");
    assert_rejected(
        &[&[4, 0, 0, 0, 0, 0, 0, 0x84, 8, 4, 16, 0][..], &[0; 100]].concat(),
        "etcd write-ahead log",
    );
    let mut damaged = whole.clone();
    damaged[30_000] ^= 1;
    assert_rejected(&damaged, "checksum mismatch");
    // Without the hash a stopped member's file is as good.
    assert!(Snapshot::open(&File(whole[..whole.len() - 32].to_vec()), HashCheck::Skipped).is_ok());
}
