//! A Redis leader replies to writes, and reads them, before it has applied their entries.

use synod_request::rows::Summary;

use super::direct_reads::{execute, read, redis_after};
use super::*;

/// No time passes.
fn write(fixture: &mut Fixture, command: &str) {
    let call = Call::Leader { group: GROUP, call: execute(fixture, command) };
    let token = RequestToken(fixture.number);
    fixture.host.on_call(fixture.now, token, ME, call).unwrap();
    while fixture.turn() {}
    fixture.results.remove(&token).unwrap().unwrap();
}

fn applied_keys(fixture: &Fixture) -> u64 {
    Summary::from_bytes(fixture.host.host_report().replicas[0].summary.clone()).unwrap().rows
}

fn with_two_deferred_writes() -> Fixture {
    let mut fixture = redis_after(&[]);
    write(&mut fixture, "set k a");
    write(&mut fixture, "incr n");
    assert_eq!(applied_keys(&fixture), 0);
    fixture
}

#[test]
fn deferred_writes_are_read_at_once_and_applied_soon() {
    let mut fixture = with_two_deferred_writes();
    assert_eq!(read(&fixture, "exists k n").unwrap(), ":2");
    fixture.run(5);
    assert_eq!(applied_keys(&fixture), 2);
}

#[test]
fn a_large_write_is_applied_at_once_with_those_before_it() {
    let mut fixture = with_two_deferred_writes();
    write(&mut fixture, &format!("set large {}", "x".repeat(10_000)));
    assert_eq!(applied_keys(&fixture), 3);
}

#[test]
fn the_next_term_starts_from_the_deferred_writes() {
    let mut fixture = with_two_deferred_writes().restart(WITH_TOPICS).unwrap();
    assert_eq!(fixture.increment(1000).unwrap(), ":2\r\n");
}

#[test]
fn a_task_that_starts_before_the_turn_is_answered_only_after_the_sync() {
    let mut fixture = with_two_deferred_writes();
    let call = Call::Leader { group: GROUP, call: execute(&fixture, "set other a") };
    let token = RequestToken(fixture.number);
    fixture.host.on_call(fixture.now, token, ME, call).unwrap();
    for _ in 0..2 {
        assert!(fixture.turn());
        assert!(!fixture.results.contains_key(&token));
        assert_eq!(read(&fixture, "exists other"), None);
    }
    while fixture.turn() {}
    assert!(fixture.results[&token].is_ok());
    assert_eq!(read(&fixture, "exists other").unwrap(), ":1");
}
