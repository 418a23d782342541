//! Closes and drops acknowledged tombstones, and revisits hidden keys: a large one is deleted in steps, and
//! the removal of a site or a corrected clock changes what happens to them.

use bytes::Bytes;

use crate::commands::{Changed, show};
use crate::db::{Db, KeyRecord};
use crate::error::Result;
use crate::merging::OpenTombstones;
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
    /// The key to continue at: behind the last item that had to stay.
    next: Bytes,
    skipped: u64,
    restarted_at_ms: u64,
    /// A millisecond for each item that a pass over the whole tree had to leave. Until then, passes visit
    /// only later items.
    restart_after_ms: Option<u64>,
    ended_at_ms: u64,
    is_paused: bool,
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

    pub fn run(&mut self, db: &mut Db, open: OpenTombstones) -> Result<()> {
        self.hidden_keys.step(db, HIDDEN_KEYS, |db, key| {
            db.with_db(key[0].into(), |db| revisit_hidden(db, &key.slice(1..)))
        })?;
        let acknowledged = db.site.acknowledged_by_all();
        self.tombstones.step(db, TOMBSTONES, |db, key| {
            if number_of(key) > acknowledged {
                return Ok(Visit::Stop);
            }
            let row = Row::at(db, number_of(key))?;
            db.with_db(row.db, |db| collect_tombstones(db, row, open))
        })
    }
}

impl Scan {
    fn is_due(&self, now_ms: u64) -> bool {
        !self.is_empty && (!self.is_paused || now_ms.abs_diff(self.ended_at_ms) >= PAUSE_MS)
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
        let now_ms = db.now();
        let elapsed_ms = now_ms.abs_diff(self.restarted_at_ms);
        if self.restart_after_ms.is_some_and(|after_ms| elapsed_ms >= after_ms) {
            *self = Scan { restarted_at_ms: now_ms, ..Scan::default() };
        }
        self.is_paused = false;
        let (mut rank, cost_limit) = (tree.rank(db, &self.next)?, db.cost + STEP_BYTES);
        while let Some(item) = tree.at(db, rank)? {
            if db.cost > cost_limit {
                return Ok(());
            }
            db.end_command();
            match visit(db, &item.key)? {
                Visit::Changed => {}
                Visit::Skipped => {
                    (rank, self.skipped) = (rank + 1, self.skipped + 1);
                    self.next = [&item.key[..], &[0]].concat().into();
                }
                Visit::Stop => break,
            }
        }
        self.restart_after_ms.get_or_insert(self.skipped);
        (self.ended_at_ms, self.is_paused) = (now_ms, true);
        Ok(())
    }
}

fn collect_tombstones(db: &mut Db, row: Row, open: OpenTombstones) -> Result<Visit> {
    if db.site.staging.is_unfinished(row.db, &row.key) {
        return Ok(Visit::Stop);
    }
    let mut record = KeyRecord::load(db, &row.key)?;
    let has_changed = match row.member {
        Some(member) => record.collect_member_tombstones(db, member, open)?,
        None => record.collect_tombstones(&db.site, open),
    };
    if has_changed { record.save(db).map(|()| Visit::Changed) } else { Ok(Visit::Skipped) }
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
const PAUSE_MS: u64 = 200;
