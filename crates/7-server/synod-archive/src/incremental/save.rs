//! Takes an incremental backup: reads what the base lacks, cuts it into pieces, and then writes the backup
//! file. That appears only when all its pieces are durable.

use std::collections::BTreeSet;
use std::io;
use std::mem::take;
use std::time::{Duration, Instant};

use bytes::Bytes;
use synod_base::checksum::crc32c;
use synod_base::{Encoder, GroupId, Wire};
use synod_client::system_time_ms;
use synod_request::groups::StateChunk;
use synod_storage::files::{FileCursor, FileTable, file_table_entry};
use synod_tables::{Capture, CapturedPartition};

use super::base::{Base, LARGE_FILE_BYTES, Plan, drop_files};
use super::entry::{Entry, Extent, Piece, StoredFiles};
use super::pieces::{PieceSizes, digest_of};
use super::request::{Source, ViewRead, ViewRequest};
use super::retention::Marker;
use super::writer::PieceWriter;
use crate::envelope::Envelope;
use crate::error::BackupError;
use crate::format::{BlockEncoder, Manifest, Reader, Record};
use crate::location::{Listed, Location, Trigger};
use crate::name;
use crate::order::BackupFile;

impl Location {
    /// Like [`Location::save`]. The size in the result is what was written.
    #[doc(hidden)]
    pub fn save_incremental(
        &self,
        source: Source<'_>,
        is_stale: bool,
        trigger: Trigger,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Listed, BackupError> {
        let (marker, pieces) = (Marker::create(&*self.folder)?, self.pieces()?);
        // Listings can take longer than views last.
        let (earlier, existing) = (self.files()?, pieces.list()?);
        let start = Reader::new(Box::new(source(ViewRequest::Start { is_stale })))?;
        let (manifest, mut done_bytes) = (start.manifest.clone(), 0);
        let mut run = Run {
            source,
            views: one_view_per_node(&manifest.capture),
            renewed_at: Instant::now(),
            base: self.base(&earlier, manifest.cluster, &existing),
            writer: PieceWriter::new(pieces, marker.id.clone()),
            marker,
            entries: Vec::new(),
            on_progress: &mut |bytes| {
                done_bytes += bytes;
                progress(done_bytes, manifest.expected_bytes.max(done_bytes));
            },
        };
        let copied = run.copy_all(start);
        // If this fails, the views expire.
        drop(io::copy(&mut source(ViewRequest::Release(run.views.clone())), &mut io::sink()));
        copied.inspect_err(|_| run.writer.discard())?;
        let (path, bytes) =
            self.add(&manifest, trigger, |name| self.complete(name, &manifest, run, &existing))?;
        Ok(Listed { path, bytes, manifest: Ok(manifest) })
    }

    /// From the cluster's newest incremental backups with this key, back to one that has all partitions.
    fn base(&self, earlier: &[BackupFile], cluster: u64, existing: &PieceSizes) -> Base {
        let mut base = Base::default();
        let mut add = |name: &str| {
            let (envelope, body, _) = self.open_file(name)?;
            let has_same_key = envelope.key_id == Envelope::new(self.key.as_ref()).key_id;
            let Some(sizes) = envelope.pieces.as_ref().filter(|_| has_same_key) else {
                return Ok(false);
            };
            let mut reader = envelope.reader(body, self.key.as_ref())?;
            let entries = std::iter::from_fn(|| reader.decode().transpose());
            base.add(entries.collect::<Result<_, _>>()?, &|Piece { name, .. }| {
                existing.contains_key(name) && existing.get(name) == sizes.get(name)
            });
            Ok::<_, BackupError>(reader.manifest.gaps().is_empty())
        };
        let own = earlier.iter().rev().filter(|file| name::cluster(&file.name) == Some(cluster));
        // What an unreadable backup has is stored again.
        own.take(MAX_BASES).any(|file| add(&file.name).unwrap_or(false));
        base
    }

    /// Writes the backup file, and returns the size of all that the backup has written.
    fn complete(
        &self,
        name: &str,
        manifest: &Manifest,
        Run { entries, writer, marker, .. }: Run<'_>,
        existing: &PieceSizes,
    ) -> Result<u64, BackupError> {
        let sizes = entries.iter().filter_map(Entry::piece).map(|Piece { name, .. }| {
            let size = writer.written.get(name).or(existing.get(name));
            (name.clone(), *size.expect("a piece is new or was listed"))
        });
        let envelope =
            Envelope { pieces: Some(sizes.collect()), ..Envelope::new(self.key.as_ref()) };
        // The directory of the pieces may be new.
        self.folder.sync()?;
        let bytes = self.write_file(name, envelope, &mut |out| {
            let (mut encoder, start) = BlockEncoder::start(manifest)?;
            out.write_all(&start)?;
            entries
                .iter()
                .try_for_each(|entry| out.write_all(&encoder.block(&entry.to_bytes())?))?;
            out.write_all(&encoder.finish()?)?;
            marker.check()
        })?;
        marker.check().inspect_err(|_| drop(self.folder.delete(name)))?;
        Ok(bytes + writer.written.values().sum::<u64>())
    }
}

/// A backup that is being taken.
struct Run<'a> {
    source: Source<'a>,
    views: Capture,
    renewed_at: Instant,
    marker: Marker<'a>,
    base: Base,
    writer: PieceWriter,
    entries: Vec<Entry>,
    /// Gets the bytes that were read or skipped since its last call.
    on_progress: &'a mut dyn FnMut(u64),
}

