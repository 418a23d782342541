//! Last parts, aborts and receipts on single partitions, which restart after every command.

use std::ops::ControlFlow;
use std::sync::Arc;

use synod_base::GroupId;
use synod_request::rows::{
    Addition, Command, Cursor, Query, REQUEST_ID_TTL_MS, RequestId, Span, Step, TxnResult, Waiting,
};
use synod_storage::engine::MemoryEngine;

use super::*;
use crate::Machine;

struct Partition(Arc<dyn Engine>);

impl Partition {
    fn with_stock(count: &'static str) -> Self {
        let partition = Partition(Arc::new(MemoryEngine::default()));
        partition.run(Command::Own(Span::default()));
        partition.run(Command::Txn(Txn::default().put(ITEM, count)));
        partition
    }

    fn run(&self, command: Command) -> Answer {
        self.run_with_line(command).0
    }

    /// Also returns the answers to the commands that have left the line.
    fn run_with_line(&self, command: Command) -> (Answer, Vec<(u64, Answer)>) {
        let (mut rows, mut batch) = (Rows::load(self.0.clone()).unwrap(), WriteBatch::default());
        let answer = rows.execute(&command, &mut batch).unwrap();
        rows.before_write(&mut batch);
        self.0.write(batch).unwrap();
        (answer, rows.take_deferred_answers())
    }

    fn in_line(&self, since_ms: u64, command: Command) -> Answer {
        let (until_ms, command) = (since_ms, command.to_bytes());
        self.run(Command::InLine(Waiting { since_ms, until_ms, command }))
    }

    fn commit(&self, last: LastPart) -> Answer {
        self.run(Command::CommitPart(Box::new(last)))
    }

    fn reserve(&self, time_ms: u64) -> [TxnId; 3] {
        let Answer::Reserved { from, .. } = self.run(Command::Reserve { time_ms }) else {
            panic!()
        };
        [0, 1, 2].map(|index| TxnId { primary: GroupId(2), number: from + index })
    }

    fn meta_key_count(&self) -> usize {
        let mut count = 0;
        let mut visit = |_: &[u8], _: &[u8]| {
            count += 1;
            ControlFlow::Continue(())
        };
        self.0.scan(Space::Meta, &[], None, &mut visit).unwrap();
        count
    }
}

fn add(delta: i64) -> LastPart {
    let addition = Addition { write: 0, position: 0, delta, at_least: 0, at_most: i64::MAX };
    let (txn, additions) = (Txn::default().put(ITEM, ""), vec![addition]);
    let (part, earlier) = (Part { txn, additions, ..Part::default() }, PartResult::default());
    LastPart { part, others: None, earlier, max_read_bytes: 0, request: None, time_ms: 0 }
}

fn add_once(name: &'static str, delta: i64) -> LastPart {
    let request = RequestId { name: name.into(), fingerprint: delta as u64, row: ITEM.into() };
    LastPart { request: Some(request), ..add(delta) }
}

fn order(id: TxnId) -> LastPart {
    LastPart { others: Some((id, vec![GroupId(3)])), ..add(-1) }
}

fn left(sum: i64) -> PartResult {
    PartResult { sums: vec![(0, sum)], ..PartResult::default() }
}

fn failed() -> PartResult {
    PartResult { has_failed: true, ..PartResult::default() }
}

#[test]
fn a_part_outside_the_line_cannot_take_a_free_row_that_a_waiting_one_wants() {
    let partition = Partition::with_stock("5");
    let [holder, waiter, late] = partition.reserve(1);
    let lock = |id, rows: &[&'static str]| {
        let txn = rows.iter().fold(Txn::default(), |txn, row| txn.put(*row, ""));
        Command::PreparePart { id, part: Box::new(Part { txn, ..Part::default() }) }
    };
    partition.run(lock(holder, &["a"]));
    assert_eq!(partition.in_line(1, lock(waiter, &["a", "b"])), Answer::Deferred(0));
    assert_eq!(partition.run(lock(late, &["b"])), Answer::Locked(holder));
    assert_eq!(partition.run(lock(late, &["c"])), Answer::Evaluated(PartResult::default()));
}

