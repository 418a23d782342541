//! What a leader does by itself, in small steps: it deletes keys whose time is over, and what has belonged to
//! large keys and to flushed databases. So `DEL` and `FLUSHALL` take no longer for much than for little.

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_resp::limits::DATABASES;

use super::strings::{CHUNK_BYTES, chunk_of};
use super::{Db, Kind, Object, cells_of, decode};
use crate::fail::Result;
use crate::head::{Database, LITTER};
use crate::tree::Tree;

enum Litter {
    Trees(Vec<u64>),
    /// The first so many of a string.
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

wire!(enum Litter { 0 => Trees(roots), 1 => Chunks { id, count }, 2 => Keys { id, from } });

impl Db {
    /// Empties the selected database.
    pub fn flush(&mut self) -> Result<()> {
        let Database { id, keys: 1.., .. } = *self.database() else { return Ok(()) };
        *self.database() = Database { id: self.head.new_ids(1), ..Database::default() };
        self.put_off(&Litter::Keys { id, from: cells_of(id).0.into() })?;
        self.fell(Tree(id))
    }

    /// No key has these contents any longer.
    pub(super) fn discard(&mut self, object: Object) -> Result<()> {
        let Object { id, length, .. } = object;
        match object.kind {
            Kind::String if length <= CHUNK_BYTES => Ok(()),
            Kind::String => self.clear(Litter::Chunks { id, count: length.div_ceil(CHUNK_BYTES) }),
            Kind::List | Kind::Set => self.fell(object.tree()),
            _ => self.fell(object.tree()).and_then(|()| self.fell(object.second_tree())),
        }
    }

    /// The tree is empty at once.
    pub fn fell(&mut self, tree: Tree) -> Result<()> {
        let below = Vec::from_iter(tree.uproot(self)?.into_iter().map(|tree| tree.0));
        if below.is_empty() { Ok(()) } else { self.put_off(&Litter::Trees(below)) }
    }

    /// Does some, and tells from when on there is more.
    pub fn sweep(&mut self) -> Result<u64> {
        let (enough, mut due) = (self.spent + SWEEP_BYTES, u64::MAX);
        for db in 0..DATABASES {
            due = due.min(self.within(db, Db::expire_some)?);
        }
        while let Some(first) = LITTER.at(self, 0)? {
            self.settle();
            LITTER.remove_ranks(self, 0..1)?;
            self.clear(Litter::from_bytes(first.value)?)?;
            if self.spent > enough {
                return Ok(0);
            }
        }
        Ok(due)
    }

    fn expire_some(&mut self) -> Result<u64> {
        let Database { id, keys: 1.., .. } = *self.database() else { return Ok(u64::MAX) };
        let (enough, mut lent) = (self.spent + SWEEP_BYTES, 0);
        while let Some(first) = Tree(id).at(self, lent)? {
            let at = u64::from_be_bytes(*first.key.first_chunk().expect("it begins with its time"));
            let name = first.key.slice(size_of::<u64>()..);
            if at >= self.now() || self.spent > enough {
                return Ok(at);
            }
            self.settle();
            match self.peek(&name)? {
                Some(object) if self.reach(&name).is_ok() => self.expire(&name, object, STEP)?,
                _ => lent += 1,
            }
        }
        Ok(u64::MAX)
    }

    fn clear(&mut self, litter: Litter) -> Result<()> {
        let rest = match litter {
            Litter::Trees(roots) => {
                self.spent += roots.len() * PAGE_COST;
                return roots.into_iter().try_for_each(|root| self.fell(Tree(root)));
            }
            Litter::Chunks { id, count } => {
                let left = count.saturating_sub(CHUNKS_AT_ONCE);
                self.spent += (count - left) as usize * PAGE_COST;
                (left..count).try_for_each(|number| self.delete_cell(&chunk_of(id, number)))?;
                (left > 0).then_some(Litter::Chunks { id, count: left })
            }
            Litter::Keys { id, from } => {
                let (keys, next) = self.list(&from, &cells_of(id).1, STEP as usize)?;
                for key in keys {
                    if let Some((object, _)) = self.cell(&key)?.map(decode).transpose()? {
                        self.delete_cell(&key)?;
                        self.discard(object)?;
                    }
                }
                next.map(|from| Litter::Keys { id, from })
            }
        };
        rest.map_or(Ok(()), |rest| self.put_off(&rest))
    }

    fn put_off(&mut self, litter: &Litter) -> Result<()> {
        LITTER.insert_at(self, 0, &[], &litter.to_bytes())
    }
}

/// One sweep's work, as the store counts it: a few milliseconds.
const SWEEP_BYTES: usize = 256 * 1024;
const PAGE_COST: usize = 512;

/// Keys or fields at a time.
const STEP: u64 = 128;
const CHUNKS_AT_ONCE: u64 = 8;
