//! Downloads one piece from another worker into a local file.
//!
//! The file has a temporary name until it is complete. A download that is too slow or no longer needed is
//! aborted.

use std::fs;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use synod_base::disk::BulkFile;
use synod_jobs::cluster::shuffle::FetchError;
use synod_jobs::cluster::{JobId, TaskId};

use crate::fetch::Connections;
use crate::serve::path_ahead_of;

/// A download is aborted if fewer than this many bytes arrive in this time.
const MIN_THROUGHPUT: (u64, Duration) = (64 << 10, Duration::from_secs(10));

/// Neighbouring partitions of a map output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub map: TaskId,
    pub attempt: u32,
    /// `host:port` of the worker that has it.
    pub address: String,
    pub partitions: Range<u32>,
    /// Where the first of them begins in the output.
    pub offset: u64,
    pub bytes: u64,
}

/// A piece that a thread is to fetch.
#[derive(Debug)]
pub(super) struct Order {
    pub job: JobId,
    pub piece: Piece,
    pub path: PathBuf,
    pub arrived: Arc<AtomicU64>,
    pub stopped: Arc<AtomicBool>,
}

impl Order {
    /// The temporary path used during the download.
    pub(super) fn coming(&self) -> PathBuf {
        self.path.with_extension("coming")
    }

    /// Downloads the piece. [`FetchError::Local`] means a local failure, such as a disk error.
    pub(super) fn fetch(&self, connections: &Connections) -> Result<(), FetchError> {
        let Piece { map, attempt, address, partitions, bytes, .. } = &self.piece;
        if self.stopped.load(Relaxed) {
            return Err(FetchError::Unreadable("the prefetch is no longer needed".to_owned()));
        }
        let coming = self.coming();
        let file = BufWriter::new(BulkFile::create(&coming).map_err(FetchError::Local)?);
        let mut arriving = Arriving { file, order: self, since: None };
        let path = path_ahead_of(&self.job, *map, *attempt, partitions.clone());
        match connections.get(&self.job, address, &path, *bytes, &mut arriving) {
            // `Arriving` aborted the download; this is not a disk error.
            Err(FetchError::Local(error)) if error.kind() == io::ErrorKind::TimedOut => {
                Err(FetchError::Unreadable(error.to_string()))
            }
            Ok(()) => {
                let flushed = arriving.file.flush();
                flushed.and_then(|()| fs::rename(coming, &self.path)).map_err(FetchError::Local)
            }
            Err(error) => Err(error),
        }
    }
}

/// Writes a piece to its file. Fails when the piece is no longer needed or arrives too slowly.
struct Arriving<'a> {
    file: BufWriter<BulkFile>,
    order: &'a Order,
    /// The start of the current throughput window, and the bytes received by then.
    since: Option<(Instant, u64)>,
}

impl Write for Arriving<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Order { arrived, stopped, .. } = self.order;
        let (least, time) = MIN_THROUGHPUT;
        let all = arrived.load(Relaxed);
        let since = self.since.get_or_insert_with(|| (Instant::now(), all));
        if all - since.1 >= least {
            *since = (Instant::now(), all);
        }
        if stopped.load(Relaxed) || since.0.elapsed() > time {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the prefetch is too slow or no longer needed",
            ));
        }
        let written = self.file.write(bytes)?;
        arrived.fetch_add(written as u64, Relaxed);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
