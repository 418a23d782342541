//! The commands of the workload: their words, and their replies and effects according to the specification.

use std::fmt;

use synod_resp::Reply;

use super::writes::{Element, KeyHistory, NEVER, Operation, Type, UNSET, Value, Visible, Writes};

/// A command on one key. Members are numbered.
#[derive(Clone, Copy, Debug)]
pub enum Command {
    /// Reads the type, the deadline and all contents.
    Read,
    /// `SET`, with `KEEPTTL` if there is no deadline.
    Set {
        value: Value,
        deadline_ms: Option<i64>,
    },
    /// `HSET`, `SADD`, `ZADD`, or one of the commands that increment.
    Write(Type, u8, Operation),
    /// `HDEL`, `SREM` or `ZREM`.
    Remove(Type, u8),
    Delete,
    ExpireAt(i64),
    Persist,
    /// One that merging keys do not support, with `$` for the key.
    Refused(&'static str),
}

#[derive(PartialEq, Default, Debug)]
pub struct Effect {
    /// Includes writes that the site has not seen, which stay as they are.
    pub cancels: Writes,
    pub writes: Vec<(Element, Operation)>,
}

impl Command {
    /// Redis commands separated by `;`, with `$` for the key.
    pub fn text(self) -> String {
        use Operation::{Assign, Increment};
        match self {
            Self::Read => {
                "TYPE $;PEXPIRETIME $;GET $;HGETALL $;SMEMBERS $;ZRANGE $ 0 -1 WITHSCORES".into()
            }
            Self::Set { value, deadline_ms: None } => format!("SET $ {value} KEEPTTL"),
            Self::Set { value, deadline_ms: Some(NEVER) } => format!("SET $ {value}"),
            Self::Set { value, deadline_ms: Some(at) } => format!("SET $ {value} PXAT {at}"),
            Self::Write(kind, member, operation) => match (kind, operation) {
                (Type::String, Assign(_)) => unreachable!("this is `Command::Set`"),
                (Type::String, Increment(by)) if by % 4 == 0 => format!("INCRBYFLOAT $ {by}"),
                (Type::String, Increment(by)) if by % 4 == 1 => format!("DECRBY $ {}", -by),
                (Type::Hash, Increment(by)) if by % 4 == 0 => {
                    format!("HINCRBYFLOAT $ {member} {by}")
                }
                (Type::String, Increment(amount)) => format!("INCRBY $ {amount}"),
                (Type::Hash, Assign(value)) => format!("HSET $ {member} {value}"),
                (Type::Hash, Increment(amount)) => format!("HINCRBY $ {member} {amount}"),
                (Type::Set, _) => format!("SADD $ {member}"),
                (Type::SortedSet, Assign(score)) => format!("ZADD $ {score} {member}"),
                (Type::SortedSet, Increment(amount)) => format!("ZINCRBY $ {amount} {member}"),
            },
            Self::Remove(Type::Hash, member) => format!("HDEL $ {member}"),
            Self::Remove(Type::Set, member) => format!("SREM $ {member}"),
            Self::Remove(_, member) => format!("ZREM $ {member}"),
            Self::Delete => "DEL $".into(),
            Self::ExpireAt(at) => format!("PEXPIREAT $ {at}"),
            Self::Persist => "PERSIST $".into(),
            Self::Refused(text) => text.into(),
        }
    }

    /// The real replies in the form that [`Command::predict`] returns.
    pub fn describe(self, replies: &[Reply]) -> String {
        let [kind, deadline, contents @ ..] = replies else { return word_of(&replies[0]) };
        let mut members = Vec::new();
        for (reply, width) in contents.iter().zip([1, 2, 1, 2]) {
            match reply {
                Reply::Array(items) => members.extend(
                    items
                        .chunks(width)
                        .map(|item| Vec::from_iter(item.iter().map(word_of)).join("=")),
                ),
                Reply::Nil => {}
                other => members.extend(Some(word_of(other)).filter(|word| word != WRONG_TYPE)),
            }
        }
        members.sort();
        format!("{} {} [{}]", word_of(kind), word_of(deadline), members.join(" "))
    }

