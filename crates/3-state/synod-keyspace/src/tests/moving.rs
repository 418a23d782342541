//! Following another server, and the list of changed keys.

use synod_resp::moving::{ChangeCursor, Changes, MoveRequest, MoveResponse, MoveStep};
use synod_resp::partition::{Answer, Request, Ticket};
use synod_resp::sites::SiteRequest;
use synod_resp::{Protocol, Reply, encode_request};

use super::partition::Partition;
use super::words;

#[test]
fn a_batch_runs_once_and_completely_or_not_at_all() {
    let (mut partition, token) = following();
    let own = &mut partition;
    for _ in 0..2 {
        assert_eq!(apply(own, token, "", "1", "multi;incr n;exec;ping;select 1;incr n"), Reply::OK);
        own.change_leader();
    }
    assert_has(apply(own, token, "2", "3", "incr n"), "POSITION");
    assert_has(apply(own, token, "1", "2", "incr n;lpush n a"), "command 'lpush' on key 'n'");
    assert_has(apply(own, token, "1", "2", "flushall;json.set k"), "unknown command");
    assert_has(apply(own, token, "1", "2", "incr n;eval return 0"), "not allowed");
    assert_has(run(own, &format!("synod.apply {token} m 1 2 0 *2\r\n")), "ends within");
    assert_has(run(own, "incr n"), "READONLY");
    assert_has(run(own, "eval return(redis.call('del','n')) 0"), "READONLY");
    assert_eq!(apply(own, token, "1", "2", "incr n"), Reply::OK);
    assert_eq!(run(own, "get n"), "2".into());
}

#[test]
fn expired_data_is_hidden_from_readers_and_kept_until_the_finish() {
    let (mut partition, token) = following();
    let own = &mut partition;
    let lines = "set a 1 pxat 5;set b 1;pexpireat b 1500;hset h f 1 g 2;hpexpireat h 5 fields 1 f";
    assert_eq!(apply(own, token, "", "1", lines), Reply::OK);
    own.change_leader();
    own.bytes_at_rest();
    assert_eq!(run(own, "get a"), Reply::Nil);
    assert_eq!(run(own, "keys *"), Reply::array(["h"]));
    assert_eq!(run(own, "hkeys h"), Reply::array(["g"]));
    assert_eq!(run(own, "dbsize"), Reply::Int(3));
    assert_eq!(apply(own, token, "1", "2", "incr a;persist a;hpersist h fields 1 f"), Reply::OK);
    finish(own);
    own.bytes_at_rest();
    assert_eq!(run(own, "dbsize"), Reply::Int(2));
    assert_eq!(run(own, "incr a"), Reply::Int(3));
    assert_eq!(run(own, "hlen h"), Reply::Int(2));
}

#[test]
fn a_follower_gets_oom_and_no_key_is_evicted() {
    let (mut partition, token) = following();
    apply(&mut partition, token, "", "1", "set a 1");
    partition.configure("maxmemory-policy", "allkeys-random");
    partition.configure("maxmemory", "1");
    assert_has(apply(&mut partition, token, "1", "2", "set b 1"), "OOM");
    assert_eq!(run(&mut partition, "keys *"), Reply::array(["a"]));
}

#[test]
fn a_takeover_and_a_new_copy_fence_older_batches() {
    let (mut partition, first) = following();
    let own = &mut partition;
    apply(own, first, "", "1", "set a 1");
    assert_has(step(own, begin("other", true)), "this cluster follows old");
    let (second, copy) = (token_of(step(own, begin("old", true))), copy_of(own));
    assert_has(apply(own, first, "1", "2", "del a"), "FENCED");
    assert_has(step(own, MoveStep::Restart { token: first }), "FENCED");
    assert_eq!(run(own, "get a"), "1".into());

    let third = token_of(step(own, MoveStep::Restart { token: second }));
    assert_has(apply(own, second, "", "1", "set a 1"), "FENCED");
    assert_eq!(apply(own, third, "", "1", "set b 1"), Reply::OK);
    assert_eq!(token_of(step(own, MoveStep::Restart { token: second })), third);
    assert_has(run(own, "get b"), "LOADING");
    assert_has(step(own, MoveStep::Finish { copy }), "not complete");
    step(own, MoveStep::Copied { token: third });
    assert_has(step(own, MoveStep::Finish { copy }), "copied again");
    assert_eq!(run(own, "keys *"), Reply::array(["b"]));
}

#[test]
fn what_clients_wrote_is_deleted_only_with_consent() {
    let (mut partition, token) = following();
    let own = &mut partition;
    finish(own);
    assert_eq!(run(own, "set own 1"), Reply::OK);
    assert_has(apply(own, token, "", "1", "flushall"), "FENCED");
    assert_has(step(own, MoveStep::Restart { token }), "FENCED");
    assert_has(step(own, MoveStep::Copied { token }), "FENCED");
    assert_has(step(own, begin("old", true)), "an earlier move is finished");
    step(own, MoveStep::Abandon);
    assert_has(step(own, begin("old", false)), "NOTEMPTY");
    assert_eq!(run(own, "get own"), "1".into());

    let token = token_of(step(own, begin("old", true)));
    assert_eq!(run(own, "dbsize"), Reply::Int(0));
    assert_eq!(apply(own, token, "", "1", "set copied 1"), Reply::OK);
    step(own, MoveStep::Abandon);
    assert_eq!(run(own, "setnx copied 2"), Reply::Int(1));
}

