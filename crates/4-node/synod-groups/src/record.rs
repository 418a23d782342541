//! What the host stores in `Space::Data`: a record for each group that it has ever hosted, each
//! replica's state under a key prefix, and marks on the prefixes that are garbage.
//!
//! An incoming snapshot fills a new prefix, and one write of the record switches to it.

use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::{
    DecodeError, Decoder, Encoder, GroupId, HardState, LogIndex, LogStart, Wire, wire,
};
use synod_consensus::Membership;
use synod_request::groups::PartitionKind;
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

/// The key prefix of one replica's state. A node never reuses a number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct StatePrefix(pub u64);

#[derive(Clone, Debug)]
pub(crate) enum Record {
    Replica(ReplicaRecord),
    Tombstone(Tombstone),
}

#[derive(Clone, Debug)]
pub(crate) struct ReplicaRecord {
    /// `None` until the kind of a group of format version 2 has been inferred.
    pub kind: Option<PartitionKind>,
    pub prefix: StatePrefix,
    /// The position at which it was created or received. Only this one may be ahead of the WAL.
    pub installed: LogStart,
    /// A lower bound of its term and vote.
    pub vote: HardState,
    /// The state contains all entries up to here.
    pub applied: LogStart,
    /// As of `applied`. It includes the consensus protocol.
    pub membership: Membership,
}

/// What remains of a removed replica, so that it never returns with less than it has acknowledged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tombstone {
    /// Only a later snapshot is accepted.
    pub index: LogIndex,
    pub vote: HardState,
}

wire!(struct StatePrefix { 0 });
wire!(struct ReplicaRecord { kind, prefix, installed, vote, applied, membership });
wire!(struct Tombstone { index, vote });

const REPLICA_WITHOUT_KIND: u8 = 0;
const TOMBSTONE: u8 = 1;
const REPLICA: u8 = 2;

impl Record {
    pub fn load_all(engine: &dyn Engine) -> Result<Vec<(GroupId, Record)>, EngineError> {
        load(engine, RECORDS, |input| Ok((GroupId::take(input)?, Record::decode(input)?)))
    }

    /// Only for an engine that no node has served from.
    pub fn delete(group: GroupId, batch: &mut WriteBatch) {
        batch.delete(Space::Data, key(RECORDS, u64::from(group.0)));
    }

    fn decode(input: &mut Decoder) -> Result<Self, DecodeError> {
        match input.u8("Record")? {
            REPLICA_WITHOUT_KIND => Ok(Record::Replica(ReplicaRecord {
                kind: None,
                prefix: Wire::take(input)?,
                installed: Wire::take(input)?,
                vote: Wire::take(input)?,
                applied: Wire::take(input)?,
                membership: Wire::take(input)?,
            })),
            TOMBSTONE => Wire::take(input).map(Record::Tombstone),
            REPLICA => Wire::take(input).map(Record::Replica),
            tag => Err(DecodeError::Invalid { what: "Record", value: u64::from(tag) }),
        }
    }
}

impl ReplicaRecord {
    pub fn save(&self, group: GroupId, batch: &mut WriteBatch) {
        save(group, REPLICA, self, batch);
    }
}

impl Tombstone {
    pub fn save(&self, group: GroupId, batch: &mut WriteBatch) {
        save(group, TOMBSTONE, self, batch);
    }
}

impl StatePrefix {
    /// The bytes that all its keys start with.
    pub fn start(self) -> Bytes {
        key(STATES, self.0)
    }

    /// The first key after it.
    pub fn end(self) -> Bytes {
        key(STATES, self.0 + 1)
    }

    pub fn mark_garbage(self, batch: &mut WriteBatch) {
        batch.put(Space::Data, key(GARBAGE, self.0), self.to_bytes());
    }

    pub fn unmark_garbage(self, batch: &mut WriteBatch) {
        batch.delete(Space::Data, key(GARBAGE, self.0));
    }

    pub fn load_garbage(engine: &dyn Engine) -> Result<Vec<StatePrefix>, EngineError> {
        load(engine, GARBAGE, StatePrefix::take)
    }

    /// Deletes some keys starting at `from`, and the mark with the last. Returns where to continue.
    pub fn delete_some(
        self,
        from: &[u8],
        engine: &dyn Engine,
        batch: &mut WriteBatch,
    ) -> Result<Option<Bytes>, EngineError> {
        let (mut next, mut cost) = (None, 0);
        engine.scan_keys(Space::Data, from, Some(&self.end()), &mut |key| {
            let key = Bytes::copy_from_slice(key);
            if cost >= DELETES_PER_TICK {
                next = Some(key);
                return ControlFlow::Break(());
            }
            cost += 1 + key.len() / 1024;
            batch.delete(Space::Data, key);
            ControlFlow::Continue(())
        })?;
        if next.is_none() {
            self.unmark_garbage(batch);
        }
        Ok(next)
    }
}

fn key(section: u8, number: u64) -> Bytes {
    [&[section][..], &number.to_be_bytes()].concat().into()
}

fn save(group: GroupId, tag: u8, record: &impl Wire, batch: &mut WriteBatch) {
    let mut out = Encoder::with_capacity(96);
    group.put(&mut out);
    record.put(out.u8(tag));
    batch.put(Space::Data, key(RECORDS, u64::from(group.0)), out.into_bytes());
}

fn load<T>(
    engine: &dyn Engine,
    section: u8,
    decode: fn(&mut Decoder) -> Result<T, DecodeError>,
) -> Result<Vec<T>, EngineError> {
    let mut all = Vec::new();
    engine.scan(Space::Data, &[section], Some(&[section + 1]), &mut |_, value| {
        let mut input = Decoder::new(Bytes::copy_from_slice(value));
        all.push(decode(&mut input).and_then(|record| input.finish().map(|()| record)));
        ControlFlow::Continue(())
    })?;
    let all: Result<Vec<T>, _> = all.into_iter().collect();
    all.map_err(|error| EngineError::Damaged(format!("cannot decode a Raft group record: {error}")))
}

const RECORDS: u8 = 0;
const STATES: u8 = 1;
const GARBAGE: u8 = 2;

/// A long key counts once for each KiB.
const DELETES_PER_TICK: usize = 1024;
