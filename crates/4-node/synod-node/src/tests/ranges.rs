//! Ranges that are too large for one turn: what they read is of one revision, whatever happens meanwhile.

use crate::{Request, Response};
use synod_base::{NodeId, Revision};
use synod_state::kv::{Command, KeyRange, RangeRequest, RangeRest, Refusal};

use crate::tests::world::World;
use crate::tests::{put, seconds};

const NODE: NodeId = NodeId(1);
const KEYS: usize = 30;

fn filled() -> World {
    let mut world = World::new(1);
    (0..KEYS).for_each(|n| world.write(NODE, &format!("k{n:02}"), "old"));
    world
}

fn everything() -> RangeRequest {
    RangeRequest { range: KeyRange::prefix("k"), ..RangeRequest::default() }
}

fn begin_in_parts(world: &mut World) -> (Revision, RangeRest) {
    let request = Request::RangeInParts { request: everything(), linearizable: true };
    match world.ask(NODE, request).unwrap() {
        (header, Response::LargeRange(large)) => {
            assert_eq!((large.count, large.more), (KEYS as i64, false));
            (header.revision, large.rest)
        }
        other => panic!("{other:?}"),
    }
}

fn next_part(world: &mut World, rest: RangeRest) -> (usize, Option<RangeRest>) {
    match world.ask(NODE, Request::RangePart(rest)).unwrap() {
        (_, Response::RangePart(part)) => {
            assert!(part.kvs.iter().all(|kv| kv.value == "old"), "{part:?}");
            (part.kvs.len(), part.rest)
        }
        other => panic!("{other:?}"),
    }
}

/// Writes every key anew and compacts what was before.
fn change_everything(world: &mut World) {
    (0..KEYS).for_each(|n| world.write(NODE, &format!("k{n:02}"), "new"));
    let revision = world.node(NODE).kv().revision();
    world.ask(NODE, Request::Write(Command::Compact { revision })).unwrap();
}

fn history_events(world: &World) -> usize {
    world.node(NODE).kv().sizes().history_events
}

#[test]
fn a_compaction_takes_nothing_away_from_a_range_that_is_being_read() {
    let mut world = filled();
    let before = world.node(NODE).kv().revision();
    let (revision, rest) = begin_in_parts(&mut world);
    assert_eq!(revision, before);
    let (mut read, mut rest) = next_part(&mut world, rest);
    change_everything(&mut world);
    world.advance(seconds(5));
    assert_eq!(history_events(&world), 2 * KEYS);
    while let Some(next) = rest {
        let (keys, behind) = next_part(&mut world, next);
        read += keys;
        rest = behind;
    }
    assert_eq!(read, KEYS);
    world.forget_replies();
    world.advance(seconds(1));
    assert_eq!(history_events(&world), KEYS, "the history goes when it has been read");
}

#[test]
fn a_reader_that_rests_too_long_holds_back_no_compaction_and_is_told() {
    let mut world = filled();
    let (_, rest) = begin_in_parts(&mut world);
    change_everything(&mut world);
    world.advance(seconds(70));
    assert_eq!(history_events(&world), KEYS);
    let compacted = world.node(NODE).kv().compacted_revision();
    let refused = world.ask(NODE, Request::RangePart(rest)).unwrap_err();
    assert_eq!(refused, Refusal::Compacted { compacted }.into());
}

#[test]
fn a_range_asked_for_as_a_whole_is_of_the_revision_at_which_it_began() {
    let mut world = filled();
    let request = Request::Range { request: everything(), linearizable: false };
    let range = world.request(NODE, request);
    let before = world.node(NODE).kv().revision();
    let write = world.request(NODE, put("k05", "new"));
    let (header, response) = world.wait_for(range).unwrap();
    world.wait_for(write).unwrap();
    let Response::Range(range) = response else { panic!("{response:?}") };
    assert_eq!((header.revision, range.count, range.kvs.len()), (before, KEYS as i64, KEYS));
    assert!(range.kvs.iter().all(|kv| kv.value == "old"));
}
