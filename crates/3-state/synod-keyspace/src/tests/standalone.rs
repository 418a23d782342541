//! What is checked without a Redis: extreme words, room that comes back, rights to keys that a command finds.

use std::panic::{AssertUnwindSafe, catch_unwind};

use synod_base::{Decoder, Encoder, Wire};
use synod_resp::partition::{
    Answer, Batch, Combined, Mode, NameRanges, Permissions, Request, Ticket,
};
use synod_resp::{Protocol, Reply, commands};

use crate::tests::generator::{Generator, templates};
use crate::tests::partition::Partition;
use crate::tests::{families, seeds, shown, words};

const WALL_CLOCK_MS: u64 = 1_800_000_000_000;

const EXTREME: &str = "KEY|KEY|M|LONG||0|1|2|-1|-0|*|$|>|+|-|(|[|~|nan|inf|-inf|1e308|5e-324|180|-85.05112878|\
    4294967296|-2147483649|4611686018427387904|\
    9223372036854775|9223372036854775807|9223372036854775807|\
    -9223372036854775807|-9223372036854775808|18446744073709551615|#9223372036854775807|(0-0|\
    18446744073709551615-18446744073709551615|18446744073709551615-*|count|limit|streams|store";

#[test]
fn no_words_make_a_command_panic_and_all_room_comes_back_after_a_flush() {
    for seed in seeds() {
        let (mut generator, mut partition) =
            (Generator::new(seed), Partition::new(Protocol::Resp3, WALL_CLOCK_MS));
        let mut all = Vec::new();
        for spec in commands::all() {
            let name = spec.name.replace('|', " ");
            for more in 0..3 {
                let mut command = words(&name);
                let length = spec.arity.unsigned_abs() + if spec.arity < 0 { more } else { 0 };
                while command.len() < length as usize {
                    let is_key = command.len() == 1 && more < 2;
                    command.extend(generator.command(if is_key { "KEY" } else { EXTREME }));
                }
                all.push(command);
            }
        }
        for template in families::ALL.map(templates).concat().repeat(10) {
            let mut command = generator.command(template);
            (0..generator.rng.u8(..3)).for_each(|_| generator.mutate(&mut command, EXTREME));
            all.push(command);
        }
        generator.rng.shuffle(&mut all);
        for command in all {
            partition.wall_clock_ms += generator.rng.u64(..5);
            let executed = catch_unwind(AssertUnwindSafe(|| partition.run(&command)));
            assert!(executed.is_ok(), "seed {seed}: {}", shown(&command));
            if generator.rng.u16(..300) == 0 {
                partition.change_leader();
            }
        }
        for command in ["script flush", "function flush", "flushall"] {
            assert_eq!(partition.run(&words(command)), Reply::OK);
        }
        // The head is left, and one receipt.
        let (stored, counted) = partition.bytes_at_rest();
        assert!(stored < 200 && counted < 30, "seed {seed}: {stored} bytes, counted as {counted}");
    }
}

#[test]
fn sorting_and_storing_reach_no_key_without_the_right_to_it() {
    let mut partition = Partition::new(Protocol::Resp2, WALL_CLOCK_MS);
    let own = NameRanges(vec![("a".into(), Some("b".into()))]);
    partition.batch.permissions =
        Some(Permissions { read: own.clone(), write: own, ..Default::default() });
    for allowed in ["rpush a 1", "sort a by a* get a*->f get # store a2"] {
        assert!(matches!(partition.run(&words(allowed)), Reply::Int(1..)), "{allowed}");
    }
    let refused = "sort a by b*; sort_ro a get b*->f; sort a store b by store asc
        georadius a3 0 0 1 m store store asc";
    for command in templates(refused) {
        let reply = partition.run(&words(command));
        assert!(matches!(reply, Reply::Error(why) if why.starts_with(b"NOPERM")), "{command}");
    }
}

#[test]
fn a_key_that_a_failed_command_has_seen_gone_stays_gone_for_a_leader_whose_clock_is_behind() {
    let mut partition = Partition::new(Protocol::Resp2, WALL_CLOCK_MS);
    assert_eq!(partition.run(&words("set lock me px 5")), Reply::OK);
    // Before the next sweep.
    partition.wall_clock_ms = WALL_CLOCK_MS + 6;
    assert_eq!(partition.run(&words("rename lock other")), Reply::error("ERR no such key"));
    partition.wall_clock_ms = WALL_CLOCK_MS;
    partition.change_leader();
    assert_eq!(partition.run(&words("exists lock")), Reply::Int(0));
}

/// One batch for each line, the first of its lane, in one call.
fn combined_request(lines: &[&str], mode: &Mode) -> Request {
    let mut all = Encoder::new();
    for (line, lane) in lines.iter().zip(1..) {
        let (ticket, commands) = (Ticket { lane, number: 1 }, vec![words(line)]);
        Batch { ticket, commands, mode: mode.clone(), ..Batch::default() }.put(&mut all);
    }
    Request::Combined(Combined { count: lines.len() as u32, all: all.into_bytes() })
}

