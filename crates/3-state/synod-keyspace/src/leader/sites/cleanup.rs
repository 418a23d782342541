//! Drops acknowledged tombstones, and revisits hidden keys: a large one is deleted in steps, and the removal
//! of a site or a corrected clock changes what happens to them.

use bytes::Bytes;

use crate::commands::{Changed, show};
use crate::db::{Db, KeyRecord};
use crate::error::Result;
use crate::merging::index::{Row, number_of};
use crate::system_trees::{HIDDEN_KEYS, TOMBSTONES};
use crate::tree::Tree;

#[derive(Default)]
pub(super) struct Cleanup {
    tombstones: Scan,
    hidden_keys: Scan,
}

/// Repeated passes over a tree, in bounded steps.
#[derive(Default)]
struct Scan {
    /// The key to continue at.
    next: Bytes,
    /// The items that this pass had to leave. Each delays the next pass by a millisecond.
    skipped: u64,
    ended_at_ms: u64,
    pause_ms: u64,
    is_empty: bool,
}

enum Visit {
    Changed,
    Skipped,
    /// Neither this item nor a later one can be handled yet.
    Stop,
}

impl Cleanup {
    pub fn is_due(&self, now_ms: u64) -> bool {
        self.tombstones.is_due(now_ms) || self.hidden_keys.is_due(now_ms)
    }

    pub fn run(&mut self, db: &mut Db) -> Result<()> {
        self.hidden_keys.step(db, HIDDEN_KEYS, |db, key| {
            db.with_db(key[0].into(), |db| revisit_hidden(db, &key.slice(1..)))
        })?;
        let acknowledged = db.site.acknowledged_by_all();
        self.tombstones.step(db, TOMBSTONES, |db, key| {
            if number_of(key) > acknowledged {
                return Ok(Visit::Stop);
            }
            let row = Row::at(db, number_of(key))?;
            db.with_db(row.db, |db| drop_tombstones(db, row))
        })
    }
}

impl Scan {
    fn is_due(&self, now_ms: u64) -> bool {
        !self.is_empty && now_ms.abs_diff(self.ended_at_ms) >= self.pause_ms
    }

    fn step(
        &mut self,
        db: &mut Db,
        tree: Tree,
        visit: impl Fn(&mut Db, &Bytes) -> Result<Visit>,
    ) -> Result<()> {
        self.is_empty = tree.is_empty(db)?;
        if !self.is_due(db.now()) {
            return Ok(());
        }
        let (mut rank, cost_limit) = (tree.rank(db, &self.next)?, db.cost + STEP_BYTES);
        while let Some(item) = tree.at(db, rank)? {
            if db.cost > cost_limit {
                self.next = item.key;
                return Ok(());
            }
            db.end_command();
            match visit(db, &item.key)? {
                Visit::Changed => {}
                Visit::Skipped => (rank, self.skipped) = (rank + 1, self.skipped + 1),
                Visit::Stop => break,
            }
        }
        let pause_ms = MIN_PAUSE_MS + self.skipped;
        *self = Scan { ended_at_ms: db.now(), pause_ms, ..Scan::default() };
        Ok(())
    }
}

fn drop_tombstones(db: &mut Db, row: Row) -> Result<Visit> {
    if db.site.staging.is_unfinished(row.db, &row.key) {
        return Ok(Visit::Stop);
    }
    let mut record = KeyRecord::load(db, &row.key)?;
    let has_dropped = match row.member {
        Some(member) => record.drop_member_tombstones(db, member)?,
        None => record.drop_tombstones(db),
    };
    if has_dropped { record.save(db).map(|()| Visit::Changed) } else { Ok(Visit::Skipped) }
}

fn revisit_hidden(db: &mut Db, name: &Bytes) -> Result<Visit> {
    let record = KeyRecord::load(db, name)?;
    let stays = record.is_expired(db) && !record.is_deleted_here(db);
    if stays || db.check_key_access(name).is_err() {
        return Ok(Visit::Skipped);
    }
    show(db, record, Changed::NoMember).map(|()| Visit::Changed)
}

/// As the store counts work: a few milliseconds.
const STEP_BYTES: usize = 1024 * 1024;
const MIN_PAUSE_MS: u64 = 200;
