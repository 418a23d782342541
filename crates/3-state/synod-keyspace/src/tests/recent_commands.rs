//! Commands that only Redis 8 has, and cases that the comparison with Valkey cannot reach.

use synod_resp::partition::{Answer, Batch, Mode, NameRanges, Permissions, Request, Ticket};
use synod_resp::{Protocol, Reply};

use crate::tests::partition::Partition;
use crate::tests::words;

fn start() -> Partition {
    Partition::new(Protocol::Resp2, 1_800_000_000_000)
}

/// Each step is `command => reply`, or a command that must succeed. An error is given by its code.
fn play(partition: &mut Partition, steps: &str) {
    for step in steps.split([';', '\n']).map(str::trim) {
        match step.split_once(" => ") {
            Some((line, reply)) => assert_eq!(text(partition.run(&words(line))), reply, "{line}"),
            None => assert!(!matches!(partition.run(&words(step)), Reply::Error(_)), "{step}"),
        }
    }
}

fn text(reply: Reply) -> String {
    match reply {
        Reply::Array(items) => Vec::from_iter(items.into_iter().map(text)).join(" "),
        Reply::Bulk(bytes) | Reply::Status(bytes) | Reply::Error(bytes) => {
            String::from_utf8_lossy(&bytes).split(' ').take(1).collect()
        }
        Reply::Int(number) => number.to_string(),
        other => format!("{other:?}"),
    }
}

#[test]
fn strings_are_compared_by_value_and_by_digest() {
    let steps = "set n 4.5 ifne x => OK; set n 1 ifne 4.5 => Nil; digest n => 3bc66939a5beebb6
        set n 1 ifdne 3bc66939a5beebb6 => Nil; set n 1 ifdeq 3BC66939A5BEEBB6 => OK
        delex n ifdeq 12 => ERR; delex n ifeq 2 => 0; delex n ifne 2 => 1; delex n ifne 2 => 0";
    play(&mut start(), steps);
}

#[test]
fn the_options_that_redis_8_replicates_are_applied() {
    let steps = "hsetex h fields 1 a b pxat 1900000000000 fnx => 1
        hpexpireat h 1900000000001 fields 1 a lt => 0; hpexpiretime h fields 1 a => 1900000000000
        zadd z 7 a; zunionstore out 2 z z weights 2 3 aggregate count; zscore out a => 5
        bitfield x set u8 0 15; bitfield y set u16 0 13057; bitfield w set u8 0 85
        bitop diff out x y w => 2; bitfield out get u8 0 get u8 8 => 8 0
        bitop diff1 out x y w => 2; bitfield out get u8 0 get u8 8 => 112 1
        bitop andor out x y w => 2; bitfield out get u8 0 get u8 8 => 7 0
        bitop one out x y w => 2; bitfield out get u8 0 get u8 8 => 104 1
        bitop diff out x => ERR; xadd s idmp producer 1 * f v => ERR";
    play(&mut start(), steps);
}

#[test]
fn faults_that_were_reported_for_valkey_and_redis_do_not_occur() {
    let mut partition = start();
    let steps = "hsetex h fxx fields 1 a 1 => 0; hsetex h pxat 1 fields 1 a 1 => 1; exists h => 0
        hsetex h fnx px 5 fields 2 a 1 a 2 => 1; hincrby h a 1 => 3; hpttl h fields 1 a => 5
        hsetex h fields 1 a 1 fields 1 b 2 => ERR; hgetdel h x 1 a => ERR; httl h x 1 a => ERR
        set k v; hpersist k fields 1 a => WRONGTYPE; msetex 1 k v pxat 1 => 1; dbsize => 1
        hset h b 1";
    play(&mut partition, steps);
    partition.wall_clock_ms += 6;
    play(&mut partition, "hrandfield h 2 => b; hincrby h a 1 => 1; httl h fields 1 a => -1");
}

const FOUR_ENTRIES: &str = "xadd s 1 f v; xadd s 2 f v; xadd s 3 f v; xadd s 4 f v
    xgroup create s g 0; xreadgroup group g ann count 3 streams s >";

#[test]
fn an_entry_that_a_group_needs_survives_acked_but_not_delref() {
    let steps = "xdelex s acked ids 2 1 4 => 2 2; xackdel s g acked ids 2 2 4 => 1 -1
        xack s g 3; xtrim s maxlen 0 acked => 1; xrange s - + => 1-0 f v 4-0 f v
        xdelex s ids 2 4 9 => 1 -1; xread streams s + => s 1-0 f v
        xadd s delref maxlen 1 5 f v; xack s g 1 => 0; xlen s => 1";
    play(&mut start(), &format!("{FOUR_ENTRIES}; {steps}"));
}

#[test]
fn a_released_entry_can_be_claimed_at_once_and_leaves_no_consumer() {
    let steps = "xnack s g silent ids 2 1 4 => 1; xpending s g - + 1 => 1-0  -1 0
        xautoclaim s g ann 60000 0 justid; xinfo consumers s g => name ann pending 3 idle 0 inactive 0";
    play(&mut start(), &format!("{FOUR_ENTRIES}; {steps}"));
}

#[test]
fn a_consumer_that_blocks_is_seen_but_not_active() {
    let mut partition = start();
    play(&mut partition, &format!("{FOUR_ENTRIES}; xdel s 4"));
    partition.wall_clock_ms += 2000;
    let commands = vec![words("xreadgroup group g ann block 0 streams s >")];
    let ticket = Ticket { lane: 9, number: 1 };
    let batch = Batch { ticket, mode: Mode::Wait, commands, ..Batch::default() };
    assert!(matches!(partition.request(Request::Run(batch)), Answer::Blocked { .. }));
    play(&mut partition, "xinfo consumers s g => name ann pending 3 idle 0 inactive 2000");
}

#[test]
fn msetex_needs_the_right_to_every_key_and_to_no_value() {
    let mut partition = start();
    let own = NameRanges(vec![("a".into(), Some("b".into()))]);
    partition.batch.permissions =
        Some(Permissions { read: own.clone(), write: own, ..Default::default() });
    play(&mut partition, "msetex 2 a x b x => NOPERM; exists a => 0; msetex 2 a x a2 x ex 9 => 1");
}

#[test]
fn reads_without_touching_leave_a_key_idle() {
    let mut partition = start();
    partition.configure("maxmemory-policy", "allkeys-lru");
    partition.batch.is_no_touch = true;
    play(&mut partition, "set k v");
    partition.wall_clock_ms += 5500;
    play(&mut partition, "get k; object idletime k => 5; touch k; object idletime k => 0");
}

#[test]
fn libraries_are_restored_all_or_none() {
    let mut partition = start();
    let load = |partition: &mut Partition, name: &str| {
        let code = format!(
            "#!lua name={name}\nserver.register_function('f', function() return '{name}' end)"
        );
        partition.run(&["function".into(), "load".into(), code.into()])
    };
    load(&mut partition, "old");
    let Reply::Bulk(payload) = partition.run(&words("function dump")) else { panic!() };
    play(&mut partition, "function flush");
    load(&mut partition, "new");
    for (policy, reply, owner) in
        [("replace", "ERR", "new"), ("flush", "OK", "old"), ("append", "ERR", "old")]
    {
        let command = ["function".into(), "restore".into(), payload.clone(), policy.into()];
        assert_eq!(text(partition.run(&command)), reply, "{policy}");
        partition.change_leader();
        play(&mut partition, &format!("fcall f 0 => {owner}"));
    }
}
