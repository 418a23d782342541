//! Compresses the records of a backup, and passes the file's consecutive parts to a sink.

use std::io::{self, Write};

use bytes::Bytes;
use synod_archive::{BlockEncoder, Manifest, Record};
use synod_backup::{Export, ExportError};
use synod_state::kv::FrozenKv;
use synod_storage::engine::EngineRead;

use super::sending::{SendingError, origin_of};

type Sink<'a> = &'a mut dyn FnMut(Bytes) -> io::Result<()>;

/// As a `Write`, it takes the snapshot of the key-value store.
pub(super) struct ArchiveWriter<'a> {
    encoder: BlockEncoder,
    sink: Sink<'a>,
    snapshot: Vec<u8>,
}

impl<'a> ArchiveWriter<'a> {
    pub fn start(manifest: &Manifest, sink: Sink<'a>) -> io::Result<Self> {
        let (encoder, start) = BlockEncoder::start(manifest)?;
        sink(start)?;
        Ok(ArchiveWriter { encoder, sink, snapshot: Vec::new() })
    }

    pub fn key_value_store(&mut self, view: &dyn EngineRead) -> Result<(), SendingError> {
        let origin = origin_of(view)?;
        let export = Export::measure(FrozenKv::open(view)?, &origin, io::sink())?;
        let hash = export.write(&mut *self)?;
        Ok(self.write_all(&hash).and_then(|()| self.flush()).map_err(ExportError::Io)?)
    }

    pub fn record(&mut self, record: &Record) -> io::Result<()> {
        (self.sink)(self.encoder.record(record)?)
    }

    pub fn finish(self) -> io::Result<()> {
        (self.sink)(self.encoder.finish()?)
    }
}

impl Write for ArchiveWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(SNAPSHOT_RECORD_BYTES - self.snapshot.len());
        self.snapshot.extend_from_slice(&bytes[..taken]);
        if self.snapshot.len() == SNAPSHOT_RECORD_BYTES {
            self.flush()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        match std::mem::take(&mut self.snapshot) {
            bytes if bytes.is_empty() => Ok(()),
            bytes => self.record(&Record::Snapshot(bytes.into())),
        }
    }
}

const SNAPSHOT_RECORD_BYTES: usize = 256 * 1024;
