//! The backup file: a header, and compressed blocks of one [`Record`] each. `docs/formats/backup.md` has the
//! layout.
//!
//! A block's checksum continues that of the block before it, and an empty block ends the file. So a reader
//! detects every block that is changed, missing or out of order, and a file that is cut off.

use std::io::{self, Read, Write};

use bytes::Bytes;
use synod_base::checksum::crc32c_append;
use synod_base::{ConsensusProtocol, GroupId, Wire, wire};
use synod_tables::{Capture, Table};

use crate::error::BackupError;
use crate::incremental::PieceReader;

/// What a backup contains.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Manifest {
    /// The moment that it represents, in milliseconds since 1970.
    pub time_ms: u64,
    pub cluster: u64,
    /// The key-value store has at least this revision.
    pub revision: u64,
    /// It has what single replicas had, which may be behind the cluster.
    pub is_stale: bool,
    /// Of the coordination group.
    pub protocol: ConsensusProtocol,
    /// The approximate size of all records before compression.
    pub expected_bytes: u64,
    pub capture: Capture,
}

/// The contents of a block after the first. All `Snapshot` records come first, then the metadata of all
/// partitions, then their data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Record {
    /// The next part of the key-value store's snapshot, in etcd's format.
    Snapshot(Bytes),
    /// The next keys of a partition's state, as in `StateChunk`.
    Partition { group: GroupId, pairs: Bytes },
}

/// What a reader may do without. It always gets the metadata of all partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    Snapshot,
    Keys(GroupId),
    /// The segment file with this number.
    File(GroupId, u64),
}

wire!(struct Manifest { time_ms, cluster, revision, is_stale, protocol, expected_bytes, capture });
wire!(enum Record { 0 => Snapshot(bytes), 1 => Partition { group, pairs } });

impl Manifest {
    /// Whether it is consistent but lacks partitions, or parts of them. Its file's name says so.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        !self.is_stale && !self.gaps().is_empty()
    }

    /// Describes each table of which partitions are missing or damaged.
    #[must_use]
    pub fn gaps(&self) -> Vec<String> {
        self.gaps_of(|_| true)
    }

    /// Like [`Self::gaps`], for some tables.
    pub fn gaps_of(&self, is_wanted: impl Fn(&Table) -> bool) -> Vec<String> {
        let mut gaps = Vec::new();
        for table in self.capture.catalog.tables.iter().filter(|table| is_wanted(table)) {
            let (mut missing, mut damaged) = (Vec::new(), Vec::new());
            for (index, partition) in table.all_partitions().enumerate() {
                match self.capture.partition(partition.group) {
                    None => missing.push(index.to_string()),
                    Some(view) if view.is_damaged() => damaged.push(index.to_string()),
                    Some(_) => {}
                }
            }
            for (state, indexes) in [("missing", missing), ("damaged", damaged)] {
                if !indexes.is_empty() {
                    let indexes = indexes.join(", ");
                    gaps.push(format!("{state} partitions of table {}: {indexes}", table.name));
                }
            }
        }
        gaps
    }

    /// The indexes of a table's partitions that the backup lacks. Only a stale or partial one lacks any.
    #[must_use]
    pub fn missing(&self, table: &Table) -> Vec<usize> {
        let lacks =
            |index: &usize| self.capture.partition(table.partitions[*index].group).is_none();
        (0..table.partitions.len()).filter(lacks).collect()
    }
}

/// Produces the consecutive parts of a file.
pub struct BlockEncoder {
    compressor: zstd::bulk::Compressor<'static>,
    checksum: u32,
}

impl BlockEncoder {
    /// Returns the encoder, and the start of the file.
    pub fn start(manifest: &Manifest) -> io::Result<(Self, Bytes)> {
        let compressor = zstd::bulk::Compressor::new(COMPRESSION_LEVEL)?;
        let mut encoder = BlockEncoder { compressor, checksum: 0 };
        let block = encoder.block(&manifest.to_bytes())?;
        Ok((encoder, [MAGIC, &VERSION.to_le_bytes()[..], &block].concat().into()))
    }

    /// The block of the next record.
    pub fn record(&mut self, record: &Record) -> io::Result<Bytes> {
        self.block(&record.to_bytes())
    }

    /// The end of the file.
    pub fn finish(mut self) -> io::Result<Bytes> {
        self.block(&[])
    }

    pub(crate) fn block(&mut self, raw: &[u8]) -> io::Result<Bytes> {
        assert!(raw.len() <= MAX_BLOCK_BYTES / 2, "a record is a chunk or the catalog");
        let stored = if raw.is_empty() { Vec::new() } else { self.compressor.compress(raw)? };
        let lengths =
            [stored.len(), raw.len()].map(|length| (length as u32).to_le_bytes()).concat();
        self.checksum = crc32c_append(crc32c_append(self.checksum, &lengths), &stored);
        Ok([&lengths[..], &self.checksum.to_le_bytes(), &stored].concat().into())
    }
}

/// Reads a file from start to end, and returns only what it has verified.
pub struct Reader {
    pub manifest: Manifest,
    blocks: Blocks,
    decompressor: zstd::bulk::Decompressor<'static>,
    /// The header and the first block, as stored.
    start: Vec<u8>,
    /// Of an incremental backup, whose blocks refer to them.
    pub(crate) pieces: Option<PieceReader>,
}

struct Blocks {
    input: Box<dyn Read + Send>,
    offset: u64,
    raw_bytes: u64,
    checksum: u32,
    /// The last block, as stored.
    buffer: Vec<u8>,
}

