//! Keeps the runs of a task: in memory while the job's budget allows it, else on local disk.
//!
//! Files of a store belong to the run that wrote them and go away with it.

use crate::error::JobError;
use crate::progress::Progress;
use crate::reserve::reserve;
use crate::run::file::{FileSource, open_section};
use crate::run::memory::MemoryRun;
use crate::run::merge::{Combine, Merge, write_merged};
use crate::run::writer::{RunIndex, RunWriter};
use crate::run::{RunSource, record};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use synod_base::disk::BulkFile;

#[doc(hidden)]
pub use crate::deprecated::run_store::*;

/// Memory that finished runs of one job may occupy together.
#[derive(Debug)]
pub struct MemoryBudget {
    limit_bytes: u64,
    used_bytes: AtomicU64,
}

/// Part of a budget, given back when dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<MemoryBudget>,
    bytes: u64,
}

impl MemoryBudget {
    /// A budget of this many bytes; with 0 every run goes to disk.
    pub fn new(limit_bytes: u64) -> Arc<MemoryBudget> {
        Arc::new(MemoryBudget { limit_bytes, used_bytes: AtomicU64::new(0) })
    }

    /// Takes `bytes` if they are free.
    pub fn try_take(self: &Arc<Self>, bytes: u64) -> Option<Reservation> {
        let fits = |used: u64| used.checked_add(bytes).filter(|&sum| sum <= self.limit_bytes);
        self.used_bytes.try_update(Relaxed, Relaxed, fits).ok()?;
        Some(Reservation { budget: Arc::clone(self), bytes })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.used_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

/// A run file that is removed when nobody reads it any more.
#[derive(Debug)]
pub struct DiskRun {
    path: PathBuf,
    index: RunIndex,
}

impl Drop for DiskRun {
    fn drop(&mut self) {
        // If it is gone already the folder around it was removed first, which is as good.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// A finished run, wherever it is.
#[derive(Debug, Clone)]
pub enum Run {
    /// In this process, with the part of the budget that it holds.
    Memory(Arc<MemoryRun>, Arc<Reservation>),
    /// In a local file.
    Disk(Arc<DiskRun>),
}

impl Run {
    /// Reads one partition.
    pub fn source(&self, partition: u32) -> Box<dyn RunSource> {
        match self {
            Run::Memory(run, _) => Box::new(run.source(partition)),
            Run::Disk(run) => Box::new(DiskSource { run: Arc::clone(run), partition, open: None }),
        }
    }

    /// Pairs of one partition.
    pub fn pairs(&self, partition: u32) -> u64 {
        match self {
            Run::Memory(run, _) => run.pairs(partition),
            Run::Disk(run) => run.index.sections[partition as usize].pairs,
        }
    }

    /// Bytes on disk, 0 for a run in memory.
    pub fn disk_bytes(&self) -> u64 {
        match self {
            Run::Memory(..) => 0,
            Run::Disk(run) => run.index.file_bytes,
        }
    }
}

/// One partition of a run file. It is opened at the first read and closed at its end, so sources
/// that wait for their turn in a merge hold neither a file nor a buffer.
struct DiskSource {
    run: Arc<DiskRun>,
    partition: u32,
    open: Option<FileSource>,
}

impl RunSource for DiskSource {
    fn next_block(&mut self, block: &mut Vec<u8>) -> Result<bool, JobError> {
        let source = match &mut self.open {
            Some(source) => source,
            closed => {
                let section = self.run.index.sections[self.partition as usize];
                closed.insert(open_section(&self.run.path, section)?)
            }
        };
        source.next_block(block)
    }
}

/// Where one task puts its runs.
#[derive(Debug)]
pub struct RunStore {
    folder: PathBuf,
    /// The file name prefix, unique per attempt in the folder.
    prefix: String,
    budget: Arc<MemoryBudget>,
    next_file: AtomicU64,
}

impl RunStore {
    /// Puts files into `folder`, which exists or can be created; no other store uses `prefix`.
    pub fn new(
        folder: impl Into<PathBuf>,
        prefix: impl Into<String>,
        budget: Arc<MemoryBudget>,
    ) -> RunStore {
        RunStore {
            folder: folder.into(),
            prefix: prefix.into(),
            budget,
            next_file: AtomicU64::new(0),
        }
    }

    /// Keeps a run in memory if the budget has room and on disk otherwise.
    pub(crate) fn keep<C: Combine>(
        &self,
        combine: &C,
        run: MemoryRun,
        progress: &Progress,
    ) -> Result<Run, JobError> {
        let grant = self.budget.try_take(run.bytes());
        let run = Arc::new(run);
        if let Some(grant) = grant {
            return Ok(Run::Memory(run, Arc::new(grant)));
        }
        let source = |partition| Ok(vec![Box::new(run.source(partition)) as Box<dyn RunSource>]);
        self.write(combine, run.partitions(), progress, source)
    }

    /// Like [`RunStore::keep`], for sorted pairs with different keys that take `bytes` when encoded. It
    /// makes no copy of them outside the budget.
    pub(crate) fn keep_pairs<'p, I: Iterator<Item = (&'p [u8], &'p [u8])>>(
        &self,
        partitions: u32,
        pairs: impl Fn(u32) -> I,
        bytes: usize,
        progress: &Progress,
    ) -> Result<Run, JobError> {
        let index_bytes = partitions as usize * size_of::<(usize, u64)>();
        if let Some(grant) = self.budget.try_take((bytes + index_bytes) as u64) {
            let (mut encoded, mut ends) = (Vec::new(), Vec::with_capacity(partitions as usize));
            reserve(&mut encoded, bytes)?;
            for partition in 0..partitions {
                let mut count = 0;
                for (key, value) in pairs(partition) {
                    record::put(&mut encoded, key, value);
                    count += 1;
                }
                ends.push((encoded.len(), count));
            }
            return Ok(Run::Memory(Arc::new(MemoryRun::in_order(encoded, ends)), Arc::new(grant)));
        }
        let mut run = self.next_disk_run()?;
        run.index = write_partitions(&run.path, partitions, |partition, writer| {
            pairs(partition).try_for_each(|(key, value)| {
                progress.small_step()?;
                writer.push(key, value).map_err(|error| JobError::io("write", &run.path, error))
            })
        })?;
        Ok(Run::Disk(Arc::new(run)))
    }

    /// Merges sources, partition by partition, into a run on disk.
    pub(crate) fn write<C: Combine>(
        &self,
        combine: &C,
        partitions: u32,
        progress: &Progress,
        sources: impl Fn(u32) -> Result<Vec<Box<dyn RunSource>>, JobError>,
    ) -> Result<Run, JobError> {
        let mut run = self.next_disk_run()?;
        run.index = write_run_file(combine, &run.path, partitions, progress, sources)?;
        Ok(Run::Disk(Arc::new(run)))
    }

    /// Creates the guard before the file, so that a failure leaves nothing behind.
    fn next_disk_run(&self) -> Result<DiskRun, JobError> {
        std::fs::create_dir_all(&self.folder)
            .map_err(|error| JobError::io("create", &self.folder, error))?;
        let number = self.next_file.fetch_add(1, Relaxed);
        let path = self.folder.join(format!("{}-{number}.run", self.prefix));
        Ok(DiskRun { path, index: RunIndex::default() })
    }
}

/// Merges sources, partition by partition, into the run file at `path`.
pub(crate) fn write_run_file<C: Combine>(
    combine: &C,
    path: &Path,
    partitions: u32,
    progress: &Progress,
    sources: impl Fn(u32) -> Result<Vec<Box<dyn RunSource>>, JobError>,
) -> Result<RunIndex, JobError> {
    write_partitions(path, partitions, |partition, writer| {
        write_merged(combine, Merge::new(sources(partition)?)?, writer, path, progress)
    })
}

fn write_partitions(
    path: &Path,
    partitions: u32,
    write_partition: impl Fn(u32, &mut RunWriter<BulkFile>) -> Result<(), JobError>,
) -> Result<RunIndex, JobError> {
    let file = BulkFile::create(path).map_err(|error| JobError::io("create", path, error))?;
    let write = |error| JobError::io("write", path, error);
    let mut writer = RunWriter::new(file);
    for partition in 0..partitions {
        writer.begin_partition().map_err(write)?;
        write_partition(partition, &mut writer)?;
    }
    let (_, index) = writer.finish().map_err(write)?;
    Ok(index)
}

/// Merges neighbours among `sources` into runs on disk until at most `fan_in` are left, so that a
/// merge never holds more than `fan_in` blocks.
pub(crate) fn limit_fan_in<C: Combine>(
    combine: &C,
    mut sources: Vec<Box<dyn RunSource>>,
    fan_in: usize,
    store: &RunStore,
    progress: &Progress,
) -> Result<Vec<Box<dyn RunSource>>, JobError> {
    let fan_in = fan_in.max(2);
    while sources.len() > fan_in {
        let mut merged = Vec::with_capacity(sources.len().div_ceil(fan_in));
        let mut rest = sources.into_iter();
        loop {
            let group: Vec<_> = rest.by_ref().take(fan_in).collect();
            if group.is_empty() {
                break;
            }
            let group = std::cell::Cell::new(group);
            let run = store.write(combine, 1, progress, |_| Ok(group.take()))?;
            merged.push(run.source(0));
        }
        sources = merged;
    }
    Ok(sources)
}
