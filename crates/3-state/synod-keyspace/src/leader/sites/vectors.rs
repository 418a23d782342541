//! Decides when a site takes over the version vector of a batch.
//!
//! A vector that has crossed a new link can stand for deletions whose tombstones no longer exist. The
//! receiver may still have the deleted writes, so it must not accept session tokens for that vector, or relay
//! it. It first *confirms* the vector: the sender takes a complete batch from it, and returns the recreated
//! tombstones. If the site at the new link has other links, it then starts a generation of change numbers,
//! from which all other sites know that they must confirm the vector too. Any other vector is taken over at
//! once.

use std::collections::BTreeMap;

use synod_resp::sites::{Batch, LinkId, VersionVector};

use super::link_mut;
use crate::db::Db;
use crate::error::Result;
use crate::merging::Link;

/// At most one for each link. A new leader starts again with the next complete batch.
#[derive(Default)]
pub(super) struct UnconfirmedVectors(BTreeMap<LinkId, Unconfirmed>);

struct Unconfirmed {
    vector: VersionVector,
    /// The other site can move its cursor up to here only with a complete batch that was read after the
    /// vector had arrived.
    required_cursor: Option<u64>,
}

impl UnconfirmedVectors {
    /// After all changes of a complete batch are merged.
    pub fn on_merged(&mut self, db: &mut Db, batch: &Batch) -> Result<()> {
        if batch.seen.is_empty() {
            return Ok(());
        }
        let is_confirmed =
            |own: &Unconfirmed| own.required_cursor.is_some_and(|at| at <= batch.cursor.number);
        if self.0.get(&batch.link).is_some_and(is_confirmed)
            && let Some(confirmed) = self.0.remove(&batch.link)
        {
            // This site's later tokens must stand for the deletions too.
            match is_new(db, batch.link)? && db.site.links.len() > 1 {
                true => db.site.start_generation(),
                false => _ = db.site.next_write(),
            }
            take_over(db, batch.link, &confirmed.vector)?;
        }
        if !is_new(db, batch.link)? && !db.site.has_older_generation(&batch.seen) {
            self.0.remove(&batch.link);
            return take_over(db, batch.link, &batch.seen);
        }
        self.0.entry(batch.link).or_insert_with(|| {
            db.site.note_unconfirmed(&batch.seen);
            // No batch that was read earlier reaches this number.
            db.site.next_write();
            Unconfirmed { vector: batch.seen.clone(), required_cursor: None }
        });
        Ok(())
    }

    pub fn on_read(&mut self, batch: &Batch) {
        let Some(Unconfirmed { required_cursor, .. }) = self.0.get_mut(&batch.link) else { return };
        if batch.is_complete {
            required_cursor.get_or_insert(batch.up_to.number);
        } else {
            // It lacks the rows that have changed again since the complete one.
            required_cursor.take_if(|at| batch.after.number < *at);
        }
    }
}

/// Whether no vector from this link has been taken over yet.
fn is_new(db: &mut Db, link: LinkId) -> Result<bool> {
    Ok(link_mut(db, link)?.acknowledged == 0)
}

fn take_over(db: &mut Db, id: LinkId, vector: &VersionVector) -> Result<()> {
    // A link's first vector can predate the acknowledgement of the batch that has confirmed it.
    let acknowledged = vector.get(&db.site.config.id).copied().unwrap_or(0).max(1);
    let link = link_mut(db, id)?;
    let changed = (acknowledged > link.acknowledged).then(|| Link { acknowledged, ..link.clone() });
    let (site, store) = db.site_and_store();
    site.merge_version_vector(store, vector)?;
    changed.map_or(Ok(()), |link| site.put_link(store, id, link))
}
