//! Messages are in the log until every node has fetched them, so that the next leader can hand out what this
//! one could not. A subscriber whose connection holds would not know that it has missed something.

use synod_base::Wire;

use super::{HOLD_MS, Leader};
use crate::fail::Result;
use crate::head::POSTED;

impl Leader {
    pub(super) fn recall_posted(&mut self) -> Result<()> {
        let mut walk = POSTED.walk(0..u64::MAX, false);
        while let Some(item) = walk.next(&mut self.db)? {
            self.db.settle();
            self.db.post.keep(Wire::from_bytes(item.value)?);
        }
        Ok(())
    }

    /// At the end of a turn.
    pub(super) fn log_posted(&mut self) -> Result<()> {
        let db = &mut self.db;
        let posted = std::mem::take(&mut db.post.unlogged);
        if !posted.is_empty() || db.now() > self.posted_due {
            db.settle();
            let first = db.post.first_needed().to_be_bytes();
            let fetched = POSTED.rank(db, &first)?.min(2 * posted.len() as u64 + PRUNED_AT_ONCE);
            POSTED.remove_ranks(db, 0..fetched)?;
            let is_empty = posted.is_empty() && POSTED.is_empty(db)?;
            self.posted_due = if is_empty { u64::MAX } else { db.now() + HOLD_MS };
        }
        for one in posted {
            db.settle();
            POSTED.insert_at(db, u64::MAX, &one.0.to_be_bytes(), &one.to_bytes())?;
        }
        Ok(())
    }
}

const PRUNED_AT_ONCE: u64 = 4096;
