//! What a host keeps in `Space::Data`: a record for each group that it has had to do with, a shelf for each
//! machine's state, and marks on shelves that are to be emptied.
//!
//! A state that arrives fills a new shelf, and one write of the record puts it in the place of the old one.

use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::{GroupId, HardState, LogIndex, LogStart, Wire, wire};
use synod_consensus::Membership;
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

/// Where one state lies. No number is used twice on a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Shelf(pub u64);

#[derive(Clone, Debug)]
pub(super) enum Record {
    Live(Live),
    Gone(Tombstone),
}

/// A replica, as far as it has applied.
#[derive(Clone, Debug)]
pub(super) struct Live {
    pub shelf: Shelf,
    /// Where it began, founded or sent: only this position may lie past the log.
    pub installed: LogStart,
    /// Its term and vote are at least these.
    pub vote: HardState,
    pub applied: LogStart,
    pub membership: Membership,
}

/// What stays of a replica, so that it never comes back with less than it has promised.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tombstone {
    /// Only a later state is taken.
    pub index: LogIndex,
    pub vote: HardState,
}

wire!(struct Shelf { 0 });
wire!(enum Record { 0 => Live(live), 1 => Gone(tombstone) });
wire!(struct Live { shelf, installed, vote, applied, membership });
wire!(struct Tombstone { index, vote });

impl Record {
    pub fn save(self, group: GroupId, batch: &mut WriteBatch) {
        batch.put(Space::Data, key(RECORDS, u64::from(group.0)), (group, self).to_bytes());
    }

    pub fn load_all(engine: &dyn Engine) -> Result<Vec<(GroupId, Record)>, EngineError> {
        load(engine, RECORDS)
    }
}

impl Shelf {
    /// What all its keys begin with.
    pub fn prefix(self) -> Bytes {
        key(SHELVES, self.0)
    }

    /// The first key behind it.
    pub fn end(self) -> Bytes {
        key(SHELVES, self.0 + 1)
    }

    pub fn mark(self, batch: &mut WriteBatch) {
        batch.put(Space::Data, key(MARKS, self.0), self.to_bytes());
    }

    pub fn unmark(self, batch: &mut WriteBatch) {
        batch.delete(Space::Data, key(MARKS, self.0));
    }

    pub fn load_marked(engine: &dyn Engine) -> Result<Vec<Shelf>, EngineError> {
        load(engine, MARKS)
    }

    /// Deletes some keys from `from` on, and at last the mark. Where to go on.
    pub fn sweep(
        self,
        from: &[u8],
        engine: &dyn Engine,
        batch: &mut WriteBatch,
    ) -> Result<Option<Bytes>, EngineError> {
        let (mut next, mut cost) = (None, 0);
        engine.scan(Space::Data, from, Some(&self.end()), &mut |key, value| {
            let key = Bytes::copy_from_slice(key);
            if cost >= SWEPT_KEYS {
                next = Some(key);
                return ControlFlow::Break(());
            }
            cost += 1 + value.len() / 1024;
            batch.delete(Space::Data, key);
            ControlFlow::Continue(())
        })?;
        if next.is_none() {
            self.unmark(batch);
        }
        Ok(next)
    }
}

fn key(kind: u8, number: u64) -> Bytes {
    [&[kind][..], &number.to_be_bytes()].concat().into()
}

fn load<T: Wire>(engine: &dyn Engine, kind: u8) -> Result<Vec<T>, EngineError> {
    let mut all = Vec::new();
    engine.scan(Space::Data, &[kind], Some(&[kind + 1]), &mut |_, value| {
        all.push(T::from_bytes(Bytes::copy_from_slice(value)));
        ControlFlow::Continue(())
    })?;
    let all: Result<Vec<T>, _> = all.into_iter().collect();
    all.map_err(|error| EngineError::Damaged(format!("cannot decode a Raft group record: {error}")))
}

const RECORDS: u8 = 0;
const SHELVES: u8 = 1;
const MARKS: u8 = 2;

/// Keys deleted per tick; a large value counts for one in each KiB.
const SWEPT_KEYS: usize = 1024;
