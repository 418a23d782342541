//! What a partition has once, and where all else lies among its cells.

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, Encoder, Wire, wire};
use synod_resp::limits::DATABASES;
use synod_storage::engine::EngineError;

use crate::fail::damaged;
use crate::patch::put_number;
use crate::tree::Tree;

/// The first byte of a cell's key.
pub(crate) const HEAD: u8 = 0x10;
pub(crate) const KEY: u8 = 0x11;
pub(crate) const PAGE: u8 = 0x12;
pub(crate) const CHUNK: u8 = 0x13;
pub(crate) const RECEIPT: u8 = 0x14;

/// What is to be thrown away.
pub(crate) const LITTER: Tree = Tree(1);
/// By their hashes.
pub(crate) const SCRIPTS: Tree = Tree(2);
/// Of functions, by their names.
pub(crate) const LIBRARIES: Tree = Tree(3);
/// Keys that other partitions have borrowed.
pub(crate) const LOANS: Tree = Tree(4);
/// Commands over several partitions whose home this is.
pub(crate) const VERDICTS: Tree = Tree(5);
/// Publications that a node may have yet to fetch, by their numbers.
pub(crate) const POSTED: Tree = Tree(6);

/// Every patch ends with it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Head {
    /// So far, with this one.
    pub patches: u64,
    /// The log's time, in milliseconds since 1970.
    pub time: u64,
    /// Keys, trees, pages and databases are numbered from here.
    pub next_id: u64,
    /// Of all cells.
    pub bytes: u64,
    /// Changes when scripts go, or libraries change.
    pub scripts: u64,
    /// `notify-keyspace-events`.
    pub events: u32,
    /// `stream-node-max-entries`: trimming with `~` takes so many at a time.
    pub stream_block: u64,
    /// `maxmemory`: for the bytes of all partitions; 0 is none.
    pub quota: u64,
    /// `min-replicas-to-write`.
    pub least_copies: u64,
    pub databases: Databases,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Databases(pub [Database; DATABASES as usize]);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Database {
    /// Stands before its keys, and is the tree of their deadlines. A flush takes a new one.
    pub id: u64,
    pub keys: u64,
    pub expiring: u64,
}

impl Head {
    pub fn of_cell(cell: Option<&[u8]>) -> Result<Self, EngineError> {
        if let Some(cell) = cell {
            return Head::from_bytes(Bytes::copy_from_slice(cell)).map_err(damaged);
        }
        let first = |number| Database { id: 16 + number as u64, ..Database::default() };
        let databases = Databases(std::array::from_fn(first));
        Ok(Head {
            patches: 0,
            time: 0,
            next_id: 32,
            bytes: 0,
            scripts: 0,
            events: 0,
            stream_block: 100,
            quota: 0,
            least_copies: 0,
            databases,
        })
    }

    /// The first of so many.
    pub fn new_ids(&mut self, count: u64) -> u64 {
        self.next_id += count;
        self.next_id - count
    }
}

/// What the cells of a database's keys begin with, and the first key behind them.
pub(crate) fn cells_of(database: u64) -> (Vec<u8>, Vec<u8>) {
    let mut prefix = vec![KEY];
    put_number(&mut prefix, database);
    let mut end = prefix.clone();
    end[prefix.len() - 1] += 1;
    (prefix, end)
}

wire!(struct Head {
    patches, time, next_id, bytes, scripts, events, stream_block, quota, least_copies, databases,
});
wire!(struct Database { id, keys, expiring });

impl Wire for Databases {
    fn put(&self, out: &mut Encoder) {
        self.0.iter().for_each(|database| database.put(out));
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let mut all = Databases(Default::default());
        for database in &mut all.0 {
            *database = Database::take(input)?;
        }
        Ok(all)
    }
}
