//! Commands that list the keyspace, while keys are lent to another partition.

use synod_resp::partition::{Answer, Batch, Request, Ticket, TxnId, TxnStep};
use synod_resp::{Protocol, Reply};

use crate::tests::partition::Partition;
use crate::tests::words;

const FIRST: TxnId = TxnId { home: 1, number: 1 };
const SECOND: TxnId = TxnId { home: 1, number: 2 };

fn partition() -> Partition {
    Partition::new(Protocol::Resp2, 1_800_000_000_000)
}

fn lend(partition: &mut Partition, id: TxnId, key: &'static str) -> Answer {
    let (ticket, keys) = (Ticket { lane: 1, number: id.number }, vec![(0, key.into())]);
    partition.request(Request::Txn(TxnStep::Lend { id, ticket, keys, watched: Vec::new() }))
}

fn listing(line: &str) -> Request {
    let ticket = Ticket { lane: 2, number: 1 };
    Request::Run(Batch { ticket, commands: vec![words(line)], ..Batch::default() })
}

#[test]
fn a_listing_names_the_holder_of_an_abandoned_loan_also_after_a_leader_change() {
    for line in ["keys *", "scan 0", "dbsize", "randomkey"] {
        let mut partition = partition();
        lend(&mut partition, FIRST, "a");
        partition.change_leader();
        let call = partition.send(listing(line));
        assert_eq!(partition.answer_to(call), None, "{line}");
        partition.wall_clock_ms += 1000;
        assert_eq!(partition.answer_to(call), Some(Answer::Locked(FIRST)), "{line}");
    }
}

#[test]
fn a_listing_sees_the_result_of_earlier_loans_and_does_not_wait_for_later_ones() {
    let mut partition = partition();
    partition.run(&words("set a 1"));
    lend(&mut partition, FIRST, "a");
    let call = partition.send(listing("dbsize"));
    lend(&mut partition, SECOND, "b");
    assert_eq!(partition.answer_to(call), None);
    let changed = vec![((0, "a".into()), None)];
    partition.request(Request::Txn(TxnStep::Return { id: FIRST, changed }));
    let Some(Answer::Executed(executed)) = partition.answer_to(call) else {
        panic!("it still waits")
    };
    assert_eq!(Reply::decode(&executed.replies).unwrap().unwrap().0, Reply::Int(0));
}
