//! Attributes a read error in a reduce to the map output or to the reader.
//!
//! A map output that is unreadable at its source is lost: the map is re-executed, on another worker if
//! possible, and the reduce does not count as failed. A good output must therefore not be reported for a
//! problem of the reader. Exhausted resources (file descriptors, memory, disk space) and a bad local copy
//! are failures of the attempt: they count, and the next attempt is deferred to another machine.

use crate::cluster::map_output::MapLocation;
use crate::cluster::records::UnreadableRecord;
use crate::error::JobError;
use crate::ids::TaskId;
use crate::run::RunSource;
use std::sync::{Arc, Mutex};

use synod_base::lock;

/// The source that made a merge fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Unreadable {
    /// A map output.
    Output(TaskId, UnreadableRecord),
    /// This worker's prefetched copy of a map output.
    Prefetched(MapLocation),
}

/// Where the bytes of a source come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadFrom {
    /// The output itself.
    Output,
    /// The attempt's fetched copy. Only its length was verified, so corruption may come from the source.
    Copy,
    /// A copy that was prefetched before the attempt started.
    Prefetched,
}

/// What could not be read, if anything.
#[derive(Debug, Clone, Default)]
pub(super) struct FirstFault(Arc<Mutex<Option<Unreadable>>>);

impl FirstFault {
    pub(super) fn take(&self) -> Option<Unreadable> {
        lock(&self.0).take()
    }

    /// Wraps a source so that its read errors are attributed.
    pub(super) fn source(
        &self,
        inner: Box<dyn RunSource>,
        from: &MapLocation,
        read_from: ReadFrom,
    ) -> TracedSource {
        TracedSource { inner, from: from.clone(), read_from, fault: self.clone() }
    }

    fn put(&self, unreadable: Unreadable) {
        // Keep the first error, which may have caused the others.
        lock(&self.0).get_or_insert(unreadable);
    }
}

/// A source that records the origin of its read errors.
pub(super) struct TracedSource {
    inner: Box<dyn RunSource>,
    from: MapLocation,
    read_from: ReadFrom,
    fault: FirstFault,
}

impl TracedSource {
    /// `None` if the reader itself is at fault.
    fn unreadable(&self, error: &JobError) -> Option<Unreadable> {
        match (error, self.read_from) {
            (error, _) if error.is_resource_exhausted() => None,
            (JobError::Io { .. }, ReadFrom::Copy) => None,
            (_, ReadFrom::Prefetched) => Some(Unreadable::Prefetched(self.from.clone())),
            (_, ReadFrom::Output | ReadFrom::Copy) => {
                Some(Unreadable::Output(self.from.map, self.from.report(&error.to_string())))
            }
        }
    }

    fn fault(&self, error: &JobError) {
        if let Some(unreadable) = self.unreadable(error) {
            self.fault.put(unreadable);
        }
    }
}

impl RunSource for TracedSource {
    fn next_block(&mut self, block: &mut Vec<u8>) -> Result<bool, JobError> {
        self.inner.next_block(block).inspect_err(|error| self.fault(error))
    }

    fn is_useless(&mut self, error: &JobError) {
        self.fault(error);
    }
}

/// Why an attempt has no result.
#[derive(Debug)]
pub enum AttemptError {
    /// It failed itself.
    Failed(JobError),
    /// A map output could not be read.
    Unreadable(TaskId, UnreadableRecord),
    /// A prefetched copy could not be read. The map output may be intact, so the next attempt on this
    /// worker fetches it again.
    AheadUnreadable(TaskId),
}

impl From<JobError> for AttemptError {
    fn from(error: JobError) -> AttemptError {
        AttemptError::Failed(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::writer::Section;
    use rustix::io::Errno;
    use std::io;
    use std::path::Path;

    /// Fails with the error that this makes.
    struct Failing<F>(F);

    impl<F: Fn() -> JobError + Send> RunSource for Failing<F> {
        fn next_block(&mut self, _: &mut Vec<u8>) -> Result<bool, JobError> {
            Err((self.0)())
        }
    }

    /// What is at fault when this comes of a source of that kind.
    fn reported(
        read_from: ReadFrom,
        error: impl Fn() -> JobError + Send + 'static,
    ) -> &'static str {
        let from = MapLocation {
            map: TaskId::map(3),
            attempt: 1,
            worker: "w2".parse().unwrap(),
            address: Some("elsewhere".to_owned()),
            file: None,
            section: Section { offset: 0, bytes: 9, pairs: 1 },
            index_crc32c: 0,
        };
        let fault = FirstFault::default();
        let mut source = fault.source(Box::new(Failing(error)), &from, read_from);
        source.next_block(&mut Vec::new()).unwrap_err();
        match fault.take() {
            Some(Unreadable::Output(map, report)) => {
                assert_eq!((map, &report.worker), (from.map, &from.worker));
                "output"
            }
            Some(Unreadable::Prefetched(found)) => {
                assert_eq!(found, from);
                "ahead"
            }
            None => "reader",
        }
    }

    #[test]
    fn what_the_reader_lacks_is_nobody_elses_fault_and_neither_is_the_disk_under_its_own_copy() {
        use ReadFrom::{Copy, Output, Prefetched};
        let io =
            |errno: Errno| move || JobError::io("open", Path::new("f"), io::Error::from(errno));
        for read_from in [Output, Copy, Prefetched] {
            for lack in [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::NOSPC] {
                assert_eq!(reported(read_from, io(lack)), "reader", "{read_from:?}: {lack}");
            }
        }
        let damaged = || JobError::DamagedRun { origin: "f".to_owned(), what: "checksum" };
        for errno in [Errno::IO, Errno::NOENT, Errno::ACCESS] {
            let of_each =
                [Output, Copy, Prefetched].map(|read_from| reported(read_from, io(errno)));
            assert_eq!(of_each, ["output", "reader", "ahead"], "{errno}");
        }
        let of_each = [Output, Copy, Prefetched].map(|read_from| reported(read_from, damaged));
        assert_eq!(of_each, ["output", "output", "ahead"]);
    }
}
