//! Publications are replicated until every node has fetched them, so that the next leader can deliver them.
//! A subscriber that stays connected could not detect a lost message.

use synod_base::Wire;

use super::Leader;
use crate::error::Result;
use crate::long_poll::LONG_POLL_MS;
use crate::system_trees::PUBLICATIONS;

impl Leader {
    pub(super) fn load_publications(&mut self) -> Result<()> {
        let mut walk = PUBLICATIONS.walk(0..u64::MAX, false);
        while let Some(item) = walk.next(&mut self.db)? {
            self.db.end_command();
            self.db.pubsub.add_to_backlog(Wire::from_bytes(item.value)?);
        }
        Ok(())
    }

    /// At the end of a turn.
    pub(super) fn log_publications(&mut self) -> Result<()> {
        let db = &mut self.db;
        let published = std::mem::take(&mut db.pubsub.unlogged);
        if !published.is_empty() || db.now() > self.prune_due_ms {
            db.end_command();
            let first = db.pubsub.first_needed().to_be_bytes();
            let fetched =
                PUBLICATIONS.rank(db, &first)?.min(2 * published.len() as u64 + PRUNE_BATCH);
            PUBLICATIONS.remove_ranks(db, 0..fetched)?;
            let is_empty = published.is_empty() && PUBLICATIONS.is_empty(db)?;
            self.prune_due_ms = if is_empty { u64::MAX } else { db.now() + LONG_POLL_MS };
        }
        for one in published {
            db.end_command();
            PUBLICATIONS.insert_at(db, u64::MAX, &one.0.to_be_bytes(), &one.to_bytes())?;
        }
        Ok(())
    }
}

const PRUNE_BATCH: u64 = 4096;
