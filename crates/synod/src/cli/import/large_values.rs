//! The ordinary commands that build a value which is too large for one `RESTORE`.

use bytes::Bytes;
use synod_rdb::{Group, Stream, Value};

/// A command is longer only for the sake of a single element.
pub const COMMAND_BYTES: usize = 768 * 1024;

/// What the protocol adds to a word, at most.
const WORD_BYTES: usize = 16;

/// A command and its arguments.
pub type Words = Vec<Bytes>;

macro_rules! words {
    ($($word:expr),*) => { Vec::from([$(Bytes::copy_from_slice($word.as_ref())),*]) };
}

/// How long a command is.
pub fn size(words: &[Bytes]) -> usize {
    words.iter().map(|word| word.len() + WORD_BYTES).sum()
}

/// The command that tells [`Value::length`]; none if fields expire, which changes it.
pub fn measure(value: &Value) -> Option<&'static str> {
    match value {
        Value::String(_) => Some("STRLEN"),
        Value::List(_) => Some("LLEN"),
        Value::Set(_) => Some("SCARD"),
        Value::Hash(fields) => {
            fields.iter().all(|field| field.expires_at.is_none()).then_some("HLEN")
        }
        Value::SortedSet(_) => Some("ZCARD"),
        Value::Stream(_) => Some("XLEN"),
    }
}

/// What adds this piece to `key`.
pub fn commands(key: &str, value: &Value, is_last: bool) -> Vec<Words> {
    let single = |item: &Bytes| [item.clone()];
    match value {
        Value::String(bytes) => {
            let append = |part| vec!["APPEND".into(), key.to_owned().into(), bytes.slice_ref(part)];
            bytes.chunks(COMMAND_BYTES).map(append).collect()
        }
        Value::List(items) => batches(&words!["RPUSH", key], items.iter().map(single)),
        Value::Set(members) => batches(&words!["SADD", key], members.iter().map(single)),
        Value::SortedSet(members) => {
            let row =
                |(member, score): &(Bytes, f64)| [format!("{score:e}").into(), member.clone()];
            batches(&words!["ZADD", key], members.iter().map(row))
        }
        Value::Hash(fields) => {
            let rows = fields.iter().map(|field| [field.name.clone(), field.value.clone()]);
            let mut commands = batches(&words!["HSET", key], rows);
            commands.extend(fields.iter().filter_map(|field| {
                let at = field.expires_at?.to_string();
                Some(words!["HPEXPIREAT", key, at, "FIELDS", "1", field.name])
            }));
            commands
        }
        Value::Stream(stream) => of_stream(key, stream, is_last),
    }
}

/// As few commands that begin with `head` as hold all rows.
fn batches<const N: usize>(head: &[Bytes], rows: impl Iterator<Item = [Bytes; N]>) -> Vec<Words> {
    let (mut commands, mut filled) = (Vec::<Words>::new(), 0);
    for row in rows {
        filled += size(&row);
        match commands.last_mut() {
            Some(command) if filled <= COMMAND_BYTES => command.extend(row),
            _ => {
                filled = size(&row);
                commands.push([head, &row].concat());
            }
        }
    }
    commands
}

fn of_stream(key: &str, stream: &Stream, is_last: bool) -> Vec<Words> {
    let mut commands = Vec::new();
    for entry in &stream.entries {
        let mut add = words!["XADD", key, entry.id.to_string()];
        add.extend(entry.fields.iter().cloned().flat_map(<[Bytes; 2]>::from));
        commands.push(add);
    }
    if is_last {
        // XSETID needs the key, which may have got no entry.
        commands.push(words!["XGROUP", "CREATE", key, "import", "0", "MKSTREAM"]);
        commands.push(words!["XGROUP", "DESTROY", key, "import"]);
        let (last, added) = (stream.last_id.to_string(), stream.entries_added.to_string());
        let deleted = stream.max_deleted_id.min(stream.last_id).to_string();
        commands.push(words!["XSETID", key, last, "ENTRIESADDED", added, "MAXDELETEDID", deleted]);
        commands.extend(stream.groups.iter().flat_map(|group| of_group(key, group)));
    }
    commands
}

fn of_group(key: &str, group: &Group) -> Vec<Words> {
    let mut create = words!["XGROUP", "CREATE", key, group.name, group.last_id.to_string()];
    create
        .extend(group.entries_read.iter().flat_map(|read| words!["ENTRIESREAD", read.to_string()]));
    let mut commands = vec![create];
    for consumer in &group.consumers {
        commands.push(words!["XGROUP", "CREATECONSUMER", key, group.name, consumer.name]);
    }
    for pending in &group.pending {
        let (time, count) = (pending.delivered_at.to_string(), pending.deliveries.to_string());
        let mut claim =
            words!["XCLAIM", key, group.name, pending.consumer, "0", pending.id.to_string()];
        claim.extend(words!["TIME", time, "RETRYCOUNT", count, "FORCE", "JUSTID"]);
        commands.push(claim);
    }
    commands
}
