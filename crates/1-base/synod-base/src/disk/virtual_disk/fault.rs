//! The faults that can be injected into a virtual disk, and their counters.

/// A fault that triggers once, at the next applicable call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    /// The next creation or write fails with `ENOSPC`; of a write, a prefix may have been written.
    NoSpace,
    /// The next read fails with `EIO`.
    ReadError,
    /// The next write fails with `EIO`; nothing was written.
    WriteError,
    /// The next write fails with `EIO` after a part of it was written.
    TornWrite,
    /// The next sync, of a file or of a directory, fails with `EIO`; a file's un-synced writes are lost,
    /// and a later sync succeeds without them.
    SyncError,
    /// The next write reports success and does nothing.
    LostWrite,
    /// The next write lands at another sector of the same file.
    MisdirectedWrite,
}

/// How often each kind of fault has been triggered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FaultCounts {
    pub crashes: u64,
    /// `ENOSPC` errors, whether injected or caused by the capacity limit.
    pub no_space: u64,
    pub sync_errors: u64,
}

impl FaultCounts {
    pub(super) fn count(&mut self, fault: DiskFault) {
        self.no_space += u64::from(matches!(fault, DiskFault::NoSpace));
        self.sync_errors += u64::from(matches!(fault, DiskFault::SyncError));
    }
}