fn replies_in(answer: Answer) -> Vec<Reply> {
    let Answer::Combined(Combined { count, all }) = answer else { panic!("{answer:?}") };
    let mut all = Decoder::new(all);
    let reply = |_| match Answer::take(&mut all).unwrap() {
        Answer::Executed(executed) => Reply::decode(&executed.replies).unwrap().unwrap().0,
        other => panic!("{other:?}"),
    };
    (0..count).map(reply).collect()
}

#[test]
fn batches_that_come_together_happen_once_each_and_none_behind_the_last_answer() {
    let mut partition = Partition::new(Protocol::Resp2, WALL_CLOCK_MS);
    partition.run(&words("setrange large 600000 x"));
    let lines = ["incr n", "incr large", "incr n", "get large", "incr n"];
    for _ in 0..2 {
        let replies = replies_in(partition.request(combined_request(&lines, &Mode::Each)));
        let [Reply::Int(1), Reply::Error(_), Reply::Int(2), Reply::Bulk(_)] = replies[..] else {
            panic!("{} replies, first {:?}", replies.len(), replies[0]);
        };
        assert_eq!(partition.run(&words("get n")), "2".into());
        partition.change_leader();
    }
}

#[test]
fn batches_that_may_wait_cannot_come_together() {
    let mut partition = Partition::new(Protocol::Resp2, WALL_CLOCK_MS);
    let answer = partition.request(combined_request(&["incr n", "blpop jobs 0"], &Mode::Wait));
    assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
    assert_eq!(partition.run(&words("exists n")), Reply::Int(0));
}

#[test]
fn only_unused_scripts_of_eval_are_evicted() {
    let mut partition = Partition::new(Protocol::Resp3, WALL_CLOCK_MS);
    let hashes = [1, 2, 3, 4].map(|number| {
        partition.batch.mode = if number == 1 { Mode::Each } else { Mode::LoadForEval };
        // The mode decides, however a client spells the command.
        match partition.run(&words(&format!("script lOaD return({number})"))) {
            Reply::Bulk(sha) => commands::printable(&sha),
            other => panic!("{other:?}"),
        }
    });
    partition.batch.mode = Mode::Each;
    let mut run = |line: &str| partition.run(&words(line));
    run("eval return(1) 0");
    run("script load return(2)");
    for number in 10..1100 {
        assert_eq!(run(&format!("eval return({number}) 0")), Reply::Int(number));
        if number % 200 == 0 {
            run(&format!("evalsha {} 0", hashes[2]));
        }
    }
    let exist = run(&format!("script exists {}", hashes.join(" ")));
    assert_eq!(exist, Reply::array([1, 1, 1, 0].map(Reply::Int)));
}

#[test]
fn a_pause_holds_every_kind_of_write_and_outlasts_its_leader() {
    let mut partition = Partition::new(Protocol::Resp2, WALL_CLOCK_MS);
    partition.run(&words("set brief 1 px 10"));
    partition.configure(synod_resp::partition::PAUSE_WRITES, "5000");
    partition.configure(synod_resp::partition::PAUSE_WRITES, "1");
    partition.wall_clock_ms += 1000;
    partition.change_leader();
    for (mode, line) in [
        (Mode::Each, "publish a b"),
        (Mode::Each, "eval return(redis.pcall('incr','a')) 0"),
        (Mode::Exec(Vec::new()), "incr a"),
        (Mode::Wait, "blpop a 0"),
    ] {
        partition.batch.ticket.number += 1;
        let batch = Batch { mode, commands: vec![words(line)], ..partition.batch.clone() };
        assert_eq!(partition.request(Request::Run(batch)), Answer::Paused, "{line}");
    }
    assert_eq!(partition.run(&words("dbsize")), Reply::Int(1));
    partition.wall_clock_ms += 5000;
    assert_eq!(partition.run(&words("incr a")), Reply::Int(1));
    assert_eq!(partition.run(&words("dbsize")), Reply::Int(1));
}

#[test]
fn a_direct_write_that_is_left_to_a_turn_counts_once() {
    let mut partition = Partition::new(Protocol::Resp2, WALL_CLOCK_MS);
    partition.run(&words("hset hash field 1"));
    assert_eq!(partition.run_directly(vec![words("hset hash field 2")]), 1);
    // Deleting the empty hash reads its tree of deadlines, which is not cached.
    let expire = words("hpexpire hash 0 fields 1 field");
    assert_eq!(partition.run_directly(vec![expire.clone()]), 0);
    assert_eq!(partition.run(&expire), Reply::array([Reply::Int(2)]));
    assert_eq!(partition.info("expired_fields"), 1);
}

#[test]
fn a_failed_command_counts_its_lookups_but_no_expiry_that_it_rolls_back() {
    let mut partition = Partition::new(Protocol::Resp2, WALL_CLOCK_MS);
    partition.run(&words("set brief 1 px 10"));
    assert!(matches!(partition.run(&words("llen brief")), Reply::Error(_)));
    assert_eq!(partition.info("keyspace_hits"), 1);
    partition.wall_clock_ms += 1000;
    assert!(matches!(partition.run(&words("rename brief other")), Reply::Error(_)));
    assert_eq!(partition.run(&words("exists brief")), Reply::Int(0));
    assert_eq!(partition.info("expired_keys"), 1);
}
