//! What a command needs besides its command rule: keys, channels and databases.

use bytes::Bytes;

use crate::commands::{Keys, READ, SCRIPT, STORES, Spec, WRITE};

/// The access to a key or a channel. To subscribe is to read, and to publish is to write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    Nothing,
    /// Either to read or to write.
    Any,
    Read,
    Write,
    Both,
}

impl Need {
    fn of_flags(spec: &Spec) -> Need {
        match (spec.is(READ), spec.is(WRITE)) {
            (false, false) => Need::Nothing,
            (true, false) => Need::Read,
            (false, true) => Need::Write,
            (true, true) => Need::Both,
        }
    }

    pub(super) fn is_met(self, reads: impl Fn() -> bool, writes: impl Fn() -> bool) -> bool {
        match self {
            Need::Nothing => true,
            Need::Any => reads() || writes(),
            Need::Read => reads(),
            Need::Write => writes(),
            Need::Both => reads() && writes(),
        }
    }
}

/// The databases that a command can reveal or change, besides those that it names.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    None,
    Selected,
    All,
}

/// Also returns what the command needs of all keys. A new command that reads or writes without naming a key
/// needs all keys of all databases, until it is listed here.
pub(super) fn reach(spec: &Spec, has_selectors: bool) -> (Reach, Need) {
    if spec.keys != Keys::None {
        return (if spec.is(READ | WRITE) { Reach::Selected } else { Reach::None }, Need::Nothing);
    }
    match spec.name {
        // A partition lists only the caller's keys.
        "keys" | "scan" | "randomkey" | "dbsize" if has_selectors => {
            (Reach::Selected, Need::Nothing)
        }
        "keys" | "scan" | "randomkey" | "dbsize" | "flushdb" => {
            (Reach::Selected, Need::of_flags(spec))
        }
        "swapdb" => (Reach::None, Need::Write),
        "script|kill" | "function|kill" | "slowlog|reset" | "commandlog|reset"
        | "latency|reset" | "config|set" | "config|resetstat" | "client|kill"
        | "client|unblock" | "client|pause" | "client|unpause" => (Reach::All, Need::Write),
        "save" | "bgsave" | "sync" | "slowlog|get" | "commandlog|get" | "monitor" => {
            (Reach::All, Need::Read)
        }
        "synod.move|status" | "synod.move|changes" => (Reach::All, Need::Read),
        name if name.starts_with("synod.move") || name == "synod.apply" => (Reach::All, Need::Both),
        // Without all databases, these show only the caller.
        "acl|log" | "acl|getuser" => (Reach::None, Need::Nothing),
        name if name.starts_with("acl|") && spec.is_in(b"admin") => (Reach::All, Need::Nothing),
        name if name.starts_with("pubsub|") && !has_selectors => (Reach::None, Need::Read),
        _ if spec.is(READ | WRITE) => (Reach::All, Need::of_flags(spec)),
        _ => (Reach::None, Need::Nothing),
    }
}

/// The arguments among which every number is a database.
pub(super) fn databases<'a>(spec: &Spec, words: &'a [Bytes]) -> &'a [Bytes] {
    match spec.name {
        "select" | "swapdb" => &words[1..],
        "move" => &words[2..],
        "copy" => &words[3..],
        _ => &[],
    }
}

pub(super) fn channels<'a>(spec: &Spec, words: &'a [Bytes]) -> (&'a [Bytes], Need) {
    match spec.name {
        "publish" | "spublish" => (&words[1..2], Need::Write),
        "subscribe" | "ssubscribe" | "psubscribe" => (&words[1..], Need::Read),
        _ => (&[], Need::Nothing),
    }
}

/// What roles must grant for the key at this position. A script's commands are checked individually.
pub(super) fn key_in_role(spec: &Spec, words: &[Bytes], position: usize) -> Need {
    match spec.name {
        // Without these options, `SET` reveals nothing about the old value.
        "set" if !has_any(&words[3..], &["get", "ifeq", "ifne", "ifdeq", "ifdne"]) => Need::Write,
        _ if spec.is(STORES) && position > 0 => Need::Read,
        _ => Need::of_flags(spec),
    }
}

/// What a selector must grant. As in Valkey, it is no read to learn a key's type, size or existence.
pub(super) fn key_in_selector(spec: &Spec, words: &[Bytes], position: usize) -> Need {
    match spec.name {
        "exists" | "touch" | "type" | "watch" | "strlen" | "hlen" | "hexists" | "hstrlen"
        | "llen" | "scard" | "sismember" | "zcard" | "xlen" | "memory|usage" => Need::Any,
        "zadd" | "geoadd" | "lrem" | "ltrim" | "srem" | "zrem" | "zremrangebyrank"
        | "zremrangebyscore" | "zremrangebylex" | "xdel" | "xtrim" | "xack" | "xdelex"
        | "xackdel" | "xnack" => Need::Write,
        "copy" | "sort" | "georadius" | "georadiusbymember" => {
            if position == 0 {
                Need::Read
            } else {
                Need::Write
            }
        }
        "rename" | "renamenx" | "lmove" | "blmove" | "rpoplpush" | "brpoplpush" | "smove"
            if position > 0 =>
        {
            Need::Write
        }
        "move" | "pfmerge" if position == 0 => Need::Both,
        "xreadgroup" => Need::Read,
        "bitfield" if !has_any(&words[2..], &["set", "incrby"]) => Need::Read,
        name if name.starts_with("object|") => Need::Any,
        name if spec.is(SCRIPT) => {
            if name.ends_with("_ro") {
                Need::Read
            } else {
                Need::Both
            }
        }
        _ => key_in_role(spec, words, position),
    }
}

fn has_any(words: &[Bytes], options: &[&str]) -> bool {
    words.iter().any(|word| options.iter().any(|own| word.eq_ignore_ascii_case(own.as_bytes())))
}
