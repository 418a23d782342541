//! Indexes with builds, locks, expiry and handovers.

use std::sync::Arc;

use proptest::prelude::*;
use synod_base::GroupId;
use synod_request::rows::{Command, Cursor, IndexQuery, Page, Query, Step, Summary, Txn, TxnId};
use synod_storage::engine::MemoryEngine;

use super::*;
use crate::Machine;

const ID: TxnId = TxnId { primary: GroupId(9), number: 1 };

/// Applies one batch, reloads the partition, and compares its indexes with its rows.
fn run_all(rows: &mut Rows, commands: &[Command]) -> Vec<Answer> {
    let mut batch = WriteBatch::default();
    let answers = commands.iter().map(|one| rows.execute(one, &mut batch).unwrap()).collect();
    rows.end_entry(&mut batch);
    rows.before_write(&mut batch);
    rows.engine.write(batch).unwrap();
    *rows = Rows::load(rows.engine.clone()).unwrap();
    verify_indexes(&*rows.engine).unwrap();
    answers
}

fn run(rows: &mut Rows, command: Command) -> Answer {
    run_all(rows, &[command]).remove(0)
}

fn empty() -> Rows {
    Rows::load(Arc::new(MemoryEngine::new())).unwrap()
}

/// Row N has the value N in the field `a`.
fn filled(count: u64) -> Rows {
    let mut rows = empty();
    let txn = (0..count).fold(Txn::default(), |txn, id| txn.put(id, value(id)));
    run_all(&mut rows, &[Command::Own(Span::default()), Command::Txn(txn)]);
    rows
}

