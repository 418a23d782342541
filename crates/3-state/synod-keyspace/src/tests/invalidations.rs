//! Changes that no client of this partition has made are invalidated too.

use synod_resp::Protocol;
use synod_resp::partition::{Answer, Request, TermSeq, Ticket, TxnStep};

use super::partition::Partition;
use super::{sites, words};

/// Asserts that `change` invalidates the key `k` within two seconds.
#[track_caller]
fn assert_invalidates(partition: &mut Partition, change: impl FnOnce(&mut Partition)) {
    let poll = |partition: &mut Partition, after| {
        partition.wall_clock_ms += 500;
        match partition.request(Request::Invalidations { after, waits: false }) {
            Answer::Invalidations { start, list } => (start, list),
            other => panic!("{other:?}"),
        }
    };
    let (position, _) = poll(partition, TermSeq { term: 0, count: 0 });
    change(partition);
    let mut all = (0..4).flat_map(|_| poll(partition, position).1);
    assert!(all.any(|own| own.keys == Some(words("k")) && own.origin.is_none()));
}

#[test]
fn expired_and_evicted_keys_are_invalidated() {
    let partition = &mut Partition::new(Protocol::Resp2, 1000);
    for lines in ["set k v px 700", "hset k f 1 g 2;hpexpire k 700 fields 1 f"] {
        lines.split(';').for_each(|line| drop(partition.run(&words(line))));
        assert_invalidates(partition, |_| {});
    }
    partition.configure("maxmemory-policy", "allkeys-random");
    assert_invalidates(partition, |own| own.configure("maxmemory", "1"));
}

#[test]
fn the_writes_of_another_site_are_invalidated() {
    let [mut here, mut there] = sites::linked(1000);
    for line in ["set k 1", "incr k", "expire k 100", "del k", "sadd k a b", "srem k a"] {
        there.run(&words(line));
        assert_invalidates(&mut here, |here| sites::copy(&mut there, here));
    }
}

#[test]
fn a_key_that_a_cross_partition_command_does_not_return_is_invalidated() {
    assert_invalidates(&mut Partition::new(Protocol::Resp2, 1000), |partition| {
        let Answer::Begun(id) = partition.request(Request::Txn(TxnStep::Begin)) else { panic!() };
        let (ticket, keys) = (Ticket { lane: 1, number: 1 }, vec![(0, "k".into())]);
        partition.request(Request::Txn(TxnStep::Lend { id, ticket, keys, watched: Vec::new() }));
    });
}