#[test]
fn an_addition_keeps_its_bounds_and_needs_a_number() {
    let stock = Partition::with_stock("5\n");
    assert_eq!(stock.commit(add(-6)), Answer::Evaluated(failed()));
    assert_eq!(stock.commit(add(i64::MAX)), Answer::Evaluated(failed()));
    stock.commit(LastPart { earlier: failed(), ..add(-1) });
    assert_eq!(stock.commit(add(-5)), Answer::Evaluated(left(0)));
    assert_eq!(Partition::with_stock("1.5").commit(add(1)), Answer::NotANumber(ITEM.into()));
}

#[test]
fn the_first_of_commit_and_abort_is_final_and_the_row_is_never_locked() {
    let stock = Partition::with_stock("5");
    let [first, second, third] = stock.reserve(1);
    assert_eq!(stock.commit(order(first)), Answer::Evaluated(left(4)));
    assert_eq!(stock.run(Command::Abort(second)), Answer::Aborted);
    assert_eq!(stock.run(Command::Abort(first)), Answer::Committed(vec![GroupId(3)]));
    assert_eq!(stock.commit(order(second)), Answer::Aborted);
    assert_eq!(stock.commit(order(third)), Answer::Evaluated(left(3)));

    let given_up = Partition::with_stock("5");
    given_up.reserve(2);
    assert_eq!(given_up.commit(order(third)), Answer::Aborted);
}

#[test]
fn a_closed_partition_lists_its_decisions_and_makes_no_more() {
    let stock = Partition::with_stock("5");
    let [first, second, _] = stock.reserve(1);
    stock.commit(order(first));
    assert_eq!(stock.run(Command::Close { time_ms: 9 }), Answer::Open(vec![first]));
    stock.run(Command::Reopen { closed_at_ms: 8 });
    assert_eq!(stock.commit(order(second)), Answer::Closed { at_ms: 9 });
    stock.run(Command::Reopen { closed_at_ms: 9 });
    assert_eq!(stock.commit(order(second)), Answer::Evaluated(left(3)));
}

#[test]
fn a_request_id_gets_its_first_result_for_an_hour_and_is_then_deleted() {
    let stock = Partition::with_stock("5");
    assert_eq!(stock.commit(add_once("a", -3)), Answer::Evaluated(left(2)));
    let with_one_receipt = stock.meta_key_count();
    assert_eq!(stock.commit(add_once("b", -3)), Answer::Evaluated(failed()));
    stock.commit(add(10));
    let at = |time_ms, last| stock.commit(LastPart { time_ms, ..last });
    assert_eq!(at(REQUEST_ID_TTL_MS, add_once("a", -3)), Answer::Repeated(left(2)));
    assert_eq!(at(REQUEST_ID_TTL_MS, add_once("b", -3)), Answer::Repeated(failed()));
    assert_eq!(at(REQUEST_ID_TTL_MS, add_once("a", -1)), Answer::RequestIdReused);
    assert_eq!(at(REQUEST_ID_TTL_MS + 1, add_once("a", -3)), Answer::Evaluated(left(9)));
    assert_eq!(stock.meta_key_count(), with_one_receipt);
}

#[test]
fn receipts_from_before_and_during_a_split_follow_their_row() {
    let (source, target) =
        (Partition::with_stock("5"), Partition(Arc::new(MemoryEngine::default())));
    let step = |step| Command::Handover { number: 1, step };
    let span = Span { from: ITEM.into(), to: None };
    source.commit(add_once("before", -1));
    source.run(step(Step::Offer(span.clone())));
    let mut answer = target.run(step(Step::Expect(span)));
    while let Answer::NextCursor(from) = answer {
        if from == Cursor::Journal(0) {
            source.commit(add_once("during", -1));
            source.run(step(Step::Seal));
        }
        let read =
            Rows::load(source.0.clone()).unwrap().query(&Query::NextChunk { number: 1, from });
        let Ok(Answer::RowChunk(chunk)) = read else { panic!("{read:?}") };
        answer = target.run(step(Step::Ingest(chunk)));
    }
    assert_eq!(source.commit(add_once("before", -1)), Answer::Moved);
    assert_eq!(target.commit(add_once("before", -1)), Answer::Repeated(left(4)));
    assert_eq!(target.commit(add_once("during", -1)), Answer::Repeated(left(3)));
    assert_eq!(target.commit(add_once("after", -1)), Answer::Evaluated(left(2)));
}

const ITEM: u64 = 7;

