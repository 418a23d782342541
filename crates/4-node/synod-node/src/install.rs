//! Installs a received snapshot (`snapshot.rs`), retrying while the disk is full.
//!
//! A replica whose disk fills up halfway has neither its old nor its new state, and takes no part in the
//! group until a retry succeeds. Copied data is kept, so retries need no extra space. After a crash, the
//! next start finishes the installation, and needs the same space.

use std::time::Duration;

use bytes::Bytes;
use synod_base::{Instant, LogStart, NodeId};
use synod_storage::engine::EngineError;

use crate::effects::StopReason;
use crate::node::{FrameError, Node};
use crate::snapshot::Installation;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// An installation that has not finished.
#[derive(Debug)]
pub(crate) struct PendingInstall {
    installation: Installation,
    from: NodeId,
    /// Passed to consensus once the snapshot is installed.
    message: Bytes,
    retry_at: Instant,
}

impl Node {
    /// Reports the free disk space above the reserve. A snapshot that does not fit is refused. Before the
    /// first call, none is.
    pub fn on_free_space(&mut self, bytes: u64) {
        self.io.free_bytes = Some(bytes);
    }

    /// Whether this replica has neither its old nor its new state.
    pub(crate) fn is_installing(&self) -> bool {
        self.consensus.pending_install.is_some()
    }

    pub(crate) fn next_install_retry(&self) -> Option<Instant> {
        self.consensus.pending_install.as_ref().map(|pending| pending.retry_at)
    }

    /// Replaces the state with the staged snapshot.
    pub(crate) fn install_snapshot(
        &mut self,
        from: NodeId,
        position: LogStart,
        message: Bytes,
    ) -> Result<(), FrameError> {
        let installation = Installation::new(position);
        self.try_install(PendingInstall { installation, from, message, retry_at: self.io.now })
    }

    pub(crate) fn retry_install(&mut self, now: Instant) {
        let Some(pending) =
            self.consensus.pending_install.take_if(|pending| pending.retry_at <= now)
        else {
            return;
        };
        if let Err(error) = self.try_install(pending) {
            // The state is now at a position from which the log cannot continue.
            self.stop(StopReason::Storage(error.to_string()));
        }
    }

    fn try_install(&mut self, mut pending: PendingInstall) -> Result<(), FrameError> {
        match pending.installation.resume(&*self.state.engine) {
            Ok(()) => {}
            Err(EngineError::NoSpace(_)) => {
                pending.retry_at = self.io.now + RETRY_INTERVAL;
                self.consensus.pending_install = Some(pending);
                return Ok(());
            }
            Err(error) => {
                self.stop_on(error);
                return Ok(());
            }
        }
        self.reopen();
        if self.io.stopped.is_none() {
            self.step(pending.from, pending.message)?;
        }
        Ok(())
    }
}
