//! Expiry with additions, locks, feeds and handovers.

use std::sync::Arc;

use synod_base::{GroupId, Wire};
use synod_request::rows::*;
use synod_storage::engine::{MemoryEngine, WriteBatch};

use crate::Machine;
use crate::rows::Rows;

const ID: TxnId = TxnId { primary: GroupId(9), number: 1 };

/// It reloads the partition, so all tests also check what is stored.
fn run(rows: &mut Rows, time_ms: u64, command: Command) -> Answer {
    let mut batch = WriteBatch::default();
    rows.set_time(time_ms);
    let answer = rows.execute(&command, &mut batch).unwrap();
    rows.end_entry(&mut batch);
    rows.before_write(&mut batch);
    rows.engine.write(batch).unwrap();
    *rows = Rows::load(rows.engine.clone()).unwrap();
    answer
}

fn ask(rows: &mut Rows, time_ms: u64, query: &Query) -> Answer {
    rows.set_time(time_ms);
    rows.query(query).unwrap()
}

fn put(id: u64, deadline_ms: u64) -> Command {
    let mut txn = Txn::default().put(id, "1");
    txn.writes.push(Key::from(id).deadline_write(deadline_ms));
    Command::Txn(txn)
}

/// Rows 1, 2 and 3 expire at 100, 200 and 300.
fn three_rows() -> Rows {
    let mut rows = Rows::load(Arc::new(MemoryEngine::new())).unwrap();
    run(&mut rows, 0, Command::Own(Span::default()));
    for id in 1..=3 {
        run(&mut rows, 0, put(id, 100 * id));
    }
    rows
}

fn expired(ids: &[u64]) -> Answer {
    Answer::Expired(ids.iter().copied().map(Key::from).collect())
}

#[test]
fn no_request_sees_an_expired_row_and_a_late_deletion_spares_its_successor() {
    let (mut rows, span) = (three_rows(), Span::default);
    for query in [
        Query::Txn(Txn::default().get(1)),
        Query::Scan { span: span(), limit: 9 },
        Query::ScanReverse { span: span(), limit: 9 },
    ] {
        assert!(matches!(ask(&mut rows, 99, &query), Answer::Txn(_) | Answer::Page(_)));
        assert_eq!(ask(&mut rows, 100, &query), expired(&[1]));
    }
    let take = Command::Txn(Txn::default().when(1, Expect::Absent).put(1, "new"));
    for (time_ms, succeeded) in [(99, false), (100, true)] {
        let result = TxnResult { succeeded, values: Vec::new() };
        assert_eq!(run(&mut rows, time_ms, take.clone()), Answer::Txn(result));
    }
    run(&mut rows, 999, Command::Expire((1..=3).map(Key::from).collect()));
    assert_eq!(rows.get(&1.into()).unwrap(), Some("new".into()));
    assert_eq!((rows.header.rows, rows.next_expiry_ms()), (1, None));
}

#[test]
fn a_lock_delays_expiry_and_only_an_addition_keeps_the_deadline() {
    let mut rows = three_rows();
    let additions = vec![Addition { write: 0, position: 0, delta: 1, at_least: 0, at_most: 9 }];
    let part = Part { txn: Txn::default().put(1, "").put(2, "5"), additions, ..Part::default() };
    run(&mut rows, 50, Command::PreparePart { id: ID, part: Box::new(part) });
    assert_eq!(ask(&mut rows, 999, &Query::Expired), expired(&[3]));
    run(&mut rows, 999, Command::Expire(vec![1.into()]));
    assert_eq!(rows.header.rows, 3);
    run(&mut rows, 999, Command::Decide { id: ID, commit: true });
    assert_eq!(ask(&mut rows, 999, &Query::Expired), expired(&[1, 3]));
}

#[test]
fn a_feed_gets_the_deletion_but_no_deadline() {
    let (mut rows, feed) = (three_rows(), Destination::Feed { id: 1, name: "f".into() });
    let feeds = FeedSet { version: 1, feeds: vec![(feed, vec![Span::default()])] };
    run(&mut rows, 0, Command::Outbox(OutboxCommand::SetFeeds(feeds)));
    run(&mut rows, 0, put(4, 10));
    assert_eq!(rows.outbox.backlogs()[0].messages, 1);
    run(&mut rows, 10, Command::Expire(vec![4.into()]));
    assert_eq!(rows.outbox.backlogs()[0].messages, 2);
}

#[test]
fn a_split_moves_the_deadlines_and_their_later_changes() {
    let (mut source, mut target) =
        (three_rows(), Rows::load(Arc::new(MemoryEngine::new())).unwrap());
    let (number, span) = (1, Span { from: 2.into(), to: None });
    let step = |step| Command::Handover { number, step };
    let mut answer = run(&mut target, 0, step(Step::Expect(span.clone())));
    run(&mut source, 0, step(Step::Offer(span)));
    while let Answer::NextCursor(from) = answer {
        assert_eq!(ask(&mut target, 999, &Query::Expired), expired(&[]));
        let Answer::RowChunk(chunk) = ask(&mut source, 0, &Query::NextChunk { number, from })
        else {
            panic!("the source has no chunk")
        };
        answer = run(&mut target, 0, step(Step::Ingest(chunk)));
        run(&mut source, 0, Command::Txn(Txn::default().put(3, "stays")));
        run(&mut source, 0, put(4, 150));
        run(&mut source, 0, step(Step::Seal));
    }
    assert_eq!(ask(&mut target, 999, &Query::Expired), expired(&[4, 2]));
    run(&mut source, 0, step(Step::Clear));
    run(&mut source, 999, Command::Expire(vec![1.into()]));
    assert_eq!((source.next_expiry_ms(), target.header.rows), (None, 3));
}

