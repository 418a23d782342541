//! Lower bounds for the ages of files and multipart uploads, which depend on no wall clock.
//!
//! Nodes add to the index's uptime with ticks. A tick applies only to the uptime that its proposer has seen,
//! and adds what a monotonic clock has counted since then. So no interval is counted twice.
//!
//! IDs ascend, and each tick records the last one. The age of an ID starts at the first tick after it was
//! issued. A file that gets its path after that tick is given a second ID to age by: its *arrival*.

use synod_base::wire;
use synod_request::files::ContentId;
use synod_storage::engine::EngineError;

use super::Index;
use super::machine::key;
use crate::records::Section;

/// As of the latest tick. It is zero before format 5, so nothing here writes a record until then.
#[derive(Clone, Copy, Default)]
pub(super) struct Uptime {
    pub total_ms: u64,
    last: ContentId,
}

wire!(struct Uptime { total_ms, last });

impl Index {
    /// Returns whether the tick was current.
    pub(super) fn tick(&mut self, from_ms: u64, to_ms: u64) -> bool {
        if from_ms != self.uptime.total_ms || to_ms <= from_ms {
            return false;
        }
        if self.header.last > self.uptime.last {
            self.records.put(Section::Ticks, key(self.header.last), &to_ms);
        }
        self.uptime = Uptime { total_ms: to_ms, last: self.header.last };
        self.records.put(Section::Uptime, [], &self.uptime);
        true
    }

    /// At least this much time has passed since the ID was issued. Only for queries, because it scans.
    pub(super) fn age_ms(&self, id: ContentId) -> Result<u64, EngineError> {
        let mut age_ms = 0;
        self.records.scan(Section::Ticks, &key(id), None, |start_ms: u64| {
            age_ms = self.uptime.total_ms - start_ms;
            false
        })?;
        Ok(age_ms)
    }

    /// For a file that has just got its path, or a multipart upload that has just got a part.
    pub(super) fn record_arrival(&mut self, id: ContentId) {
        if id <= self.uptime.last {
            let arrival = self.new_id();
            self.records.put(Section::Arrivals, key(id), &arrival);
        }
    }

    pub(super) fn arrival(&self, id: ContentId) -> Result<ContentId, EngineError> {
        Ok(self.records.get(Section::Arrivals, key(id))?.unwrap_or(id))
    }

    pub(super) fn forget_arrival(&mut self, id: ContentId) -> Result<(), EngineError> {
        if id <= self.uptime.last && self.arrival(id)? != id {
            self.records.delete(Section::Arrivals, key(id));
        }
        Ok(())
    }
}