#[test]
fn a_delayed_duplicate_of_a_step_has_no_effect() {
    let own = &mut Partition::new(Protocol::Resp2, 1000);
    let request = MoveRequest::Step(MoveStep::Abandon);
    let abandon = Request::Move { ticket: Ticket { lane: 9, number: 1 }, request };
    own.request(abandon.clone());
    step(own, MoveStep::SetFrozen(true));
    own.change_leader();
    own.request(abandon);
    assert_has(run(own, "set a 1"), "READONLY");
    step(own, MoveStep::SetFrozen(false));
    assert_eq!(run(own, "set a 1"), Reply::OK);
}

#[test]
fn no_other_site_can_write_during_a_move() {
    let [mut site, _] = super::sites::linked(1000);
    assert_has(step(&mut site, begin("old", true)), "a site cannot");
    assert_has(step(&mut site, MoveStep::SetFrozen(true)), "other sites");
    let name = Request::Site(Box::new(SiteRequest::Name("paris".into())));
    assert_has(following().0.request(name), "READONLY");
}

#[test]
fn every_change_is_listed_or_leaves_a_gap() {
    let own = &mut Partition::new(Protocol::Resp2, 1000);
    let mut cursor = ChangeCursor::default();
    assert!(changes(own, &mut cursor).has_gap);
    let lines = "xadd k 1 f v;xgroup create k g 0;xreadgroup group g c streams k >;\
        eval return(redis.call('xack','k','g','1')) 0;set k 1 px 50";
    for line in lines.split(';') {
        run(own, line);
        assert_eq!(changes(own, &mut cursor).keys, [(0, "k".into())], "{line}");
    }
    run(own, "move k 3");
    assert_eq!(changes(own, &mut cursor).keys.len(), 2);
    own.wall_clock_ms += 100;
    run(own, "get other");
    assert_eq!(changes(own, &mut cursor).keys, [(3, "k".into())]);

    let causes: [fn(&mut Partition); 4] = [
        Partition::change_leader,
        |own| drop(run(own, "swapdb 0 1")),
        |own| own.wall_clock_ms += 3_600_000,
        |own| (0..700).for_each(|n| drop(run(own, &format!("del {n}{}", "k".repeat(50_000))))),
    ];
    for cause in causes {
        assert!(!changes(own, &mut cursor).has_gap);
        cause(own);
        assert!(changes(own, &mut cursor).has_gap);
    }
}

fn following() -> (Partition, u64) {
    let mut partition = Partition::new(Protocol::Resp2, 1000);
    let token = token_of(step(&mut partition, begin("old", false)));
    step(&mut partition, MoveStep::Copied { token });
    (partition, token)
}

fn begin(source: &str, replaces: bool) -> MoveStep {
    MoveStep::Begin { source: source.into(), replaces }
}

fn finish(partition: &mut Partition) {
    let copy = copy_of(partition);
    assert_eq!(response(step(partition, MoveStep::Finish { copy })), MoveResponse::Done);
}

fn copy_of(partition: &mut Partition) -> u64 {
    match response(call(partition, MoveRequest::Status)) {
        MoveResponse::Status(status) => status.copy,
        other => panic!("{other:?}"),
    }
}

fn changes(partition: &mut Partition, cursor: &mut ChangeCursor) -> Changes {
    let answer = call(partition, MoveRequest::Changes(*cursor));
    let MoveResponse::Changes(changes) = response(answer) else { panic!("no changes") };
    *cursor = changes.next;
    changes
}

fn token_of(answer: Answer) -> u64 {
    if let MoveResponse::Token(token) = response(answer) { token } else { panic!("no token") }
}

fn response(answer: Answer) -> MoveResponse {
    if let Answer::Move(response) = answer { *response } else { panic!("{answer:?}") }
}

fn step(partition: &mut Partition, step: MoveStep) -> Answer {
    call(partition, MoveRequest::Step(step))
}

fn call(partition: &mut Partition, request: MoveRequest) -> Answer {
    partition.batch.ticket.number += 1;
    partition.request(Request::Move { ticket: partition.batch.ticket, request })
}

fn apply(partition: &mut Partition, token: u64, from: &str, to: &str, lines: &str) -> Reply {
    let (mut command, mut payload) =
        (words(&format!("synod.apply {token} m {from} {to} 0")), vec![]);
    lines.split(';').for_each(|line| encode_request(&words(line), &mut payload));
    command.push(payload.into());
    partition.run(&command)
}

fn run(partition: &mut Partition, line: &str) -> Reply {
    partition.run(&words(line))
}

#[track_caller]
fn assert_has(reply: impl std::fmt::Debug, part: &str) {
    assert!(format!("{reply:?}").contains(part), "{reply:?}");
}
