//! Where segments end, and what consumers get of the empty batches there.

use super::*;

/// Each offset has a segment of its own. `-` is an empty batch, `t` a transactional one, and `r` any other.
fn compacted(shape: &str) -> Replica {
    let mut replica = Replica::new();
    for (offset, kind) in (0_i64..).zip(shape.chars()) {
        replica.append(BatchEncoder::default(), &[Record::default()]).unwrap();
        let file = replica.apply(Command::StartRewrite).unwrap() as u64;
        let encoder = BatchEncoder { is_transactional: kind == 't', ..by(1, 0, 0) };
        let mut batch = encoder.encode(&[Record::default()]);
        if kind == '-' {
            batch = Batch::parse(&batch).unwrap().placeholder();
        }
        let batches = [&offset.to_be_bytes()[..], &batch[8..]].concat().into();
        replica.apply(Command::Roll(file - 1)).unwrap();
        replica.apply(Command::AddRewritten { file, position: 0, batches }).unwrap();
        replica.apply(Command::FinishRewrite { file, replaced: vec![file - 1] }).unwrap();
    }
    replica
}

#[test]
fn consumers_reach_the_end_from_any_offset_and_get_no_empty_batch() {
    for shape in ["r--r-r", "-rr-r---", "r-", "r-t--", &format!("{:->40}", 'r')] {
        let (replica, end) = (compacted(shape), shape.len() as i64);
        for (offset, max_bytes) in (0..end).flat_map(|at| [(at, 0), (at, 150), (at, 9000)]) {
            let fetch = Fetch { offset, max_bytes, needs_one_batch: true, read_committed: true };
            let fetched = replica.log.reader().fetch(fetch).unwrap();
            let batches = Vec::from_iter(Batch::all(&fetched.batches).map(Result::unwrap));
            assert!(batches.iter().all(|one| one.header.record_count == 1 && one.verify().is_ok()));
            let last = batches.last().unwrap().header;
            assert!(last.end_offset() == fetched.next_offset && fetched.next_offset > offset);
            assert_eq!(last.is_control(), shape.contains('t') && fetched.next_offset == end);
            let read = replica.read(offset, max_bytes).unwrap();
            let stored = (offset..end).filter(|at| shape.as_bytes()[*at as usize] != b'-');
            assert!(read.iter().map(|record| record.offset).eq(stored), "{shape} from {offset}");
        }
    }
}

#[test]
fn segments_roll_by_timestamp_across_restarts_but_not_for_the_command_of_format_3() {
    let new = |append| Command::AppendV2 { append, producer_expiry_ms: 1 };
    let commands: [fn(Append) -> Command; 2] = [new, Command::Append];
    let ends = commands.map(|command| {
        let mut replica = Replica::new();
        for timestamp in [-1, 100, 109, 3, 110, -1, 119, 120] {
            let record = Record { timestamp, ..Record::default() };
            replica.apply(command(append(BatchEncoder::default(), &[record]))).unwrap();
            replica.sync();
            replica.crash();
        }
        Vec::from_iter(replica.log.reader().segments().1.iter().map(|one| one.end_offset))
    });
    assert_eq!(ends, [vec![4, 7, 8], vec![8]]);
}

#[test]
fn only_the_transactions_that_were_aborted_before_an_offset_are_forgotten() {
    let (mut replica, producer) = (Replica::new(), Producer { id: 1, epoch: 0 });
    for txn in 1..=3 {
        replica.apply(Command::BeginTxn { producer, txn, now_ms: 1 }).unwrap();
        let encoder = BatchEncoder { is_transactional: true, ..by(1, 0, txn as i32 - 1) };
        replica.append(encoder, &[Record::default()]).unwrap();
        replica.apply(Command::EndTxn { producer, txn, commit: false, now_ms: 1 }).unwrap();
    }
    replica.apply(Command::ForgetAborted(3)).unwrap();
    replica.sync();
    replica.crash();
    let fetch = Fetch { offset: 0, max_bytes: 9000, needs_one_batch: true, read_committed: true };
    let aborted = replica.log.reader().fetch(fetch).unwrap().aborted;
    assert!(aborted.iter().map(|txn| txn.first_offset).eq([2, 4]));
}