/// The answer to a command that waits for row 1 from time 250 on.
fn after_waiting(command: &Command, freed_at_ms: u64) -> Answer {
    let mut rows = three_rows();
    run(&mut rows, 50, Command::Prepare { id: ID, part: Txn::default().get(1) });
    let waiting = Waiting { since_ms: 250, until_ms: 650, command: command.to_bytes() };
    assert_eq!(run(&mut rows, 250, Command::InLine(waiting)), Answer::Deferred(0));
    rows.set_time(freed_at_ms);
    rows.execute(&Command::Decide { id: ID, commit: true }, &mut WriteBatch::default()).unwrap();
    rows.take_deferred_answers().remove(0).1
}

#[test]
fn a_waiting_request_sees_no_row_that_had_expired_when_it_began() {
    let span = Span { from: 1.into(), to: None };
    let scan = Command::Read(Box::new(Query::Scan { span, limit: 9 }));
    assert_eq!(after_waiting(&scan, 0), expired(&[1, 2]));
}

#[test]
fn a_waiting_write_is_not_applied_long_after_its_router_has_died() {
    let write = Command::Txn(Txn::default().put(1, "late"));
    assert!(matches!(after_waiting(&write, 700), Answer::Txn(_)));
    assert_eq!(after_waiting(&write, 60_000), Answer::Retry);
}

#[test]
fn a_put_can_keep_the_deadline_and_a_view_shows_those_of_committed_parts() {
    let (mut rows, mut txn) = (three_rows(), Txn::default());
    let keep = |id: u64| (Key::from(id).deadline_key(), Some(bytes::Bytes::new()));
    txn = txn.put(1, "kept");
    txn.writes.push(keep(1));
    txn = txn.put(2, "removed").put(2, "still removed");
    txn.writes.push(keep(2));
    txn = txn.put(4, "set");
    txn.writes.push(Key::from(4).deadline_write(400));
    txn = txn.put(4, "still set");
    txn.writes.push(keep(4));
    let part = Box::new(Part { txn, ..Part::default() });
    run(&mut rows, 50, Command::PreparePart { id: ID, part });
    let deadlines = |page: Page| {
        let values =
            page.rows.into_iter().map(|(_, bytes)| ExpiringValue::from_bytes(bytes).unwrap());
        Vec::from_iter(values.map(|value| value.deadline_ms))
    };
    let in_view = |committed| {
        let query =
            ViewQuery::ScanWithDeadlines { span: Span::default(), committed, target_bytes: 999 };
        deadlines(Page::from_bytes(crate::rows::query_view(&*rows.engine, query).unwrap()).unwrap())
    };
    let expected = [Some(100), None, Some(300), Some(400)];
    assert_eq!(in_view(Vec::new()), [Some(100), Some(200), Some(300)]);
    assert_eq!(in_view(vec![ID]), expected);
    run(&mut rows, 50, Command::Decide { id: ID, commit: true });
    let scan = Query::ScanWithDeadlines { span: Span::default(), limit: 9 };
    let Answer::Page(page) = ask(&mut rows, 50, &scan) else { panic!("there is no page") };
    assert_eq!(deadlines(page), expected);
    assert_eq!(ask(&mut rows, 100, &scan), expired(&[1]));
}

fn has_rows(span: Span, ids: &[u64]) -> Txn {
    let condition = SpanRows { span, keys: ids.iter().copied().map(Key::from).collect() };
    Txn { conditions: vec![condition.to_condition()], ..Txn::default() }
}

#[test]
fn a_condition_on_a_span_does_not_count_expired_rows() {
    let mut rows = three_rows();
    let mut holds = |time_ms, ids: &[u64]| match run(
        &mut rows,
        time_ms,
        Command::Txn(has_rows(Span::new(1, 9), ids)),
    ) {
        Answer::Txn(result) => Some(result.succeeded),
        _ => None,
    };
    assert_eq!(
        [holds(50, &[1, 2, 3]), holds(50, &[1, 2]), holds(50, &[])],
        [true, false, false].map(Some)
    );
    assert_eq!([holds(100, &[2, 3]), holds(100, &[2, 3])], [None, Some(true)]);
}

#[test]
fn a_prepared_span_keeps_out_new_rows_and_delays_a_split() {
    let mut rows = three_rows();
    let part = Box::new(Part { txn: has_rows(Span::new(5, 9), &[]), ..Part::default() });
    run(&mut rows, 50, Command::PreparePart { id: ID, part });
    let put = |id: u64| Command::Txn(Txn::default().put(id, "new"));
    assert_eq!(run(&mut rows, 50, put(8)), Answer::Locked(ID));
    assert!(matches!(run(&mut rows, 50, put(9)), Answer::Txn(_)));
    let step = |step| Command::Handover { number: 1, step };
    run(&mut rows, 50, step(Step::Offer(Span { from: 7.into(), to: None })));
    assert_eq!(run(&mut rows, 50, step(Step::Seal)), Answer::Locked(ID));
    run(&mut rows, 50, Command::Decide { id: ID, commit: true });
    assert_eq!(run(&mut rows, 50, step(Step::Seal)), Answer::Done);
    assert_eq!(run(&mut rows, 50, Command::Txn(has_rows(Span::new(5, 9), &[]))), Answer::Moved);
}
