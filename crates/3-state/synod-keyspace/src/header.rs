//! The partition header, and the layout of cell keys.

use synod_resp::limits::DATABASES;
use synod_storage::engine::EngineError;

use crate::error::corruption;
use crate::patch::{put_varint, take_varint};

/// The first byte of a cell's key.
pub(crate) const HEADER: u8 = 0x10;
pub(crate) const KEY: u8 = 0x11;
pub(crate) const PAGE: u8 = 0x12;
pub(crate) const CHUNK: u8 = 0x13;
pub(crate) const RECEIPT: u8 = 0x14;
pub(crate) const MERGING_KEY: u8 = 0x15;
pub(crate) const SITE: u8 = 0x16;
pub(crate) const SITE_POSITION: u8 = 0x17;
pub(crate) const MOVE: u8 = 0x18;
pub(crate) const STAGING: u8 = 0x19;

/// Partition-wide counters and settings. Every patch ends by writing it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header {
    /// The number of patches, including the one that writes this header.
    pub patches: u64,
    /// The log's time, in milliseconds since 1970.
    pub time: u64,
    /// Keys, trees, pages and databases are numbered from here.
    pub next_id: u64,
    /// The total size of all cells.
    pub bytes: u64,
    /// A version that changes when scripts are flushed or libraries change.
    pub scripts: u64,
    /// `notify-keyspace-events`.
    pub events: u32,
    /// `stream-node-max-entries`: the granularity of trimming with `~`.
    pub stream_node_entries: u64,
    /// `maxmemory`: for the bytes of all partitions; 0 is none.
    pub quota: u64,
    /// `min-replicas-to-write`.
    pub min_replicas: u64,
    pub databases: Databases,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Databases(pub [Database; DATABASES as usize]);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Database {
    /// The prefix of its keys and the root of its expiry tree. A flush allocates a new ID.
    pub id: u64,
    pub keys: u64,
    pub expiring: u64,
}

impl Header {
    pub fn of_cell(cell: Option<&[u8]>) -> Result<Self, EngineError> {
        if let Some(cell) = cell {
            return Header::decode(cell).ok_or_else(|| corruption("the header is malformed"));
        }
        let first = |number| Database { id: 16 + number as u64, ..Database::default() };
        let databases = Databases(std::array::from_fn(first));
        Ok(Header {
            patches: 0,
            time: 0,
            next_id: 32,
            bytes: 0,
            scripts: 0,
            events: 0,
            stream_node_entries: 100,
            quota: 0,
            min_replicas: 0,
            databases,
        })
    }

    /// Every patch has it, so it uses the faster varints of patches.
    pub fn to_cell(self) -> Vec<u8> {
        let Header {
            patches,
            time,
            next_id,
            bytes,
            scripts,
            events,
            stream_node_entries,
            quota,
            min_replicas,
            ..
        } = self;
        let mut cell = Vec::with_capacity(USUAL_BYTES);
        for number in [
            patches,
            time,
            next_id,
            bytes,
            scripts,
            events.into(),
            stream_node_entries,
            quota,
            min_replicas,
        ] {
            put_varint(&mut cell, number);
        }
        for Database { id, keys, expiring } in self.databases.0 {
            // Every patch has a header, and most of its databases are empty.
            if id | keys | expiring < 0x80 {
                cell.extend_from_slice(&[id as u8, keys as u8, expiring as u8]);
            } else {
                [id, keys, expiring].into_iter().for_each(|number| put_varint(&mut cell, number));
            }
        }
        cell
    }

    fn decode(mut cell: &[u8]) -> Option<Self> {
        let mut next = || take_varint(&mut cell);
        let mut header = Header {
            patches: next()?,
            time: next()?,
            next_id: next()?,
            bytes: next()?,
            scripts: next()?,
            events: next()?.try_into().ok()?,
            stream_node_entries: next()?,
            quota: next()?,
            min_replicas: next()?,
            databases: Databases(Default::default()),
        };
        for database in &mut header.databases.0 {
            *database = match cell.split_first_chunk() {
                Some((&[id, keys, expiring], rest)) if id | keys | expiring < 0x80 => {
                    cell = rest;
                    Database { id: id.into(), keys: keys.into(), expiring: expiring.into() }
                }
                _ => {
                    let mut next = || take_varint(&mut cell);
                    Database { id: next()?, keys: next()?, expiring: next()? }
                }
            };
        }
        cell.is_empty().then_some(header)
    }

    /// Allocates `count` consecutive IDs and returns the first.
    pub fn new_ids(&mut self, count: u64) -> u64 {
        self.next_id += count;
        self.next_id - count
    }
}

/// The prefix of a database's key cells, and the exclusive end of that range.
pub(crate) fn key_range_of(database: u64) -> (Vec<u8>, Vec<u8>) {
    let mut prefix = vec![KEY];
    put_varint(&mut prefix, database);
    let mut end = prefix.clone();
    end[prefix.len() - 1] += 1;
    (prefix, end)
}

/// The key of a chunk of a long value.
pub(crate) fn chunk_of(id: u64, number: u64) -> Vec<u8> {
    [&[CHUNK][..], &id.to_be_bytes(), &(number as u32).to_be_bytes()].concat()
}

/// The ID in the key of a page or a chunk.
pub(crate) fn owner_of(key: &[u8]) -> Option<u64> {
    let [PAGE | CHUNK, rest @ ..] = key else { return None };
    rest.first_chunk().copied().map(u64::from_be_bytes)
}

const USUAL_BYTES: usize = 128;