impl Reader {
    /// Reads the header and the manifest.
    pub fn new(input: Box<dyn Read + Send>) -> Result<Self, BackupError> {
        let mut blocks = Blocks { input, offset: 0, raw_bytes: 0, checksum: 0, buffer: Vec::new() };
        match blocks.fill(MAGIC.len() + 4) {
            Ok(()) if blocks.buffer.starts_with(MAGIC) => {}
            Ok(()) | Err(BackupError::Incomplete(_)) => return Err(BackupError::NotABackup),
            Err(error) => return Err(error),
        }
        let version = blocks.number_at(MAGIC.len());
        if version == ENVELOPE_VERSION {
            let why = "an incremental or encrypted backup must be opened through its location";
            return Err(io::Error::other(why).into());
        } else if version != VERSION {
            return Err(BackupError::NewerFormat(version));
        }
        let (start, manifest) = (blocks.buffer.clone(), Manifest::default());
        let decompressor = zstd::bulk::Decompressor::new()?;
        let mut reader = Reader { manifest, blocks, decompressor, start, pieces: None };
        reader.manifest = reader.decode()?.ok_or_else(|| reader.damaged("there is no manifest"))?;
        reader.start.extend_from_slice(&reader.blocks.buffer);
        Ok(reader)
    }

    /// The next record. `None` means that the whole file is intact; do not call it again then.
    pub fn next_record(&mut self) -> Result<Option<Record>, BackupError> {
        self.next_wanted(&|_| true)
    }

    /// Like [`Reader::next_record`], but an incremental backup skips the pieces that have no wanted part.
    /// Other records may still be returned.
    #[doc(hidden)]
    pub fn next_wanted(
        &mut self,
        is_wanted: &dyn Fn(Part) -> bool,
    ) -> Result<Option<Record>, BackupError> {
        loop {
            let Some(pieces) = &mut self.pieces else { return self.decode() };
            if let Some(record) = pieces.next_record() {
                return Ok(Some(record));
            }
            let (Some(entry), Some(pieces)) = (self.decode()?, &mut self.pieces) else {
                return Ok(None);
            };
            pieces.load(entry, is_wanted)?;
        }
    }

    /// The bytes of the file and of its pieces that have been read.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.blocks.offset + self.pieces.as_ref().map_or(0, |pieces| pieces.passed_bytes)
    }

    /// The error for a record that makes no sense.
    #[must_use]
    pub fn damaged(&self, what: impl ToString) -> BackupError {
        self.blocks.damaged(what)
    }

    /// Copies the whole file without decompressing it. `progress` gets the uncompressed size so far.
    pub(crate) fn copy_to(
        &mut self,
        out: &mut dyn Write,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), BackupError> {
        out.write_all(&self.start)?;
        loop {
            let raw_bytes = self.blocks.next()?;
            out.write_all(&self.blocks.buffer)?;
            progress(self.blocks.raw_bytes);
            if raw_bytes == 0 {
                return Ok(());
            }
        }
    }

    pub(crate) fn decode<T: Wire>(&mut self) -> Result<Option<T>, BackupError> {
        let raw_bytes @ 1.. = self.blocks.next()? else { return Ok(None) };
        let stored = &self.blocks.buffer[BLOCK_HEADER_BYTES..];
        let raw = self.decompressor.decompress(stored, raw_bytes).map_err(|e| self.damaged(e))?;
        T::from_bytes(raw.into()).map(Some).map_err(|error| self.damaged(error))
    }
}

impl Blocks {
    /// Reads and verifies a block. Returns its uncompressed length, which is 0 for the last.
    fn next(&mut self) -> Result<usize, BackupError> {
        self.buffer.clear();
        self.fill(BLOCK_HEADER_BYTES)?;
        let [stored_bytes, raw_bytes] = [0, 4].map(|at| self.number_at(at) as usize);
        if stored_bytes.max(raw_bytes) > MAX_BLOCK_BYTES {
            return Err(self.damaged("a block has an impossible length"));
        }
        self.fill(stored_bytes)?;
        let checksum = crc32c_append(self.checksum, &self.buffer[..8]);
        self.checksum = crc32c_append(checksum, &self.buffer[BLOCK_HEADER_BYTES..]);
        if self.checksum != self.number_at(8) {
            return Err(self.damaged("a block does not match its checksum"));
        }
        if raw_bytes == 0 && self.input.read(&mut [0])? > 0 {
            return Err(self.damaged("data follows the last block"));
        }
        self.raw_bytes += raw_bytes as u64;
        Ok(raw_bytes)
    }

    /// Appends so many bytes to the buffer.
    fn fill(&mut self, count: usize) -> Result<(), BackupError> {
        let read = self.input.by_ref().take(count as u64).read_to_end(&mut self.buffer)?;
        self.offset += read as u64;
        if read == count { Ok(()) } else { Err(BackupError::Incomplete(self.offset)) }
    }

    fn number_at(&self, at: usize) -> u32 {
        u32::from_le_bytes(*self.buffer[at..].first_chunk().expect("it has been read"))
    }

    fn damaged(&self, what: impl ToString) -> BackupError {
        let offset = self.offset - self.buffer.len() as u64;
        BackupError::Damaged { offset, what: what.to_string() }
    }
}

pub(crate) const MAGIC: &[u8] = b"SYNODBAK";
const VERSION: u32 = 1;
pub(crate) const ENVELOPE_VERSION: u32 = 2;

/// The stored length, the uncompressed length and the checksum.
const BLOCK_HEADER_BYTES: usize = 12;
const MAX_BLOCK_BYTES: usize = 128 << 20;

/// The fastest regular level, because a serving node compresses.
pub(crate) const COMPRESSION_LEVEL: i32 = 1;