    pub fn predict(self, history: &KeyHistory, key: Option<&Visible>) -> (String, Effect) {
        let unchanged = |reply: &str| (reply.to_owned(), Effect::default());
        let deleted = || ("1".to_owned(), Effect { cancels: !0, writes: Vec::new() });
        let old_deadline_ms = key.map_or(NEVER, |key| key.deadline_ms);
        let write = |kind, writes| Effect::of_writes(history, key.map(|_| kind), writes);
        match (self, key) {
            (Self::Read, _) => (describe_key(key), Effect::default()),
            (Self::Refused(_), _) => unchanged("MERGING"),
            (Self::Set { value, deadline_ms }, _) => {
                let value = (Element::Member(Type::String, 0), Operation::Assign(value));
                let deadline = deadline(deadline_ms.unwrap_or(old_deadline_ms));
                ("OK".into(), write(Type::String, vec![value, deadline]))
            }
            (Self::Write(kind, ..) | Self::Remove(kind, _), Some(key)) if key.kind != kind => {
                unchanged(WRONG_TYPE)
            }
            (Self::Write(kind, member, operation), _) => {
                let reply = match (operation, key.and_then(|key| key.members.get(&member))) {
                    (Operation::Assign(_), old) => i64::from(old.is_none()),
                    (Operation::Increment(amount), None) => amount,
                    (Operation::Increment(amount), Some(Value::Number(old))) => old + amount,
                    (Operation::Increment(_), Some(Value::Text(_))) => return unchanged("ERR"),
                };
                let mut writes = vec![(Element::Member(kind, member), operation)];
                if !key.is_some_and(|key| key.is_deadline_assigned) {
                    writes.push(deadline(UNSET));
                } else if old_deadline_ms != NEVER {
                    writes.push(deadline(old_deadline_ms));
                }
                (reply.to_string(), write(kind, writes))
            }
            (Self::Remove(kind, member), Some(key)) if key.members.contains_key(&member) => {
                let mut effect = write(kind, Vec::new());
                effect.cancels |= history.select(|other| other == Element::Member(kind, member));
                if key.members.len() == 1 { deleted() } else { ("1".into(), effect) }
            }
            (Self::Delete, Some(_)) => deleted(),
            (Self::Delete, None) => ("0".into(), deleted().1),
            (Self::ExpireAt(at), Some(key)) => ("1".into(), write(key.kind, vec![deadline(at)])),
            (Self::Persist, Some(key)) if key.deadline_ms != NEVER => {
                ("1".into(), write(key.kind, vec![deadline(NEVER)]))
            }
            (Self::Remove(..) | Self::ExpireAt(_) | Self::Persist, _) => unchanged("0"),
        }
    }
}

impl Effect {
    /// Cancels what is assigned, and all types but `kept`. Without one, the key is created.
    fn of_writes(
        history: &KeyHistory,
        kept: Option<Type>,
        writes: Vec<(Element, Operation)>,
    ) -> Self {
        let cancels = history.select(|element| {
            kept.is_none()
                || matches!(element, Element::Member(kind, _) if Some(kind) != kept)
                || writes
                    .iter()
                    .any(|new| new.0 == element && matches!(new.1, Operation::Assign(_)))
        });
        Effect { cancels, writes }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Number(number) => write!(out, "{number}"),
            Value::Text(number) => write!(out, "text{number}"),
        }
    }
}

fn deadline(at_ms: i64) -> (Element, Operation) {
    (Element::Deadline, Operation::Assign(Value::Number(at_ms)))
}

fn describe_key(key: Option<&Visible>) -> String {
    let Some(Visible { kind, members, deadline_ms, .. }) = key else { return ABSENT.into() };
    let members = members.iter().map(|(member, value)| match kind {
        Type::String => value.to_string(),
        Type::Set => member.to_string(),
        Type::Hash | Type::SortedSet => format!("{member}={value}"),
    });
    let kind = ["string", "hash", "set", "zset"][*kind as usize];
    let deadline_ms = if *deadline_ms == NEVER { -1 } else { *deadline_ms };
    format!("{kind} {deadline_ms} [{}]", Vec::from_iter(members).join(" "))
}

/// Of an error, only the code.
fn word_of(reply: &Reply) -> String {
    match reply {
        Reply::Int(number) => number.to_string(),
        Reply::Status(text) | Reply::Bulk(text) => String::from_utf8_lossy(text).into(),
        Reply::Error(text) => String::from_utf8_lossy(text).split(' ').take(1).collect(),
        other => format!("{other:?}"),
    }
}

/// The reply to [`Command::Read`] for a key that does not exist.
pub const ABSENT: &str = "none -2 []";
const WRONG_TYPE: &str = "WRONGTYPE";
