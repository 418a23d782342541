//! Reads batches from the change index. A read waits until there is something new.

use synod_base::ProposalId;
use synod_resp::partition::Answer;
use synod_resp::sites::{Batch, Change, LinkId, Position, SiteResponse};

use super::{MAX_LINKS, check_history, link_mut};
use crate::db::{Db, KeyRecord};
use crate::error::{Result, ensure};
use crate::leader::{Leader, failure_answer};
use crate::long_poll::LONG_POLL_MS;
use crate::merging::index::{Row, number_of, rows_after};
use crate::merging::{Link, encode_elements};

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
            batch.iter().for_each(|batch| self.replication.unconfirmed.on_read(batch));
            let answer = batch.map(|batch| Answer::Site(Box::new(SiteResponse::Batch(batch))));
            self.answers.push((read.id, answer.or_else(failure_answer)?));
        }
        Ok(())
    }
}

fn read_batch(db: &mut Db, read: &WaitingRead, max_rows: usize) -> Result<Batch> {
    let link = link_mut(db, read.link)?.clone();
    let (mut walk, mut up_to) = (rows_after(db, read.after.number)?, db.site.position);
    let (mut changes, mut rows, mut bytes) = (Vec::new(), 0, 0);
    while let Some(item) = walk.next(db)? {
        if rows == max_rows || bytes >= BATCH_BYTES {
            up_to.number = number_of(&item.key) - 1;
            break;
        }
        let row = Row::decode(&item.value)?;
        (rows, bytes) = (rows + 1, bytes + item.value.len());
        // This row, or a complete batch, would make the receiver merge a part of the key.
        let is_withheld = row.member.is_none() && db.site.staging.is_unfinished(row.db, &row.key);
        if row.source != read.link && !is_withheld {
            let change = db.with_db(row.db, |db| read_change(db, row))?;
            bytes += change.state.len();
            changes.push(change);
        }
    }
    let site = &db.site;
    let is_complete = up_to == site.position && site.staging.unfinished().is_none();
    Ok(Batch {
        link: read.link,
        after: read.after,
        up_to,
        cursor: link.cursor,
        prefixes: site.config.prefixes.iter().cloned().collect(),
        changes,
        is_complete,
        seen: if is_complete && link.has_copy { site.version_vector() } else { Default::default() },
        version: version(site.version(), &link),
        time_ms: db.now(),
    })
}

fn read_change(db: &mut Db, row: Row) -> Result<Change> {
    let mut state = Vec::with_capacity(64);
    if let Some(member) = &row.member {
        let own = KeyRecord::load(db, &row.key)?.member(db, member.clone())?;
        encode_elements(&[&own.element], &mut state);
    } else {
        let record = KeyRecord::load_with_value(db, &row.key)?;
        encode_elements(&[&record.value, &record.deadline], &mut state);
    }
    let member = row.member.map(|member| member.0).unwrap_or_default();
    Ok(Change { db: row.db, key: row.key, member, state: state.into() })
}

/// Includes the cursor, because the other site may need it to confirm a version vector.
fn version(site_version: u64, link: &Link) -> u64 {
    site_version.wrapping_add(link.has_copy.into()).wrapping_add(link.cursor.number)
}

/// Merging a batch holds up the receiver's clients for some tens of milliseconds at most.
pub(super) const BATCH_ROWS: usize = 4096;
pub(super) const BATCH_BYTES: usize = 512 * 1024;
const TURN_BYTES: usize = 2 * 1024 * 1024;