fn value(number: u64) -> String {
    format!(r#"{{"a":{number},"b":-{number}}}"#)
}

fn on(field: &str) -> IndexDefinition {
    IndexDefinition { name: "i".into(), fields: vec![field.into()] }
}

fn update(version: u64, field: Option<&str>) -> Command {
    let set = IndexSet { version, indexes: Vec::from_iter(field.map(on)) };
    Command::UpdateIndexes { set, may_build: true }
}

fn query(field: &str, values: std::ops::Range<i64>) -> IndexQuery {
    let (index, from, to) = (on(field), values.start.to_string(), values.end.to_string());
    let positions = index.select(&[], Some(&from), Some(&to)).unwrap();
    IndexQuery { index, rows: Span::default(), positions, is_reverse: false, limit: 1000 }
}

fn ask(rows: &mut Rows, query: IndexQuery) -> Answer {
    rows.query(&Query::ScanIndex(Box::new(query))).unwrap()
}

/// The IDs of the page, and whether it has a `next`.
fn ids(answer: Answer) -> (Vec<u64>, bool) {
    let Answer::Page(Page { rows, next }) = answer else { panic!("{answer:?}") };
    let ids = rows.iter().map(|(position, _)| on("/a").row_at(position).id().unwrap());
    (ids.collect(), next.is_some())
}

fn size(rows: &Rows) -> u64 {
    Summary::from_bytes(rows.summary()).unwrap().bytes
}

#[test]
fn an_index_answers_only_when_built_and_has_the_writes_on_both_sides_of_the_build() {
    let mut rows = filled(1500);
    assert!(matches!(run(&mut rows, update(1, Some("/a"))), Answer::Indexing { .. }));
    assert_eq!(ask(&mut rows, query("/a", 0..3)), Answer::NotIndexed);
    run(&mut rows, Command::Txn(Txn::default().delete(0).put(1, value(9)).put(1400, value(1))));
    assert_eq!(run(&mut rows, update(1, Some("/a"))), Answer::Done);
    assert_eq!(ids(ask(&mut rows, query("/a", 0..3))), (vec![1400, 2], false));
}

#[test]
fn a_reused_name_never_answers_with_the_old_entries_and_their_room_is_freed() {
    let mut rows = filled(1500);
    let plain_bytes = size(&rows);
    while run(&mut rows, update(1, Some("/a"))) != Answer::Done {}
    assert!(size(&rows) > plain_bytes + 1500 * 13);
    assert_eq!(run(&mut rows, update(3, Some("/b"))), Answer::Retry);
    for late in [update(1, Some("/a")), update(2, None), update(3, Some("/a"))] {
        assert_eq!(run(&mut rows, late), Answer::OtherIndexes { version: 3 });
    }
    for field in ["/a", "/b"] {
        assert_eq!(ask(&mut rows, query(field, -2..2)), Answer::NotIndexed);
    }
    while run(&mut rows, update(3, Some("/b"))) != Answer::Done {}
    assert_eq!(ids(ask(&mut rows, query("/b", -2..2))), (vec![2, 1, 0], false));
    while run(&mut rows, update(4, None)) != Answer::Done {}
    assert_eq!(size(&rows), plain_bytes);
}

#[test]
fn a_page_ends_before_the_old_and_the_new_value_of_a_prepared_row() {
    let mut rows = filled(10);
    run(&mut rows, Command::Prepare { id: ID, part: Txn::default().put(2, value(7)) });
    run(&mut rows, update(1, Some("/a")));
    let reverse = |values| IndexQuery { is_reverse: true, ..query("/a", values) };
    assert_eq!(ids(ask(&mut rows, query("/a", 0..10))), (vec![0, 1], true));
    assert_eq!(ids(ask(&mut rows, query("/a", 5..10))), (vec![5, 6], true));
    assert_eq!(ids(ask(&mut rows, reverse(0..10))), (vec![9, 8, 7], true));
    assert_eq!(ids(ask(&mut rows, query("/a", 3..7))), (vec![3, 4, 5, 6], false));
    for locked in [query("/a", 2..3), query("/a", 7..8), reverse(0..3)] {
        assert_eq!(ask(&mut rows, locked), Answer::Locked(ID));
    }
    run(&mut rows, Command::Decide { id: ID, commit: true });
    assert_eq!(ids(ask(&mut rows, query("/a", 7..8))), (vec![2, 7], false));
}

#[test]
fn a_scan_does_not_show_an_expired_row() {
    let mut rows = filled(3);
    let mut txn = Txn::default().put(1, value(1));
    txn.writes.push(Key::from(1).deadline_write(100));
    run_all(&mut rows, &[update(1, Some("/a")), Command::Txn(txn)]);
    rows.set_time(100);
    assert_eq!(ask(&mut rows, query("/a", 0..3)), Answer::Expired(vec![1.into()]));
    run(&mut rows, Command::Expire(vec![1.into()]));
    assert_eq!(ids(ask(&mut rows, query("/a", 0..3))), (vec![0, 2], false));
}

#[test]
fn during_a_split_each_row_is_found_only_where_it_is_served() {
    let (mut source, mut target) = (filled(4), empty());
    let (kept, moved) = (Span::new(Key::default(), 2), Span { from: 2.into(), to: None });
    let step = |step| Command::Handover { number: 1, step };
    let of = |rows: &Span| IndexQuery { rows: rows.clone(), ..query("/a", 0..9) };
    run_all(
        &mut source,
        &[update(1, Some("/a")), step(Step::Offer(moved.clone())), step(Step::Seal)],
    );
    run_all(&mut target, &[step(Step::Expect(moved.clone())), update(1, Some("/a"))]);
    assert_eq!(ask(&mut source, of(&Span::default())), Answer::Moved);
    assert_eq!(ask(&mut target, of(&moved)), Answer::Moved);
    assert_eq!(ids(ask(&mut source, of(&kept))), (vec![0, 1], false));
    let next = Query::NextChunk { number: 1, from: Cursor::Rows(2.into()) };
    let Answer::RowChunk(chunk) = source.query(&next).unwrap() else { panic!("no chunk") };
    run(&mut target, step(Step::Ingest(chunk)));
    assert_eq!(ids(ask(&mut target, of(&moved))), (vec![2, 3], false));
    run(&mut source, step(Step::Clear));
    assert_eq!(verify_indexes(&*source.engine).unwrap(), 2);
}

#[test]
fn the_check_notices_a_row_that_was_written_past_the_index() {
    let mut rows = filled(1);
    run(&mut rows, update(1, Some("/a")));
    let mut batch = WriteBatch::default();
    batch.put(Space::Data, Key::from(0).stored().clone(), value(5));
    rows.engine.write(batch).unwrap();
    assert!(verify_indexes(&*rows.engine).is_err());
}

proptest! {
    #[test]
    fn answers_do_not_depend_on_how_commands_are_cut_into_batches(
        steps in prop::collection::vec((0..8_u8, 0..6_u64, 0..6_u64), 0..60),
        batch_length in 2..20_usize,
    ) {
        let mut version = 1;
        let commands = Vec::from_iter(steps.into_iter().map(|(kind, id, number)| match kind {
            0..3 => Command::Txn(Txn::default().put(id, value(number))),
            3 => Command::Txn(Txn::default().delete(id)),
            4 | 5 => {
                version += u64::from(number == 0);
                update(version, Some(["/b", "/a"][version as usize % 2]))
            }
            _ => {
                let (is_reverse, limit) = (kind == 7, id as u32);
                let query = IndexQuery { is_reverse, limit, ..query("/a", 1..5) };
                Command::Read(Box::new(Query::ScanIndex(Box::new(query))))
            }
        }));
        let answers = |length| {
            let mut rows = filled(3);
            Vec::from_iter(commands.chunks(length).flat_map(|some| run_all(&mut rows, some)))
        };
        prop_assert_eq!(answers(batch_length), answers(1));
    }
}
