//! Serves the requests that link sites and exchange their changes.
//!
//! A batch is an answer like any other, so it leaves only after the changes in it are committed.

mod cleanup;
mod first_exchange;
mod key_merge;
pub(super) mod loans;
mod prefixes;
mod receive;
mod send;
mod vectors;

use std::collections::{BTreeMap, VecDeque};

use synod_base::{FormatVersion, ProposalId};
use synod_resp::partition::{Answer, DbKey};
use synod_resp::sites::{
    LinkId, LinkStatus, NOT_A_SITE, PartitionStatus, Position, Progress, SiteId, SiteRequest,
    SiteResponse,
};
use synod_storage::engine::EngineError;

use super::{Leader, fatal};
use crate::db::Db;
use crate::error::{Result, ensure};
use crate::merging::index::count_after;
use crate::merging::{Budget, Link, OpenTombstones};
use crate::system_trees::{CHANGES, TOMBSTONES};
use cleanup::Cleanup;
use prefixes::PrefixCheck;
use send::{BATCH_BYTES, BATCH_ROWS, WaitingRead};
use vectors::UnconfirmedVectors;

/// The part of replication that ends with the leader's term.
#[derive(Default)]
pub(super) struct Replication {
    reads: VecDeque<WaitingRead>,
    /// For a link without an acknowledgement, the end of the first batch that had a version vector.
    first_vectors: BTreeMap<LinkId, u64>,
    unconfirmed: UnconfirmedVectors,
    max_batch_rows: Option<usize>,
    max_merge_rows: Option<usize>,
    pub prefix_check: Option<PrefixCheck>,
    cleanup: Cleanup,
}

impl Replication {
    pub fn held(&self) -> impl Iterator<Item = ProposalId> {
        self.reads.iter().map(|read| read.id)
    }

    pub fn is_due(&self, db: &Db, now_ms: u64) -> bool {
        if !db.site.is_named() {
            return false;
        }
        let version = db.site.version();
        self.cleanup.is_due(now_ms)
            || db.site.staging.unfinished().is_some()
            || self.reads.iter().any(|read| read.is_due(db, version, now_ms))
    }

    /// A step takes about as long as a batch.
    fn merge_budget(&self) -> Budget {
        Budget { rows: self.max_merge_rows.unwrap_or(BATCH_ROWS), bytes: BATCH_BYTES }
    }
}

impl Leader {
    /// Lowers the number of rows per batch, so that a simulation gets incomplete batches with little data.
    pub fn limit_batch_rows(&mut self, rows: usize) {
        self.replication.max_batch_rows = Some(rows.max(1));
    }

    /// Whether a link has brought changes to this key that are not merged yet. A simulation cannot predict
    /// that, because it depends on which tombstones were dropped.
    pub fn has_staged(&mut self, link: LinkId, key: &DbKey) -> Result<bool, EngineError> {
        let find = |db: &mut Db| {
            let (site, store) = db.site_and_store();
            site.staging.has_key(store, link, key)
        };
        self.db.without_limits(find).map_err(fatal)
    }

    /// Lowers the number of staged members that one step merges.
    #[cfg(test)]
    pub(crate) fn limit_merge_rows(&mut self, rows: usize) {
        self.replication.max_merge_rows = Some(rows);
    }

    /// Returns `None` if the call is held open.
    pub(super) fn serve_site(
        &mut self,
        id: ProposalId,
        request: SiteRequest,
    ) -> Result<Option<Answer>> {
        let db = &mut self.db;
        let response = match request {
            SiteRequest::Status => SiteResponse::Status(status(db)?),
            SiteRequest::Name(name) => set_name(db, name).map(|()| SiteResponse::Done)?,
            _ if !db.site.is_named() => return Err(format!("ERR {NOT_A_SITE}").into()),
            SiteRequest::Declare { prefixes, is_dry_run } => self.declare(&prefixes, is_dry_run)?,
            SiteRequest::Link { link, name, site } => {
                add_link(db, link, name, site).map(|()| SiteResponse::Done)?
            }
            SiteRequest::Unlink(name) => {
                self.replication.cleanup = Cleanup::default();
                self.replication.first_vectors.clear();
                self.replication.unconfirmed = UnconfirmedVectors::default();
                let (site, store) = db.site_and_store();
                site.remove_link(store, &name).map(|()| SiteResponse::Done)?
            }
            SiteRequest::Cursor(link) => SiteResponse::Cursor(link_mut(db, link)?.cursor),
            SiteRequest::Read { link, after, version } => {
                return self.queue_read(id, link, after, version).map(|()| None);
            }
            SiteRequest::Merge(batch) => self.merge(&batch)?,
            SiteRequest::Progress(site) => SiteResponse::Progress(progress(db, site)),
        };
        Ok(Some(Answer::Site(Box::new(response))))
    }

