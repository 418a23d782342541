//! Reads a partition's stored state as parts of an RDB file. Each request is independent and can be repeated.
//!
//! A cross-partition command may have committed in its home partition without having returned its keys. Such
//! a key is left out by its owner, and written from the home's record.
//!
//! A state in which a key is partly merged from another site is not exported. The caller takes a later one,
//! or calls [`finish_merge`] on its own copy.

use std::sync::Arc;

use bytes::Bytes;
use synod_base::{LogIndex, LogStart, Term, wire};
use synod_rdb::{Dialect, FilePart, Layout};
use synod_resp::limits::DATABASES;
use synod_resp::moving::MovePhase;
use synod_resp::partition::{DbKey, RDB_DIALECT, TxnId};
use synod_storage::engine::{Engine, EngineError, WriteBatch};

use crate::cells::Cells;
use crate::commands::RdbKey;
use crate::db::{COPYING, Db, key_range_of};
use crate::error::{CommandError, Halt, Result, ensure};
use crate::hashing::SCAN_HASH_BYTES;
use crate::leader::cross_partition::{committed_change, committed_keys, loans};
use crate::leader::{continue_merge, fatal};
use crate::merging::Site;
use crate::pubsub::PubSub;
use crate::store::Store;
use crate::system_trees::{LIBRARIES, SETTINGS};
use crate::tree::LargeValue;

/// What is asked of one partition.
#[derive(Clone, Debug)]
pub enum Request {
    /// The cross-partition commands in progress. It is the first request to each partition.
    Transactions,
    /// The next part of a source. The cursor starts as the default.
    Part { source: Source, cursor: Cursor },
    /// The same in Valkey's dialect. Since format 5.
    ValkeyPart { source: Source, cursor: Cursor },
    /// The setting `rdb-dialect`. Since format 5.
    Dialect,
}

/// What is written to the file.
#[derive(Clone, Debug)]
pub enum Source {
    /// The libraries of functions, which all partitions have.
    Libraries,
    /// All keys but these.
    KeysExcept(Vec<DbKey>),
    /// A key as this transaction has left it. Ask its home partition.
    Borrowed { id: TxnId, key: DbKey },
}

/// A position in a source.
#[derive(Clone, Debug, Default)]
pub struct Cursor {
    db: u32,
    /// The cell of the next key. Empty at the start of a database.
    cell: Bytes,
    /// The elements of that key that have been written.
    offset: u64,
    /// The bytes from this position on that have been sent. A large element takes several responses.
    sent_bytes: u64,
}

/// The response to a [`Request`].
#[derive(Debug)]
pub enum Response {
    /// The keys that this partition has lent, and the borrowed keys whose changes it has committed.
    Transactions {
        lent: Vec<(TxnId, Vec<DbKey>)>,
        committed: Vec<(TxnId, Vec<DbKey>)>,
    },
    /// `has_expiring_fields`: the file needs the version of Redis 7.4 or Valkey 9.
    Part {
        bytes: Bytes,
        has_expiring_fields: bool,
        next: Option<Cursor>,
    },
    /// A limit was exceeded.
    Failed(String),
    Dialect {
        is_valkey: bool,
    },
    /// In place of `Transactions`: a key is partly merged from another site. Since format 5.
    Merging,
}

wire!(enum Request {
    0 => Transactions, 1 => Part { source, cursor }, 2 => ValkeyPart { source, cursor },
    3 => Dialect,
});
wire!(enum Source { 0 => Libraries, 1 => KeysExcept(keys), 2 => Borrowed { id, key } });
wire!(struct Cursor { db, cell, offset, sent_bytes });
wire!(enum Response {
    0 => Transactions { lent, committed }, 1 => Part { bytes, has_expiring_fields, next },
    2 => Failed(why), 3 => Dialect { is_valkey }, 4 => Merging,
});

/// Answers from a state that has no buffered changes. It does not write to the engine.
pub fn respond(state: Arc<dyn Engine>, request: Request) -> Result<Response, EngineError> {
    let mut export = Export {
        db: open(state)?,
        out: FilePart::default(),
        tail: None,
        trailer: Vec::new(),
        has_expiring_fields: false,
    };
    export.respond(request).or_else(|error| match error {
        CommandError::Reply(why) => Ok(Response::Failed(String::from_utf8_lossy(&why).into())),
        CommandError::Halt(halt) => match *halt {
            Halt::Engine(error) => Err(error),
            Halt::Exceeded(why) => Ok(Response::Failed(why)),
            other => Ok(Response::Failed(format!("{other:?}"))),
        },
    })
}

/// Merges the rest of a key that is partly merged from another site, if there is one. This writes to the
/// engine, which must be a temporary copy of a partition's state.
pub fn finish_merge(state: &Arc<dyn Engine>) -> Result<(), EngineError> {
    let mut db = open(state.clone())?;
    db.site = Site::load(&mut db, 0).map_err(fatal)?;
    // A patch is skipped for a cell that was written at a later index.
    let mut position = LogStart { index: LogIndex(u64::MAX / 2), term: Term(0) };
    let mut cells = Cells::load(state.clone(), position, 0)?;
    while db.site.staging.unfinished().is_some() {
        continue_merge(&mut db).map_err(fatal)?;
        db.written.clear();
        db.published.clear();
        for patch in db.take_patch(usize::MAX) {
            position.index.0 += 1;
            cells.apply(position, &patch)?;
        }
        let mut batch = WriteBatch::default();
        cells.write(true, &mut batch);
        state.write(batch)?;
        db.on_stored(cells.stored_patches());
    }
    Ok(())
}

fn open(state: Arc<dyn Engine>) -> Result<Db, EngineError> {
    Ok(Db::new(Store::open(state, 0)?, 0, PubSub::new(0, 0, 0)))
}

