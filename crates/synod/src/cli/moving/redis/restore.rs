//! [`Restorer`]: turns the pieces of a value into commands that replace its key.
//!
//! A large value is built in place, because no client uses a copy that is incomplete.

use bytes::Bytes;
use synod_rdb::{Dialect, Piece, Stream, Value, dump_for};

use super::record_file::RecordFile;
use crate::cli::Outcome;
use crate::cli::import::large_values::{COMMAND_BYTES, commands};

#[derive(Default)]
pub struct Restorer {
    /// The `XADD`s of a large stream. Only `RESTORE` can create the pending IDs of deleted entries, so the
    /// groups must be written first, although they are read last.
    entries: Option<RecordFile>,
}

impl Restorer {
    pub fn take(
        &mut self,
        piece: &Piece,
        dialect: Dialect,
        send: &mut dyn FnMut(&[Bytes]) -> Outcome,
    ) -> Outcome {
        let Piece { key, value, is_first, is_last } = piece;
        let command = |name: &'static str, rest: &[Bytes]| {
            [&[Bytes::from(name), key.name.clone()][..], rest].concat()
        };
        let restore = |at: Bytes, payload: Vec<u8>| {
            command("RESTORE", &[at, payload.into(), "REPLACE".into(), "ABSTTL".into()])
        };
        let expires_at = key.expires_at.map(|at| Bytes::from(at.max(1).to_string()));
        if *is_first && *is_last && value.length() <= COMMAND_BYTES {
            if let Value::String(bytes) = value {
                let mut set = command("SET", std::slice::from_ref(bytes));
                set.extend(expires_at.into_iter().flat_map(|at| [Bytes::from("PXAT"), at]));
                return send(&set);
            }
            let payload = dump_for(value, dialect);
            if payload.len() <= MAX_PAYLOAD_BYTES && !value.is_empty_collection() {
                return send(&restore(expires_at.unwrap_or_else(|| "0".into()), payload));
            }
        }
        if *is_first {
            send(&command("UNLINK", &[]))?;
            self.entries = matches!(value, Value::Stream(_)).then(RecordFile::new).transpose()?;
        }
        for mut words in commands("", value, false) {
            words[1] = key.name.clone();
            if let Some(entries) = &mut self.entries {
                entries.push(&words)?;
            } else {
                let (head, rest) = words.split_at(2);
                rest.chunks(MAX_ARGUMENTS).try_for_each(|part| send(&[head, part].concat()))?;
            }
        }
        if !*is_last {
            return Ok(());
        }
        if let (Value::Stream(stream), Some(entries)) = (value, self.entries.take()) {
            let (groups, entries_added) = (stream.groups.clone(), stream.entries_added);
            let empty = Value::Stream(Stream { groups, entries_added, ..Stream::default() });
            send(&restore("0".into(), dump_for(&empty, dialect)))?;
            entries.read(send)?;
            let (last, deleted) = (stream.last_id, stream.max_deleted_id.min(stream.last_id));
            let counters = format!("{last} ENTRIESADDED {entries_added} MAXDELETEDID {deleted}");
            let counters = counters.split(' ').map(|word| Bytes::from(word.to_owned()));
            send(&command("XSETID", &Vec::from_iter(counters)))?;
        }
        expires_at.map_or(Ok(()), |at| send(&command("PEXPIREAT", &[at])))
    }
}

const MAX_PAYLOAD_BYTES: usize = 4 * 1024 * 1024;

/// Lua passes at most 8,000 arguments. The number is even, so that no pair is split.
const MAX_ARGUMENTS: usize = 4000;