    /// At the end of a turn, after all other changes to keys.
    pub(super) fn maintain_site(&mut self) -> Result<()> {
        if !self.db.site.is_named() {
            return Ok(());
        }
        self.db.without_limits(|db| key_merge::maintain(db, self.replication.merge_budget()))?;
        self.wake()?;
        self.answer_reads()?;
        let open = match self.format >= FormatVersion::V5 {
            true => OpenTombstones::Keep,
            false => OpenTombstones::Drop,
        };
        self.db.without_limits(|db| self.replication.cleanup.run(db, open))?;
        self.publish_effects();
        let (site, store) = self.db.site_and_store();
        site.save(store)
    }
}

/// Does one step of an unfinished merge, without a leader.
pub(crate) fn continue_merge(db: &mut Db) -> Result<()> {
    db.without_limits(|db| key_merge::maintain(db, Replication::default().merge_budget()))
}

fn set_name(db: &mut Db, name: String) -> Result<()> {
    check_name(&name)?;
    db.move_rules.check_write()?;
    let old = &db.site.config.name;
    let linked = format!("ERR this site is named {old}; remove its links before renaming it");
    ensure(*old == name || db.site.links.is_empty(), linked)?;
    db.site.set_name(name);
    Ok(())
}

fn check_name(name: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let rule = "ERR a site's name has 1 to 63 letters, digits, dots, hyphens or underscores";
    ensure((1..64).contains(&name.len()) && name.bytes().all(is_allowed), rule)
}

fn add_link(db: &mut Db, id: LinkId, name: String, other: SiteId) -> Result<()> {
    check_name(&name)?;
    db.move_rules.check_write()?;
    let (caught_up_at_ms, (site, store)) = (db.now(), db.site_and_store());
    let is_copy = "ERR the other site's files are a copy of this site's; start it with empty ones";
    ensure(other != site.config.id, is_copy)?;
    ensure(!site.config.is_rolled_back, rolled_back(&site.config.name))?;
    ensure(id != 0, super::MALFORMED)?;
    for (own_id, link) in &site.links {
        let is_same = link.name == name && link.site == other;
        if is_same && *own_id == id {
            return Ok(());
        } else if !is_same && (link.name == name || link.site == other || *own_id == id) {
            let (own, old) = (&site.config.name, &link.name);
            return Err(format!("ERR site {own} has a conflicting link to {old}; remove it").into());
        }
    }
    site.remove_link(store, &name)?;
    ensure(site.links.len() < MAX_LINKS, format!("ERR a site has at most {MAX_LINKS} links"))?;
    site.put_link(store, id, Link { name, site: other, caught_up_at_ms, ..Link::default() })
}

fn link_mut(db: &mut Db, id: LinkId) -> Result<&mut Link> {
    let name = &db.site.config.name;
    let advice = "run `synod sites link` again, or `synod sites remove`";
    let unknown = || format!("ERR site {name} has removed this link or was restored; {advice}");
    Ok(db.site.links.get_mut(&id).ok_or_else(unknown)?)
}

/// Fails if another site has changes of this one that this one has lost.
fn check_history(db: &mut Db, cursor: Position) -> Result<()> {
    let (site, store) = db.site_and_store();
    if site.has_reached(store, cursor)? {
        return Ok(());
    }
    site.is_config_changed |= !std::mem::replace(&mut site.config.is_rolled_back, true);
    Err(rolled_back(&site.config.name).into())
}

fn rolled_back(name: &str) -> String {
    let advice = "export its keys, remove it, and link it again with empty data directories";
    format!("ERR the files of site {name} were replaced by an older copy; {advice}")
}

fn progress(db: &Db, other: SiteId) -> Progress {
    let (site, links) = (&db.site, db.site.links.values());
    Progress {
        site: site.config.id,
        last_number: site.position.number,
        seen: site.seen(other),
        acknowledged: links.map(|link| (link.name.clone(), link.acknowledged)).collect(),
    }
}

fn status(db: &mut Db) -> Result<PartitionStatus> {
    let (now, (site, store)) = (db.now(), db.site_and_store());
    let mut links = Vec::new();
    for (id, link) in &site.links {
        links.push(LinkStatus {
            link: *id,
            name: link.name.clone(),
            site: link.site,
            unsent: count_after(store, CHANGES, link.sent.max(link.acknowledged))?,
            held_tombstones: count_after(store, TOMBSTONES, link.acknowledged)?,
            lag_ms: now.saturating_sub(link.caught_up_at_ms),
            clock_offset_ms: link.clock_offset_ms,
        });
    }
    Ok(PartitionStatus {
        name: site.config.name.clone(),
        site: site.config.id,
        prefixes: site.config.prefixes.iter().cloned().collect(),
        last_number: site.position.number,
        elements: CHANGES.len(store)?,
        tombstones: TOMBSTONES.len(store)?,
        links,
    })
}

const MAX_LINKS: usize = 1024;
