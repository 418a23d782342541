//! Direct writes share a batch with calls, and wait for its commit unless that is asynchronous.

use std::time::Duration;

use synod_base::Term;
use synod_request::groups::{OpenBatch, ReplyTime};
use synod_resp::partition::{DURABILITY, DirectCall, Executed};

use super::direct_reads::{execute, read, redis_after, redis_call};
use super::*;

/// The reply, and when it may be sent.
fn write(fixture: &mut Fixture, command: &str) -> Option<(String, ReplyTime)> {
    fixture.number += 1;
    let (call, now) = (redis_call(fixture.number, command), fixture.now);
    let mut direct = DirectCall { call, executed: Executed::default() };
    let time =
        fixture.host.readers.execute_directly(GROUP, &mut direct, || (now, Duration::ZERO))?;
    Some((str::from_utf8(&direct.executed.replies).unwrap().trim_end().to_owned(), time))
}

fn write_and_wait(fixture: &mut Fixture, command: &str) -> (String, OpenBatch) {
    match write(fixture, command) {
        Some((reply, ReplyTime::AfterCommit(batch))) => (reply, batch),
        other => panic!("{command}: {other:?}"),
    }
}

fn commit(fixture: &mut Fixture, term: Term) -> bool {
    bool::from_bytes(fixture.ask(LeaderCall::Commit(term)).unwrap()).unwrap()
}

fn after_crash(fixture: Fixture, command: &str) -> String {
    let mut fixture = fixture.restart(WITH_TOPICS).unwrap();
    fixture.run(20);
    match Answer::from_bytes(fixture.ask(execute(&fixture, command)).unwrap()) {
        Ok(Answer::Executed(done)) => str::from_utf8(&done.replies).unwrap().trim_end().to_owned(),
        other => panic!("{other:?}"),
    }
}

fn asynchronous() -> Fixture {
    let mut fixture = redis_after(&["set n 0"]);
    let request = partition::Request::Stats(vec![(DURABILITY.into(), "async".into())]);
    let call = partition::Call { partition: 0, partitions: 1, request };
    fixture.ask(LeaderCall::Execute(call.to_bytes())).unwrap();
    fixture
}

#[test]
fn writes_share_one_commit_and_are_not_read_directly_before_it() {
    let mut fixture = redis_after(&["set n 0"]);
    let (first, batch) = write_and_wait(&mut fixture, "incr n");
    assert_eq!(
        (first, write_and_wait(&mut fixture, "incr n")),
        (":1".into(), (":2".into(), batch))
    );
    assert_eq!(read(&fixture, "strlen n"), None);
    assert!(!commit(&mut fixture, Term(batch.term.0 + 1)));
    assert!(commit(&mut fixture, batch.term));
    assert_eq!(read(&fixture, "strlen n").unwrap(), ":1");
    assert_ne!(write_and_wait(&mut fixture, "incr n").1, batch);
    assert_eq!(after_crash(fixture, "incr n"), ":3");
}

#[test]
fn a_tick_commits_a_write_whose_connection_has_gone() {
    let mut fixture = redis_after(&["set n 0"]);
    write_and_wait(&mut fixture, "incr n");
    fixture.run(1);
    assert_eq!(after_crash(fixture, "incr n"), ":2");
}

#[test]
fn scripts_long_commands_and_uncached_keys_need_a_call_and_leave_no_effect() {
    let script = "eval return(1) 0";
    let mut fixture = redis_after(&["set n 0", script]);
    for command in ["incr other", "setrange n 0 1", "setbit n 800000000 1", "keys *", script] {
        assert_eq!(write(&mut fixture, command), None, "{command}");
    }
    assert_eq!(write_and_wait(&mut fixture, "incr n").0, ":1");
}

#[test]
fn asynchronous_writes_are_answered_at_once_and_committed_by_the_next_tick() {
    let mut fixture = asynchronous();
    assert_eq!(write(&mut fixture, "incr n"), Some((":1".into(), ReplyTime::Now)));
    assert_eq!(write(&mut fixture, "strlen n"), Some((":1".into(), ReplyTime::Now)));
    fixture.run(1);
    assert_eq!(write(&mut fixture, "incr n"), Some((":2".into(), ReplyTime::Now)));
    assert_eq!(after_crash(fixture, "incr n"), ":2");
}

#[test]
fn fenced_writes_and_reads_of_a_committed_state_still_wait() {
    let mut fixture = asynchronous();
    for command in ["strlen n", "set n 1 fence 7"] {
        write_and_wait(&mut fixture, command);
    }
}

#[test]
fn a_stop_and_a_backup_wait_for_the_acknowledged_writes() {
    let mut fixture = asynchronous();
    assert_eq!(write(&mut fixture, "incr n").unwrap().1, ReplyTime::Now);
    let pause = Call::Leader { group: GROUP, call: LeaderCall::Pause(1) };
    assert_eq!(fixture.call(ME, pause), Some(Err(CallError::Overloaded)));
    write_and_wait(&mut fixture, "incr n");

    let mut fixture = asynchronous();
    assert_eq!(write(&mut fixture, "incr n").unwrap().1, ReplyTime::Now);
    while fixture.host.prepare_stop() {
        fixture.turn();
        assert_eq!(write(&mut fixture, "incr n"), None);
    }
    assert_eq!(after_crash(fixture, "incr n"), ":2");
}

#[test]
fn each_of_several_combined_commands_has_its_own_result() {
    let mut fixture = Fixture::with(create(TOPIC, ME));
    let append = |record: &str| record.to_owned().to_bytes();
    let commands = vec![append("a"), Bytes::from_static(&[9]), append("b")];
    let answer = fixture.ask(LeaderCall::Writes(commands)).unwrap();
    let offset = |offset: u64| Ok(Outcome::Answer(offset.to_bytes()));
    let expected = vec![offset(0), Err(CallError::Malformed), offset(1)];
    assert_eq!(Vec::<CallResult>::from_bytes(answer).unwrap(), expected);
}