#[test]
fn commits_in_a_batch_take_effect_once_and_leave_other_transactions_open() {
    let (stock, orders) = (Partition::with_stock("9"), Partition::with_stock("0"));
    let ids = stock.reserve(0);
    for id in ids {
        let part =
            Box::new(Part { txn: Txn::default().put(id.number, "order"), ..Part::default() });
        orders.run(Command::PreparePart { id, part });
        stock.commit(order(id));
    }
    for _ in 0..2 {
        orders.run(Command::CommitAll(ids[..2].to_vec()));
        stock.run(Command::ForgetAll(ids[..2].to_vec()));
    }
    assert_eq!(Rows::load(orders.0.clone()).unwrap().header.rows, 3);
    for partition in [stock, orders] {
        assert_eq!(partition.run(Command::Close { time_ms: 0 }), Answer::Open(vec![ids[2]]));
    }
}

fn take_one(id: TxnId) -> Command {
    Command::PreparePart { id, part: Box::new(add(-1).part) }
}

#[test]
fn a_freed_row_goes_to_its_readers_and_then_to_the_oldest_request() {
    let stock = Partition::with_stock("5");
    let [holder, young, old] = stock.reserve(1);
    let read = Command::Read(Box::new(Query::Txn(Txn::default().get(ITEM))));
    assert_eq!(stock.in_line(1, take_one(holder)), Answer::Evaluated(left(4)));
    assert_eq!(stock.in_line(3, take_one(young)), Answer::Deferred(0));
    assert_eq!(stock.in_line(2, take_one(old)), Answer::Deferred(1));
    assert_eq!(stock.in_line(4, read), Answer::Deferred(2));
    let commit = |id| stock.run_with_line(Command::CommitAll(vec![id])).1;
    let found = Answer::Txn(TxnResult { succeeded: true, values: vec![Some("4".into())] });
    assert_eq!(commit(holder), [(2, found), (1, Answer::Evaluated(left(3)))]);
    assert_eq!(commit(old), [(0, Answer::Evaluated(left(2)))]);
    assert!(commit(young).is_empty());
}

#[test]
fn a_part_keeps_later_ones_from_all_its_rows_until_it_is_dismissed_or_aborted() {
    let stock = Partition::with_stock("5");
    let [holder, wide, narrow] = stock.reserve(1);
    let part =
        |id, txn| Command::PreparePart { id, part: Box::new(Part { txn, ..Part::default() }) };
    let both = || part(wide, Txn::default().delete(ITEM).delete(1));
    stock.run(take_one(holder));
    assert_eq!(stock.in_line(1, both()), Answer::Deferred(0));
    assert_eq!(stock.in_line(2, part(narrow, Txn::default().delete(1))), Answer::Deferred(1));
    assert!(stock.run_with_line(Command::Dismiss { until_ms: 0 }).1.is_empty());
    let ended = stock.run_with_line(Command::Dismiss { until_ms: 1 }).1;
    assert_eq!(ended, [(0, Answer::Locked(holder)), (1, Answer::Evaluated(PartResult::default()))]);
    assert_eq!(stock.in_line(1, both()), Answer::Deferred(2));
    let ended = stock.run_with_line(Command::Decide { id: wide, commit: false }).1;
    assert_eq!(ended, [(2, Answer::Retry)]);
}

#[test]
fn a_primary_that_was_prepared_applies_its_part_once_and_frees_its_rows() {
    let stock = Partition::with_stock("5");
    let [first, second, _] = stock.reserve(1);
    stock.run(take_one(first));
    stock.in_line(1, take_one(second));
    let answers = stock.run_with_line(Command::CommitPart(Box::new(order(first))));
    assert_eq!(answers, (Answer::Evaluated(left(4)), vec![(0, Answer::Evaluated(left(3)))]));
    assert_eq!(stock.run(Command::Abort(first)), Answer::Committed(vec![GroupId(3)]));
}

#[test]
fn the_first_value_for_a_request_id_is_remembered_for_over_an_hour_after_its_last_use() {
    let partition = Partition::with_stock("0");
    for (hours, offered, kept) in [(0, "a", "a"), (1, "b", "a"), (2, "c", "a"), (4, "d", "d")] {
        let (request, value) = (add_once("id", 0).request.unwrap(), Bytes::from(offered));
        let time_ms = hours * (REQUEST_ID_TTL_MS + 30_000);
        let first = PartResult { values: vec![(0, Some(kept.into()))], ..PartResult::default() };
        let answer = partition.run(Command::Remember { request, value, time_ms });
        assert_eq!(answer, Answer::Repeated(first));
    }
}
