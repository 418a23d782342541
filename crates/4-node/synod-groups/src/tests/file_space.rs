//! A partition with segment files, on a disk that has little room for them.

use synod_base::disk::DiskFault;
use synod_file_store::{BlockKey, ChunkCommand, ChunkKey};
use synod_request::files::{Chunk, ContentId};

use super::*;

const CHUNKS: GroupId = GroupId(3);

/// Also returns the disk of the segment files.
fn with_chunks() -> (Fixture, VirtualDisk) {
    let mut fixture = Fixture::open(VirtualDisk::new(1), MemoryEngine::new(), 1, KINDS).unwrap();
    let disk = VirtualDisk::new(2);
    fixture.host.storage.files =
        synod_storage::files::FileStore::open(Arc::new(disk.clone())).unwrap();
    for (kind, group) in [(PartitionKind::REDIS, GROUP), (PartitionKind::FILE_CHUNKS, CHUNKS)] {
        let call = Call::Create { kind, protocol: Raft, groups: vec![(group, vec![ME])] };
        assert_eq!(fixture.call(ME, call), Some(Ok(Outcome::Done)));
    }
    (fixture, disk)
}

fn write(fixture: &mut Fixture, id: u64) -> Option<Result<(), CallError>> {
    let key = ChunkKey { block: BlockKey { id: ContentId(id), number: 0 }, index: 0 };
    let command = ChunkCommand::Write { key, chunk: Chunk { checksum: 0, bytes: "x".into() } };
    let call = Call::Leader { group: CHUNKS, call: LeaderCall::Write(command.to_bytes()) };
    fixture.call(ME, call).map(|result| result.map(drop))
}

#[test]
fn writes_that_may_need_more_files_than_are_left_wait_for_the_next_measurement() {
    let (mut fixture, room) = (with_chunks().0, BulkRoom { files: 2, ..BulkRoom::UNLIMITED });
    fixture.host.on_bulk_room(room);
    let results = [1, 2, 3].map(|id| write(&mut fixture, id).unwrap());
    assert_eq!(results, [Ok(()), Ok(()), Err(CallError::Overloaded)]);
    fixture.host.on_bulk_room(room);
    assert_eq!(write(&mut fixture, 3), Some(Ok(())));
}

#[test]
fn a_replica_that_cannot_write_a_file_holds_up_no_other_and_can_be_removed() {
    let (mut fixture, disk) = with_chunks();
    disk.arm(DiskFault::NoSpace);
    assert_eq!(write(&mut fixture, 1), None);
    assert_eq!(write(&mut fixture, 2), Some(Err(CallError::DiskFull)));
    fixture.run(10);
    assert_eq!(write(&mut fixture, 2), Some(Ok(())));

    disk.set_capacity(Some(disk.used_bytes()));
    assert_eq!(write(&mut fixture, 3), None);
    let reply = String::from_utf8_lossy(&fixture.increment(1).unwrap()).into_owned();
    assert!(reply.starts_with("-OOM") && reply.contains("inodes"), "{reply}");
    fixture.call(ME, Call::Remove(vec![(CHUNKS, None)]));
    assert_eq!(fixture.increment(2).unwrap(), ":1\r\n");
}
