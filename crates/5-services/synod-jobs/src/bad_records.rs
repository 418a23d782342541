//! Finds all the bad records of a split in one attempt (section 4.6 of the MapReduce paper).
//!
//! An attempt scans like this only if the job may skip records and an earlier attempt has failed on one.
//! Records that fail in two attempts are skipped together, so a split is mapped four times (the first
//! attempt may only identify the block) instead of twice more per bad record. A record that passes in
//! another attempt is not a bad record.

use crate::error::{PanickedRecord, panic_message};

/// The most bad records that one attempt collects, because they must fit in the task's record. Later
/// attempts find the rest.
pub const MAX_BAD_RECORDS: usize = 5_000;

/// The records that have failed so far.
#[derive(Debug)]
pub(crate) struct BadRecords {
    limit: usize,
    found: Vec<PanickedRecord>,
}

impl BadRecords {
    /// Collects one more record than the job may skip, which is enough to fail it.
    pub fn up_to(may_leave_out: u64) -> BadRecords {
        let limit = usize::try_from(may_leave_out).unwrap_or(MAX_BAD_RECORDS).saturating_add(1);
        BadRecords { limit: limit.min(MAX_BAD_RECORDS), found: Vec::new() }
    }

    /// Whether the scan can stop.
    pub fn is_full(&self) -> bool {
        self.found.len() >= self.limit
    }

    /// Records a failure at this offset and record number.
    pub fn note(&mut self, (offset, record): (u64, u64), payload: &(dyn std::any::Any + Send)) {
        self.found.push(PanickedRecord { offset, record, message: panic_message(payload) });
    }

    /// The first that has failed, and the others; `None` if none has.
    pub fn end(self) -> Option<(PanickedRecord, Vec<PanickedRecord>)> {
        let mut found = self.found.into_iter();
        found.next().map(|first| (first, found.collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_looks_for_one_more_than_may_be_left_out_and_for_no_more_than_records_hold() {
        for (may, limit) in [(1, 2), (7, 8), (u64::MAX, MAX_BAD_RECORDS)] {
            let mut bad_records = BadRecords::up_to(may);
            let mut noted = 0;
            while !bad_records.is_full() {
                bad_records.note((10 * noted, noted), &"no");
                noted += 1;
            }
            assert_eq!(noted, limit as u64);
            let (first, others) = bad_records.end().unwrap();
            assert_eq!((first.offset, first.message.as_str(), others.len()), (0, "no", limit - 1));
            assert_eq!((others[0].offset, others[0].record), (10, 1));
        }
        assert!(BadRecords::up_to(1).end().is_none());
    }
}