impl Run<'_> {
    fn copy_all(&mut self, mut start: Reader) -> Result<(), BackupError> {
        self.copy_snapshot(&mut start)?;
        let (partitions, mut tables) = (start.manifest.capture.partitions, Vec::new());
        for partition in &partitions {
            tables.push(self.copy_keys(*partition, ViewRead::Metadata)?);
        }
        for (partition, table) in partitions.into_iter().zip(tables) {
            self.copy_keys(partition, ViewRead::Data)?;
            self.copy_files(partition, &table)?;
        }
        Ok(self.writer.wait_until_running(0)?)
    }

    fn copy_snapshot(&mut self, start: &mut Reader) -> Result<(), BackupError> {
        let mut buffer = Vec::new();
        while let Some(record) = start.next_record()? {
            let Record::Snapshot(bytes) = record else { return Err(unexpected()) };
            self.advance(bytes.len() as u64)?;
            buffer.extend_from_slice(&bytes);
            if buffer.len() >= AVERAGE_KEYS_BYTES {
                let piece = self.store_once(take(&mut buffer).into())?;
                self.entries.push(Entry::Snapshot(piece));
            }
        }
        self.entries.push(Entry::Inline(Record::Snapshot(buffer.into())));
        Ok(())
    }

    /// Returns the file table that is among them.
    fn copy_keys(
        &mut self,
        partition: CapturedPartition,
        what: ViewRead,
    ) -> Result<FileTable, BackupError> {
        let (mut table, mut buffer) = (FileTable::new(), Encoder::new());
        let is_metadata = matches!(what, ViewRead::Metadata);
        let mut response = self.read(partition, what)?;
        while let Some(pairs) = self.next_pairs(&mut response)? {
            for (key, value) in pairs {
                table.extend(file_table_entry(&key, &value).map_err(io::Error::other)?);
                if buffer.bytes(&key).bytes(&value).len() >= PIECE_BYTES || ends_piece(&key, &value)
                {
                    self.add_keys(partition.group, is_metadata, take(&mut buffer).into_bytes())?;
                }
            }
        }
        self.add_keys(partition.group, is_metadata, buffer.into_bytes())?;
        Ok(table)
    }

    fn add_keys(&mut self, group: GroupId, is_metadata: bool, pairs: Bytes) -> io::Result<()> {
        let entry = match pairs.len() {
            0 => return Ok(()),
            1..=MAX_INLINE_BYTES => Entry::Inline(Record::Partition { group, pairs }),
            _ => Entry::Keys { group, is_metadata, piece: self.store_once(pairs)? },
        };
        self.entries.push(entry);
        Ok(())
    }

    fn store_once(&mut self, contents: Bytes) -> io::Result<Piece> {
        let digest = digest_of(&contents);
        match self.base.find(&digest) {
            Some(piece) => Ok(piece),
            None => self.writer.add(contents, digest).inspect(|piece| self.base.insert(piece)),
        }
    }

    fn copy_files(
        &mut self,
        partition: CapturedPartition,
        table: &FileTable,
    ) -> Result<(), BackupError> {
        let group = partition.group;
        let Plan { kept: mut all, grown, mut whole } = self.base.plan(group, table);
        self.advance(all.iter().flat_map(|own| &own.extents).map(|own| own.encoded_bytes).sum())?;
        for from in grown {
            let rest = self.store_files(partition, ViewRead::Rest(from))?;
            match rest.last().and_then(|last| last.extents.last()?.end) == Some(table[&from.number])
            {
                true => all.extend(rest),
                // The stored part is from another history, or the node could not send the rest.
                false => _ = whole.insert(from.number),
            }
        }
        drop_files(&mut all, &|number| whole.contains(&number));
        let (large, small): (Vec<u64>, Vec<u64>) =
            whole.iter().partition(|number| table[*number].length >= LARGE_FILE_BYTES);
        for numbers in large.chunks(1).chain(small.chunks(MAX_FILES_PER_REQUEST)) {
            all.extend(self.store_files(partition, ViewRead::Files(numbers.to_vec()))?);
        }
        let extents = all.iter().flat_map(|stored| &stored.extents);
        let ends = extents.filter(|own| match own.end {
            Some(end) => table.get(&own.number) == Some(&end),
            None => partition.is_damaged(),
        });
        if BTreeSet::from_iter(ends.map(|extent| extent.number)).len() != table.len() {
            return Err(unexpected());
        }
        self.entries.extend(all.into_iter().map(|stored| Entry::Files { group, stored }));
        Ok(())
    }

    fn store_files(
        &mut self,
        partition: CapturedPartition,
        what: ViewRead,
    ) -> Result<Vec<StoredFiles>, BackupError> {
        let (mut all, mut buffer, mut extents) = (Vec::new(), Encoder::new(), Vec::<Extent>::new());
        let mut response = self.read(partition, what)?;
        loop {
            let pairs = self.next_pairs(&mut response)?;
            for (key, bytes) in pairs.iter().flatten() {
                let FileCursor { number, before } =
                    FileCursor::from_key(key).ok_or_else(unexpected)?;
                let earlier = extents.pop_if(|last| last.number == number);
                let start = buffer.len() as u64 - earlier.map_or(0, |own| own.encoded_bytes);
                let encoded_bytes = buffer.bytes(key).bytes(bytes).len() as u64 - start;
                let end = (!bytes.is_empty()).then(|| before.extended(bytes));
                extents.push(Extent { number, encoded_bytes, end });
            }
            if buffer.len() >= PIECE_BYTES || (pairs.is_none() && !extents.is_empty()) {
                let contents = take(&mut buffer).into_bytes();
                let digest = digest_of(&contents);
                let piece = self.writer.add(contents, digest)?;
                all.push(StoredFiles { piece, extents: take(&mut extents) });
            }
            if pairs.is_none() {
                return Ok(all);
            }
        }
    }

    fn read(
        &mut self,
        partition: CapturedPartition,
        what: ViewRead,
    ) -> Result<Reader, BackupError> {
        self.advance(0)?;
        let request = ViewRequest::Read { backup: self.views.id, partition, what };
        Reader::new(Box::new((self.source)(request)))
    }

    fn next_pairs(
        &mut self,
        response: &mut Reader,
    ) -> Result<Option<Vec<(Bytes, Bytes)>>, BackupError> {
        let Some(record) = response.next_record()? else { return Ok(None) };
        let Record::Partition { pairs, .. } = record else { return Err(unexpected()) };
        self.advance(pairs.len() as u64)?;
        StateChunk::decode_pairs(pairs).map(Some).map_err(|_| unexpected())
    }

    /// Only a backup that makes progress keeps its views and its marker.
    fn advance(&mut self, bytes: u64) -> Result<(), BackupError> {
        (self.on_progress)(bytes);
        if self.renewed_at.elapsed() >= RENEW_INTERVAL {
            self.renewed_at = Instant::now();
            (self.source)(ViewRequest::Renew(self.views.clone()));
        }
        self.marker.renew_if_due(system_time_ms())
    }
}

/// It depends only on the pair, so a change to some keys leaves the pieces of the others as they were.
fn ends_piece(key: &[u8], value: &[u8]) -> bool {
    // The checksums of consecutive keys differ in a regular way, which the multiplication hides.
    let hash = u64::from(crc32c(key)).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    hash as usize % AVERAGE_KEYS_BYTES < key.len() + value.len()
}

/// All that a renewal needs.
fn one_view_per_node(capture: &Capture) -> Capture {
    let (mut partitions, mut nodes) = (capture.partitions.clone(), BTreeSet::new());
    partitions.retain(|partition| nodes.insert(partition.node));
    Capture { id: capture.id, partitions, ..Capture::default() }
}

fn unexpected() -> BackupError {
    BackupError::Unavailable("a node did not send what it was asked for".into())
}

/// A piece ends with the pair that brings it to this size. With that, it usually fits into 8 MiB.
const PIECE_BYTES: usize = 8_000_000;
const AVERAGE_KEYS_BYTES: usize = 2 << 20;
const MAX_INLINE_BYTES: usize = 2048;
const MAX_FILES_PER_REQUEST: usize = 4096;
const MAX_BASES: usize = 32;
const RENEW_INTERVAL: Duration = Duration::from_secs(10);
