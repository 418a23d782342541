//! The shuffle: a reduce collects its partition of every map output, in map task order.
//!
//! Outputs of this worker, and readable outputs of other workers on the same machine, are read in place.
//! Remote outputs may have been prefetched; a prefetch in progress is awaited. The rest are fetched before
//! the merge, into memory or, beyond the attempt's budget, into local files. This keeps connections short
//! and detects unreadable outputs early. The transport is behind [`Fetch`]. Every block's checksum is
//! verified before use, and `fetch_failure.rs` attributes read errors.

use crate::cluster::fetch_failure::{AttemptError, FirstFault, ReadFrom};
use crate::cluster::work_meter::WorkMeter;
use crate::error::JobError;
use crate::ids::JobId;
use crate::progress::Progress;
use crate::reserve::reserve;
use crate::run::RunSource;
use crate::run::file::{SectionFile, SectionSource, is_run_file, open_section_file};
use crate::run::writer::Section;
use std::fs;
use std::io::{self, BufWriter, Cursor, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use synod_base::disk::BulkFile;

pub use crate::cluster::map_output::{MapLocation, map_file_name};

/// Gets a section of a map output from another worker.
pub trait Fetch: Sync {
    /// Writes exactly the section's bytes to `into`. The error is what a person should read.
    fn fetch(
        &self,
        job: &JobId,
        partition: u32,
        from: &MapLocation,
        into: &mut dyn Write,
    ) -> Result<(), FetchError>;

    /// The local file and position of a prefetched section. Waits for a prefetch in progress unless the
    /// attempt is cancelled. `None` means that the section must be fetched.
    fn ahead(
        &self,
        job: &JobId,
        partition: u32,
        from: &MapLocation,
        progress: &Progress,
    ) -> Option<(PathBuf, Section)> {
        let _ = (job, partition, from, progress);
        None
    }

    /// Discards the copy of this output that [`ahead`](Self::ahead) returned, because it is unreadable.
    fn forget(&self, job: &JobId, from: &MapLocation) {
        let _ = (job, from);
    }
}

/// Why a section could not be fetched.
#[derive(Debug)]
pub enum FetchError {
    /// The remote output cannot be read.
    Unreadable(String),
    /// The local copy cannot be written, or this process is out of resources.
    Local(std::io::Error),
}

/// The sources of one reduce.
pub(super) struct ShuffleSources {
    pub sources: Vec<Box<dyn RunSource>>,
    pub fault: FirstFault,
}

/// The shuffle of one reduce attempt.
pub(super) struct Shuffle<'a> {
    pub job: &'a JobId,
    pub partition: u32,
    /// The worker's own folder for the job.
    pub folder: &'a Path,
    /// The name prefix of the attempt's temporary files.
    pub prefix: String,
    pub maps: &'a [MapLocation],
    /// Memory for what is fetched.
    pub buffer_bytes: u64,
    pub progress: &'a Progress,
    pub work: &'a Arc<WorkMeter>,
}

impl Shuffle<'_> {
    /// The partition's part of every map output that has any, in order.
    pub(super) fn collect(&self, fetch: &dyn Fetch) -> Result<ShuffleSources, AttemptError> {
        let mut room = self.buffer_bytes;
        let mut sources: Vec<Box<dyn RunSource>> = Vec::new();
        let fault = FirstFault::default();
        let wanted = || self.maps.iter().filter(|from| from.section.pairs > 0);
        let all: u64 = wanted().map(|from| from.section.bytes).sum();
        self.work.set_total(all.saturating_mul(2));
        for from in wanted() {
            self.progress.check_cancelled()?;
            let bytes = from.section.bytes;
            let mut read_from = ReadFrom::Output;
            let inner: Box<dyn RunSource> = if let Some(path) = self.here(from) {
                self.work.add(bytes);
                Box::new(self.lazy(path, from.section, false))
            } else if let Some((path, section)) =
                fetch.ahead(self.job, self.partition, from, self.progress)
            {
                read_from = ReadFrom::Prefetched;
                self.work.add(bytes);
                Box::new(self.lazy(path, section, false))
            } else if let Some(mut fetched) = memory_for(bytes, room) {
                read_from = ReadFrom::Copy;
                room -= bytes;
                self.fetch_into(fetch, from, Path::new("memory"), &mut fetched)?;
                let reader = Metered { inner: Cursor::new(fetched), work: Arc::clone(self.work) };
                Box::new(SectionSource::new(reader, bytes, from.describe()))
            } else {
                read_from = ReadFrom::Copy;
                Box::new(self.fetch_to_file(fetch, from)?)
            };
            sources.push(Box::new(fault.source(inner, from, read_from)));
        }
        Ok(ShuffleSources { sources, fault })
    }

    /// The file of an output that can be read where it is.
    fn here(&self, from: &MapLocation) -> Option<PathBuf> {
        if from.address.is_none() {
            return Some(self.folder.join(map_file_name(from.map, from.attempt)));
        }
        // If another worker's file looks wrong, fetch it instead: that worker reports the exact error.
        from.file.clone().filter(|path| is_run_file(path, from.index_crc32c).is_ok_and(|is| is))
    }

    fn lazy(&self, path: PathBuf, section: Section, own: bool) -> LazySection {
        LazySection { path, section, open: None, own, work: Arc::clone(self.work) }
    }

    fn fetch_to_file(
        &self,
        fetch: &dyn Fetch,
        from: &MapLocation,
    ) -> Result<LazySection, AttemptError> {
        let path = self.folder.join(format!("{}-from-{}.run", self.prefix, from.map));
        // Create the guard before the file, so that a failure leaves nothing behind.
        let section = Section { offset: 0, ..from.section };
        let source = self.lazy(path.clone(), section, true);
        let file = BulkFile::create(&path).map_err(|error| JobError::io("create", &path, error))?;
        let mut file = BufWriter::with_capacity(1 << 20, file);
        self.fetch_into(fetch, from, &path, &mut file)?;
        file.flush().map_err(|error| JobError::io("write", &path, error))?;
        Ok(source)
    }

    fn fetch_into(
        &self,
        fetch: &dyn Fetch,
        from: &MapLocation,
        path: &Path,
        into: &mut dyn Write,
    ) -> Result<(), AttemptError> {
        let mut writer =
            FetchWriter { into, progress: self.progress, work: self.work, unreported_bytes: 0 };
        let fetched = fetch.fetch(self.job, self.partition, from, &mut writer);
        writer.report_work();
        fetched.map_err(|error| match error {
            FetchError::Local(error) => JobError::io("fetch into", path, error).into(),
            FetchError::Unreadable(message) => {
                AttemptError::Unreadable(from.map, from.report(&message))
            }
        })
    }
}