struct Export {
    db: Db,
    out: FilePart,
    /// Follows `out`. Each response reads only the bytes that it sends.
    tail: Option<LargeValue>,
    /// Follows `tail`.
    trailer: Vec<u8>,
    has_expiring_fields: bool,
}

impl Export {
    fn respond(&mut self, request: Request) -> Result<Response> {
        ensure(self.db.move_record()?.phase != MovePhase::Copying, COPYING)?;
        let (source, cursor) = match request {
            Request::Transactions => {
                if Site::load(&mut self.db, 0)?.staging.unfinished().is_some() {
                    return Ok(Response::Merging);
                }
                let (lent, committed) = (loans(&mut self.db)?, committed_keys(&mut self.db)?);
                return Ok(Response::Transactions { lent, committed });
            }
            Request::Dialect => {
                let name = SETTINGS.get(&mut self.db, RDB_DIALECT.as_bytes())?.unwrap_or_default();
                return Ok(Response::Dialect { is_valkey: name == Dialect::Valkey.name() });
            }
            Request::Part { source, cursor } => (source, cursor),
            Request::ValkeyPart { source, cursor } => {
                self.out = FilePart::new(Dialect::Valkey);
                (source, cursor)
            }
        };
        let mut next = None;
        match source {
            Source::Libraries => {
                LIBRARIES.all(&mut self.db)?.iter().for_each(|one| self.out.library(&one.value));
            }
            Source::KeysExcept(keys) => next = self.keys(&cursor, &keys)?,
            Source::Borrowed { id, key } => self.borrowed(id, &key)?,
        }
        let bytes = self.bytes_from(cursor.sent_bytes as usize)?;
        let sent_bytes = cursor.sent_bytes + bytes.len() as u64;
        if sent_bytes < self.length() as u64 {
            next = Some(Cursor { sent_bytes, ..cursor });
        }
        Ok(Response::Part { bytes, has_expiring_fields: self.has_expiring_fields, next })
    }

    fn keys(&mut self, cursor: &Cursor, except: &[DbKey]) -> Result<Option<Cursor>> {
        let has_keys = |db: &u32| self.db.header.databases.0[*db as usize].keys > 0;
        let Some(db) = (cursor.db..DATABASES).find(has_keys) else { return Ok(None) };
        let at = |cell, offset| Ok(Some(Cursor { db, cell, offset, sent_bytes: 0 }));
        self.db.caller.db = db;
        if cursor.cell.is_empty() {
            self.out.select_db(db);
        }
        let (start, end) = key_range_of(self.db.database().id);
        let (cells, rest) =
            self.db.list(start.as_slice().max(&cursor.cell[..]), &end, KEYS_PER_PART)?;
        for cell in cells {
            let name = cell.slice(start.len() + SCAN_HASH_BYTES..);
            if self.length() >= PART_BYTES {
                return at(cell, 0);
            } else if except.contains(&(db, name.clone())) {
                continue;
            }
            let offset = if cell == cursor.cell { cursor.offset } else { 0 };
            if let Some(offset) = self.key(name, offset, PART_BYTES)? {
                return at(cell, offset);
            }
        }
        rest.map_or(Ok(Some(Cursor { db: db + 1, ..Cursor::default() })), |cell| at(cell, 0))
    }

    fn borrowed(&mut self, id: TxnId, key: &DbKey) -> Result<()> {
        let change = committed_change(&mut self.db, id, key)?;
        if let Some(((db, name), contents @ Some(_))) = change {
            self.db.caller.db = db;
            self.db.unpack(&name, contents)?;
            self.out.select_db(db);
            self.key(name, 0, usize::MAX)?;
        }
        Ok(())
    }

    /// Writes a key until the output has `max_bytes`. Returns the offset to continue at.
    fn key(&mut self, name: Bytes, offset: u64, max_bytes: usize) -> Result<Option<u64>> {
        self.db.end_command();
        let Some(object) = self.db.peek(&name)? else { return Ok(None) };
        let mut key = RdbKey::new(&mut self.db, name, object)?;
        self.has_expiring_fields |= matches!(key.layout, Layout::Hash(Some(_)));
        let mut next = key.write(&mut self.db, offset, &mut self.out)?;
        while let Some(offset) =
            next.filter(|_| key.unwritten.is_none() && self.length() < max_bytes)
        {
            next = key.write(&mut self.db, offset, &mut self.out)?;
        }
        (self.tail, self.trailer) = (key.unwritten, key.trailer);
        Ok(next)
    }

    fn length(&self) -> usize {
        self.out.bytes().len() + self.tail.map_or(0, |tail| tail.length) + self.trailer.len()
    }

    /// The bytes of one response.
    fn bytes_from(&mut self, from: usize) -> Result<Bytes> {
        let rest = self.out.bytes().get(from..).unwrap_or_default();
        let mut bytes = rest[..rest.len().min(MAX_RESPONSE_BYTES)].to_vec();
        if let Some(tail) = self.tail {
            let unsent = tail.skip(from.saturating_sub(self.out.bytes().len()).min(tail.length));
            bytes.extend_from_slice(&unsent.read(&mut self.db, MAX_RESPONSE_BYTES - bytes.len())?);
        }
        if from + bytes.len() + self.trailer.len() == self.length() {
            bytes.extend_from_slice(&self.trailer);
        }
        Ok(bytes.into())
    }
}

/// A node's event loop produces a part, so it must be quick.
const PART_BYTES: usize = 128 * 1024;
const KEYS_PER_PART: usize = 256;

/// Fits into a frame between nodes.
const MAX_RESPONSE_BYTES: usize = 2 * 1024 * 1024;
