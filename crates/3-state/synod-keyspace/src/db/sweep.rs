//! Incremental background deletion of expired keys, and of the contents of large deleted keys and flushed
//! databases. The latency of `DEL` and `FLUSHALL` is therefore independent of size.

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_resp::limits::DATABASES;

use super::strings::CHUNK_BYTES;
use super::{Db, Object, decode, key_range_of};
use crate::error::Result;
use crate::header::{Database, chunk_of};
use crate::kind::Kind;
use crate::system_trees::GARBAGE;
use crate::tree::Tree;

enum Garbage {
    Trees(Vec<u64>),
    /// The first `count` chunks of a string.
    Chunks {
        id: u64,
        count: u64,
    },
    /// Of a database, from this cell on.
    Keys {
        id: u64,
        from: Bytes,
    },
}

wire!(enum Garbage { 0 => Trees(roots), 1 => Chunks { id, count }, 2 => Keys { id, from } });

impl Db {
    /// Empties the selected database.
    pub fn flush(&mut self) -> Result<()> {
        let Database { id, keys: 1.., .. } = *self.database() else { return Ok(()) };
        *self.database() = Database { id: self.header.new_ids(1), ..Database::default() };
        self.defer_deletion(&Garbage::Keys { id, from: key_range_of(id).0.into() })?;
        self.delete_tree(Tree(id))
    }

    /// Frees the contents of an object that no key refers to.
    pub(super) fn discard(&mut self, object: Object) -> Result<()> {
        let Object { id, length, .. } = object;
        match object.kind {
            Kind::String if length <= CHUNK_BYTES => Ok(()),
            Kind::String => {
                self.collect_garbage(Garbage::Chunks { id, count: length.div_ceil(CHUNK_BYTES) })
            }
            Kind::List | Kind::Set => self.delete_tree(object.tree()),
            _ => self
                .delete_tree(object.tree())
                .and_then(|()| self.delete_tree(object.second_tree())),
        }
    }

    /// Empties the tree immediately. The pages below the root are deleted later.
    pub fn delete_tree(&mut self, tree: Tree) -> Result<()> {
        let below = Vec::from_iter(tree.delete_root(self)?.into_iter().map(|tree| tree.0));
        if below.is_empty() { Ok(()) } else { self.defer_deletion(&Garbage::Trees(below)) }
    }

    /// Does a bounded amount of work, and returns when more is due, in Unix milliseconds.
    pub fn sweep(&mut self) -> Result<u64> {
        if self.is_paused() {
            // The patch of `CLIENT UNPAUSE` makes a sweep due, too.
            return Ok(self.settings.writes_paused_until);
        }
        let (cost_limit, mut due) = (self.cost + SWEEP_BYTES, u64::MAX);
        for db in 0..DATABASES {
            due = due.min(self.with_db(db, Db::expire_some)?);
        }
        while self.collect_next_garbage()? {
            if self.cost > cost_limit {
                return Ok(0);
            }
        }
        Ok(due)
    }

    /// Returns whether there was any.
    pub(super) fn collect_next_garbage(&mut self) -> Result<bool> {
        let Some(first) = GARBAGE.at(self, 0)? else { return Ok(false) };
        self.end_command();
        GARBAGE.remove_ranks(self, 0..1)?;
        self.collect_garbage(Garbage::from_bytes(first.value)?).map(|()| true)
    }

    fn expire_some(&mut self) -> Result<u64> {
        if self.move_rules.suspends_expiry {
            return Ok(u64::MAX);
        }
        let Database { id, keys: 1.., .. } = *self.database() else { return Ok(u64::MAX) };
        let (cost_limit, mut lent) = (self.cost + SWEEP_BYTES, 0);
        while let Some(first) = Tree(id).at(self, lent)? {
            let at = u64::from_be_bytes(*first.key.first_chunk().expect("it begins with its time"));
            let name = first.key.slice(size_of::<u64>()..);
            if at >= self.now() || self.cost > cost_limit {
                return Ok(at);
            }
            self.end_command();
            match self.peek(&name)? {
                Some(object) if self.check_key_access(&name).is_ok() => {
                    self.expire(&name, object, STEP)?
                }
                _ => lent += 1,
            }
        }
        Ok(u64::MAX)
    }

    fn collect_garbage(&mut self, garbage: Garbage) -> Result<()> {
        let rest = match garbage {
            Garbage::Trees(roots) => {
                self.cost += roots.len() * PAGE_COST;
                return roots.into_iter().try_for_each(|root| self.delete_tree(Tree(root)));
            }
            Garbage::Chunks { id, count } => {
                let left = count.saturating_sub(CHUNKS_PER_STEP);
                self.cost += (count - left) as usize * PAGE_COST;
                (left..count).try_for_each(|number| self.delete_cell(&chunk_of(id, number)))?;
                (left > 0).then_some(Garbage::Chunks { id, count: left })
            }
            Garbage::Keys { id, from } => {
                let (keys, next) = self.list(&from, &key_range_of(id).1, STEP as usize)?;
                for key in keys {
                    if let Some((object, _)) = self.cell(&key)?.map(decode).transpose()? {
                        self.delete_cell(&key)?;
                        self.discard(object)?;
                    }
                }
                next.map(|from| Garbage::Keys { id, from })
            }
        };
        rest.map_or(Ok(()), |rest| self.defer_deletion(&rest))
    }

    fn defer_deletion(&mut self, garbage: &Garbage) -> Result<()> {
        GARBAGE.insert_at(self, 0, &[], &garbage.to_bytes())
    }
}

/// One sweep's work, as the store counts it: a few milliseconds.
const SWEEP_BYTES: usize = 256 * 1024;
const PAGE_COST: usize = 512;

/// Keys or fields at a time.
const STEP: u64 = 128;
const CHUNKS_PER_STEP: u64 = 8;
