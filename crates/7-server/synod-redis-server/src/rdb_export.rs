//! Writes the keys of a Redis table, as they are at one moment, to an RDB file. The partitions' leaders keep
//! views, and encode them (`synod-keyspace/src/export.rs`).

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_base::disk::MinFreeSpace;
use synod_base::{Backoff, DecodeError, FormatVersion, Wire};
use synod_keyspace::export::{Cursor, Request, Response, Source};
use synod_rdb::{Dialect, FileFrame};
use synod_tables::{Capture, CapturedPartition, Router, Scheme, TableError};
use thiserror::Error;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{Instant, sleep};

use crate::rdb_sources::key_sources;

#[derive(Debug, Error)]
pub(crate) enum ExportError {
    #[error(transparent)]
    Table(#[from] TableError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Thread(#[from] JoinError),
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error("a partition cannot be exported: {0}")]
    Partition(String),
    #[error(
        "large keys from another site are still being merged; try again when `synod sites list` \
         shows no lag and no error"
    )]
    Merging,
}

/// Fills an empty file, and returns its length. It waits for a moment at which no key is partly merged from
/// another site.
pub(crate) async fn export(
    router: &Router,
    table: &str,
    file: Arc<File>,
) -> Result<u64, ExportError> {
    let (deadline, mut backoff) = (Instant::now() + MERGE_TIMEOUT, MERGE_BACKOFF);
    loop {
        match export_now(router, table, file.clone()).await {
            Err(ExportError::Merging) if Instant::now() < deadline => {
                sleep(backoff.next_delay()).await
            }
            result => return result,
        }
    }
}

/// Nothing has been written if it fails with `Merging`.
async fn export_now(router: &Router, table: &str, file: Arc<File>) -> Result<u64, ExportError> {
    let capture = router.capture_table(fastrand::u64(..), table).await?;
    let export = Export {
        router,
        table,
        capture: &capture,
        file,
        length: FileFrame::HEADER_BYTES,
        frame: FileFrame::default(),
        dialect: Dialect::Redis,
        has_expiring_fields: false,
    };
    let renew = async {
        loop {
            sleep(RENEW_INTERVAL).await;
            router.renew(&capture).await;
        }
    };
    let length = tokio::select! { length = export.run() => length, never = renew => never };
    router.release(&capture).await;
    length
}

struct Export<'a> {
    router: &'a Router,
    table: &'a str,
    capture: &'a Capture,
    file: Arc<File>,
    length: u64,
    frame: FileFrame,
    dialect: Dialect,
    has_expiring_fields: bool,
}

impl Export<'_> {
    async fn run(mut self) -> Result<u64, ExportError> {
        let sources = self.sources().await?;
        // One partition decides for all, because the setting may be changing.
        if let Some((first, _)) = sources.first()
            && self.router.has_format(FormatVersion::V5).await
            && matches!(
                self.ask(first, Request::Dialect).await?,
                Response::Dialect { is_valkey: true }
            )
        {
            (self.dialect, self.frame) = (Dialect::Valkey, FileFrame::new(Dialect::Valkey));
        }
        for (partition, source) in sources {
            self.append(&partition, source).await?;
        }
        let (header, end) = std::mem::take(&mut self.frame).finish(self.has_expiring_fields);
        let length = self.length + end.len() as u64;
        self.write_at(0, header.into()).await?;
        self.write_at(self.length, end.into()).await?;
        Ok(length)
    }

    /// Everything that the file must have, each with the partition that has it.
    async fn sources(&self) -> Result<Vec<(CapturedPartition, Source)>, ExportError> {
        let tables = self.capture.catalog.tables.iter();
        let partitions = tables.filter(|table| {
            table.name == self.table && matches!(table.settings.scheme, Scheme::Slots(_))
        });
        let partitions = partitions.flat_map(|table| &table.partitions);
        let partitions = Vec::from_iter(partitions.filter_map(|p| self.capture.partition(p.group)));
        let mut responses = Vec::new();
        for partition in &partitions {
            responses.push((**partition, self.ask(partition, Request::Transactions).await?));
        }
        let mut sources = Vec::from_iter(partitions.first().map(|p| (**p, Source::Libraries)));
        sources.extend(key_sources(responses).ok_or_else(unexpected)?);
        Ok(sources)
    }

    async fn append(
        &mut self,
        partition: &CapturedPartition,
        source: Source,
    ) -> Result<(), ExportError> {
        let mut cursor = Some(Cursor::default());
        while let Some(from) = cursor {
            let request = match self.dialect {
                Dialect::Redis => Request::Part { source: source.clone(), cursor: from },
                Dialect::Valkey => Request::ValkeyPart { source: source.clone(), cursor: from },
            };
            let response = self.ask(partition, request).await?;
            let Response::Part { bytes, has_expiring_fields, next } = response else {
                return Err(unexpected());
            };
            self.frame.add(&bytes);
            self.has_expiring_fields |= has_expiring_fields;
            let offset = self.length;
            (self.length, cursor) = (offset + bytes.len() as u64, next);
            self.write_at(offset, bytes).await?;
        }
        Ok(())
    }

    async fn ask(
        &self,
        partition: &CapturedPartition,
        request: Request,
    ) -> Result<Response, ExportError> {
        let response = self.router.export_captured(self.capture.id, partition, request.to_bytes());
        match Response::from_bytes(response.await?)? {
            Response::Failed(why) => Err(ExportError::Partition(why)),
            Response::Merging => Err(ExportError::Merging),
            response => Ok(response),
        }
    }

    async fn write_at(&self, offset: u64, bytes: Bytes) -> Result<(), ExportError> {
        let file = self.file.clone();
        let write = move || {
            MinFreeSpace::check(&file, bytes.len() as u64)?;
            let disk = rustix::fs::fstatvfs(&*file)?;
            match disk.f_bavail.saturating_mul(disk.f_frsize) < MIN_FREE_BYTES {
                true => Err(io::Error::from(io::ErrorKind::StorageFull)),
                false => file.write_all_at(&bytes, offset),
            }
        };
        Ok(spawn_blocking(write).await??)
    }
}

pub(crate) fn unexpected() -> ExportError {
    ExportError::Partition("unexpected response".into())
}

const RENEW_INTERVAL: Duration = Duration::from_secs(10);

const MERGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Every attempt pauses all partitions briefly.
const MERGE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

/// The file shares its disk with the node, which must not run out of space.
const MIN_FREE_BYTES: u64 = 512 * 1024 * 1024;
