//! Reads batches from the change index. A read waits until there is something new.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::ProposalId;
use synod_resp::partition::Answer;
use synod_resp::sites::{Batch, Change, LinkId, Position, SiteResponse};

use super::{MAX_LINKS, check_history, link_mut};
use crate::db::{Db, KeyRecord};
use crate::error::{Result, ensure};
use crate::leader::{Leader, failure_answer};
use crate::long_poll::LONG_POLL_MS;
use crate::merging::index::{Row, number_of, rows_after};
use crate::merging::{Element, Link, encode_elements};

pub(super) struct WaitingRead {
    pub id: ProposalId,
    link: LinkId,
    after: Position,
    version: Option<u64>,
    since_ms: u64,
}

impl WaitingRead {
    pub fn is_due(&self, db: &Db, site_version: u64, now_ms: u64) -> bool {
        let is_outdated = |link| self.version != Some(version(site_version, link));
        self.after != db.site.position
            || now_ms.abs_diff(self.since_ms) >= LONG_POLL_MS
            || db.site.links.get(&self.link).is_none_or(is_outdated)
    }
}

impl Leader {
    pub(super) fn queue_read(
        &mut self,
        id: ProposalId,
        link: LinkId,
        after: Position,
        version: Option<u64>,
    ) -> Result<()> {
        let (db, reads) = (&mut self.db, &mut self.replication.reads);
        link_mut(db, link)?;
        check_history(db, after)?;
        link_mut(db, link)?.sent = after.number;
        ensure(reads.len() < 4 * MAX_LINKS, "ERR too many sites are waiting for changes")?;
        reads.push_back(WaitingRead { id, link, after, version, since_ms: db.now() });
        Ok(())
    }

    /// Answers the oldest reads that are due. They have their own budget, so that clients cannot starve them.
    pub(super) fn answer_reads(&mut self) -> Result<()> {
        let (db, max_rows) = (&mut self.db, self.replication.max_batch_rows.unwrap_or(BATCH_ROWS));
        let (version, cost_limit) = (db.site.version(), db.cost + TURN_BYTES);
        for read in std::mem::take(&mut self.replication.reads) {
            if db.cost > cost_limit || !read.is_due(db, version, db.now()) {
                self.replication.reads.push_back(read);
                continue;
            }
            let batch = db.without_limits(|db| read_batch(db, &read, max_rows));
            let answer = batch.map(|batch| Answer::Site(Box::new(SiteResponse::Batch(batch))));
            self.answers.push((read.id, answer.or_else(failure_answer)?));
        }
        Ok(())
    }
}

fn read_batch(db: &mut Db, read: &WaitingRead, max_rows: usize) -> Result<Batch> {
    let link = link_mut(db, read.link)?.clone();
    let (mut walk, mut up_to) = (rows_after(db, read.after.number)?, db.site.position);
    let max_provisional_bytes = MAX_PROVISIONAL_BYTES / BATCH_ROWS * max_rows;
    let (mut changes, mut rows) = (Changes { max_provisional_bytes, ..Changes::default() }, 0);
    while let Some(item) = walk.next(db)? {
        if rows == max_rows || changes.bytes >= BATCH_BYTES {
            up_to.number = number_of(&item.key) - 1;
            break;
        }
        let row = Row::decode(&item.value)?;
        (rows, changes.bytes) = (rows + 1, changes.bytes + item.value.len());
        // The receiver derives fallback deadlines when it merges this row, so it follows all new members.
        let follows_members = row.member.is_none() && changes.remove_provisional(&row);
        if row.source != read.link || follows_members {
            db.with_db(row.db, |db| changes.add(db, row))?;
        }
    }
    let (site, is_complete) = (&db.site, up_to == db.site.position);
    let provisional = changes.provisional.into_values();
    Ok(Batch {
        link: read.link,
        after: read.after,
        up_to,
        cursor: link.cursor,
        prefixes: site.config.prefixes.iter().cloned().collect(),
        changes: changes.indexed.into_iter().chain(provisional).collect(),
        is_complete,
        seen: if is_complete && link.has_copy { site.version_vector() } else { Default::default() },
        version: version(site.version(), &link),
        time_ms: db.now(),
    })
}

#[derive(Default)]
struct Changes {
    indexed: Vec<Change>,
    /// For each key whose members have begun and whose own row is still to come. Without it, those members
    /// would expire at an outdated deadline, or never if this site were lost.
    provisional: BTreeMap<(u32, Bytes), Change>,
    /// Shrinks with the simulator's batches, so that its short strings also exceed it.
    max_provisional_bytes: usize,
    bytes: usize,
}

impl Changes {
    fn add(&mut self, db: &mut Db, row: Row) -> Result<()> {
        let change = if let Some(member) = &row.member {
            let record = KeyRecord::load(db, &row.key)?;
            let own = record.member(db, member.clone())?;
            if own.element.is_live() {
                self.add_provisional(db, &row, record)?;
            }
            change_of(&row, member.0.clone(), &[&own.element])
        } else {
            let record = KeyRecord::load_with_value(db, &row.key)?;
            change_of(&row, Bytes::new(), &[&record.value, &record.deadline])
        };
        self.bytes += change.state.len();
        self.indexed.push(change);
        Ok(())
    }

    fn add_provisional(&mut self, db: &mut Db, row: &Row, record: KeyRecord) -> Result<()> {
        let key = (row.db, row.key.clone());
        if self.provisional.contains_key(&key) {
            return Ok(());
        }
        let change = provisional_row(db, row, record, self.max_provisional_bytes)?;
        self.bytes += change.key.len() + change.state.len();
        self.provisional.insert(key, change);
        Ok(())
    }

    /// Returns whether there was one.
    fn remove_provisional(&mut self, row: &Row) -> bool {
        let removed = self.provisional.remove(&(row.db, row.key.clone()));
        self.bytes -= removed.as_ref().map_or(0, |own| own.key.len() + own.state.len());
        removed.is_some()
    }
}

/// Leaves out a large string that hides the members: with one of them, it might not fit into a message.
fn provisional_row(db: &mut Db, row: &Row, record: KeyRecord, max_bytes: usize) -> Result<Change> {
    let deadline = record.deadline.into_provisional_deadline();
    let with = |value: &Element| change_of(row, Bytes::new(), &[value, &deadline]);
    if !record.value.is_live() {
        return Ok(with(&record.value));
    } else if db.peek(&row.key)?.is_none_or(|own| own.length <= max_bytes as u64) {
        let whole = with(&KeyRecord::load_with_value(db, &row.key)?.value);
        if whole.state.len() <= max_bytes {
            return Ok(whole);
        }
    }
    Ok(with(&Element::default()))
}

fn change_of(row: &Row, member: Bytes, elements: &[&Element]) -> Change {
    let mut state = Vec::with_capacity(64);
    encode_elements(elements, &mut state);
    Change { db: row.db, key: row.key.clone(), member, state: state.into() }
}

fn version(site_version: u64, link: &Link) -> u64 {
    site_version.wrapping_add(link.has_copy.into())
}

/// Merging a batch holds up the receiver's clients for some tens of milliseconds at most.
const BATCH_ROWS: usize = 4096;
const BATCH_BYTES: usize = 512 * 1024;
const MAX_PROVISIONAL_BYTES: usize = 256 * 1024;
const TURN_BYTES: usize = 2 * 1024 * 1024;
