//! Direct reads see exactly the committed state, and leave everything else to a call.

use std::time::Duration;

use synod_request::rows::{self, Query};

use super::*;

pub(super) fn redis_call(number: u64, command: &str) -> partition::Call {
    let commands = vec![command.split(' ').map(|word| word.to_owned().into()).collect()];
    let batch = Batch { ticket: Ticket { lane: 0, number }, commands, ..Batch::default() };
    partition::Call { partition: 0, partitions: 1, request: partition::Request::Run(batch) }
}

pub(super) fn execute(fixture: &Fixture, command: &str) -> LeaderCall {
    LeaderCall::Execute(redis_call(fixture.number, command).to_bytes())
}

pub(super) fn redis_after(commands: &[&str]) -> Fixture {
    let mut fixture = Fixture::with(create(PartitionKind::REDIS, ME));
    for command in commands {
        fixture.ask(execute(&fixture, command)).unwrap();
    }
    fixture
}

/// The monotonic clock and the wall clock have advanced by these milliseconds since the last turn.
fn read_later(fixture: &Fixture, command: &str, elapsed_ms: [u64; 2]) -> Option<String> {
    let [monotonic, wall_clock] = elapsed_ms.map(Duration::from_millis);
    let clocks = || (fixture.now + monotonic, wall_clock);
    let reply = fixture.host.readers.read_directly(GROUP, &redis_call(0, command), clocks)?;
    Some(String::from_utf8(reply).unwrap().trim_end().to_owned())
}

pub(super) fn read(fixture: &Fixture, command: &str) -> Option<String> {
    read_later(fixture, command, [0, 0])
}

#[test]
fn a_write_is_read_directly_only_once_it_is_committed() {
    let mut fixture = redis_after(&["set k a"]);
    assert_eq!(read(&fixture, "strlen k").unwrap(), ":1");
    let call = Call::Leader { group: GROUP, call: execute(&fixture, "set k ab") };
    fixture.host.on_call(fixture.now, RequestToken(0), ME, call).unwrap();
    while fixture.turn() {
        assert!(!fixture.results.is_empty() || read(&fixture, "strlen k").is_none());
    }
    assert_eq!(read(&fixture, "strlen k").unwrap(), ":2");
}

#[test]
fn direct_reads_end_when_a_clock_jumps_or_the_key_expires() {
    let fixture = redis_after(&["set k a", "set brief a px 5"]);
    assert_eq!(read_later(&fixture, "get k", [1000, 0]), None);
    assert_eq!(read_later(&fixture, "get k", [0, 1000]), None);
    assert_eq!(read_later(&fixture, "pttl brief", [2, 2]).unwrap(), ":3");
    assert_eq!(read_later(&fixture, "get brief", [6, 6]), None);
    assert_eq!(read_later(&fixture, "exists k", [6, 6]).unwrap(), ":1");
}

#[test]
fn writes_large_values_and_uncached_keys_need_a_call() {
    let mut fixture = redis_after(&["set k a", "setrange large 100000 a"]);
    for command in ["del k", "get large", "exists other"] {
        assert_eq!(read(&fixture, command), None, "{command}");
    }
    assert!(fixture.ask(execute(&fixture, "mget large other")).unwrap().len() > 100_000);
    assert_eq!(read(&fixture, "exists k large other").unwrap(), ":2");
}

#[test]
fn a_row_is_read_directly_from_its_first_query_until_its_next_write() {
    let mut fixture = Fixture::with(create(PartitionKind::ROWS, ME));
    fixture.ask(LeaderCall::Write(Command::Own(Span::default()).to_bytes())).unwrap();
    let query = Query::Txn(Txn { reads: vec![1_u64.into()], ..Txn::default() });
    let read_row = |fixture: &Fixture| {
        fixture.host.readers.read_directly(GROUP, &query, || (fixture.now, Duration::ZERO))
    };
    for value in [None, Some(Bytes::from("x"))] {
        let result = rows::TxnResult { succeeded: true, values: vec![value] };
        let expected = rows::Answer::Txn(result).to_bytes();
        assert_eq!(read_row(&fixture), None);
        assert_eq!(fixture.ask(LeaderCall::Read(query.to_bytes())).unwrap(), expected);
        assert_eq!(read_row(&fixture), Some(expected.to_vec()));
        fixture.ask(put()).unwrap();
    }
}

#[test]
fn direct_reads_keep_their_group_awake() {
    let mut fixture = redis_after(&["set k a"]);
    for _ in 0..200 {
        assert_eq!(read(&fixture, "exists k").unwrap(), ":1");
        fixture.run(1);
    }
}