/// A buffer for a section, if it fits in the budget and can be allocated.
fn memory_for(bytes: u64, room: u64) -> Option<Vec<u8>> {
    let mut buffer = Vec::new();
    let bytes = usize::try_from(bytes).ok().filter(|_| bytes <= room)?;
    reserve(&mut buffer, bytes).is_ok().then_some(buffer)
}

/// Fetched bytes per progress report. A peer that sends less within the task timeout counts as stalled.
const PROGRESS_BYTES: u64 = 64 << 10;

/// Writes fetched bytes to memory or a file and reports progress. Fails once the attempt is cancelled.
struct FetchWriter<'a> {
    into: &'a mut dyn Write,
    progress: &'a Progress,
    work: &'a WorkMeter,
    /// Bytes not yet added to the work meter.
    unreported_bytes: u64,
}

impl FetchWriter<'_> {
    fn report_work(&mut self) {
        self.work.add(std::mem::take(&mut self.unreported_bytes));
    }
}

impl Write for FetchWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.progress.check_cancelled().map_err(JobError::into_io)?;
        let written = self.into.write(bytes)?;
        self.unreported_bytes += written as u64;
        if self.unreported_bytes >= PROGRESS_BYTES {
            self.report_work();
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.into.flush()
    }
}

/// A reader that adds the bytes it reads to the work meter.
struct Metered<R> {
    inner: R,
    work: Arc<WorkMeter>,
}

impl<R: Read> Read for Metered<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(into)?;
        self.work.add(read as u64);
        Ok(read)
    }
}

/// A section of a file that is opened when it is read, so that waiting for its turn in a merge costs
/// nothing.
struct LazySection {
    path: PathBuf,
    section: Section,
    open: Option<SectionSource<Metered<SectionFile>>>,
    /// Whether the file is removed on drop.
    own: bool,
    work: Arc<WorkMeter>,
}

impl LazySection {
    fn opened(&self) -> Result<SectionSource<Metered<SectionFile>>, JobError> {
        if self.own {
            self.check_length()?;
        }
        let file = open_section_file(&self.path, self.section)?;
        let reader = Metered { inner: file, work: Arc::clone(&self.work) };
        let origin = self.path.display().to_string();
        Ok(SectionSource::new(reader, self.section.bytes, origin))
    }

    /// The fetch had the right length, so a shorter file was truncated locally.
    fn check_length(&self) -> Result<(), JobError> {
        let failed = |error| JobError::io("read", &self.path, error);
        let (found, wanted) = (fs::metadata(&self.path).map_err(failed)?.len(), self.section.bytes);
        if found == wanted {
            return Ok(());
        }
        Err(failed(io::Error::other(format!("it has {found} bytes, but {wanted} were written"))))
    }
}

impl RunSource for LazySection {
    fn next_block(&mut self, block: &mut Vec<u8>) -> Result<bool, JobError> {
        let source = match &mut self.open {
            Some(source) => source,
            None => {
                let opened = self.opened()?;
                self.open.insert(opened)
            }
        };
        source.next_block(block)
    }
}

impl Drop for LazySection {
    fn drop(&mut self) {
        if self.own {
            // On failure the file is removed later with the folder.
            let _ = fs::remove_file(&self.path);
        }
    }
}
