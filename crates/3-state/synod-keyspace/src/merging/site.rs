//! [`Site`]: a partition's identity, prefixes, links and version vector. The leader keeps them in memory.
//!
//! A failed command does not roll them back. It can only use up change numbers and mark a database.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_resp::sites::{LOCAL_CONDITIONS_SUFFIX, LinkId, Position, SiteId, VersionVector};

use super::{Staging, WriteId};
use crate::error::Result;
use crate::header::{SITE, SITE_POSITION, STAGING};
use crate::store::Store;
use crate::system_trees::{EPOCHS, LINKS, WRITERS};
use crate::tree::{Item, Tree};

/// The default is a partition that is not part of a site.
#[derive(Default)]
pub(crate) struct Site {
    pub config: SiteConfig,
    pub is_config_changed: bool,
    pub links: BTreeMap<LinkId, Link>,
    pub staging: Staging,
    /// The last change.
    pub position: Position,
    saved_position: Position,
    /// The ID of this leader.
    epoch: u64,
    writers: BTreeMap<SiteId, Writer>,
    /// The maximum of the version vectors that this leader has had to confirm.
    unconfirmed: VersionVector,
}

#[derive(Default)]
pub(crate) struct SiteConfig {
    pub id: SiteId,
    pub name: String,
    pub prefixes: Vec<Bytes>,
    /// A bit for each database that has had a merging key.
    pub databases: u32,
    /// The next leader must choose a new ID and remove the links.
    pub is_restored: bool,
    /// It has reused change numbers. A new link could not detect that, and would delete writes.
    pub is_rolled_back: bool,
}

/// This end of a link.
#[derive(Clone, PartialEq, Default)]
pub(crate) struct Link {
    pub name: String,
    pub site: SiteId,
    /// How far the other site's changes are merged.
    pub cursor: Position,
    /// Whether a complete batch has been merged or staged.
    pub has_copy: bool,
    /// The other site has this site's whole state as of this number.
    pub acknowledged: u64,
    /// The next three are only reported, and are not stored at every change.
    pub sent: u64,
    pub caught_up_at_ms: u64,
    pub clock_offset_ms: i64,
}

/// Another site, linked or not.
#[derive(Clone, Copy, PartialEq, Default)]
struct Writer {
    seen: u64,
    is_removed: bool,
}

wire!(struct SiteConfig { id, name, prefixes, databases, is_restored, is_rolled_back });
wire!(struct Link {
    name, site, cursor, has_copy, acknowledged, sent, caught_up_at_ms, clock_offset_ms,
});
wire!(struct Writer { seen, is_removed });

impl Site {
    /// `epoch` must be random.
    pub fn load(store: &mut Store, epoch: u64) -> Result<Site> {
        let config: SiteConfig = load_cell(store, SITE)?;
        if config.name.is_empty() {
            return Ok(Site { epoch, ..Site::default() });
        }
        let position: Position = load_cell(store, SITE_POSITION)?;
        let mut site = Site {
            config,
            is_config_changed: false,
            links: load_tree(store, LINKS)?,
            staging: load_cell(store, STAGING)?,
            position,
            saved_position: position,
            epoch,
            writers: load_tree(store, WRITERS)?,
            unconfirmed: VersionVector::new(),
        };
        if std::mem::take(&mut site.config.is_restored) {
            let old_id = std::mem::replace(&mut site.config.id, epoch);
            let old = Writer { seen: position.number, is_removed: true };
            site.update_writer(store, old_id, |writer| *writer = old)?;
            LINKS.remove_ranks(store, 0..u64::MAX)?;
            site.links.clear();
            site.is_config_changed = true;
        }
        Ok(site)
    }

    /// Must be called before each patch is taken.
    pub fn save(&mut self, store: &mut Store) -> Result<()> {
        if std::mem::take(&mut self.is_config_changed) {
            store.put_cell(&[SITE], &self.config.to_bytes())?;
        }
        let saved = std::mem::replace(&mut self.saved_position, self.position);
        if saved.epoch != self.position.epoch {
            EPOCHS.put(store, &saved.epoch.to_bytes(), &saved.number.to_bytes())?;
        }
        if saved != self.position {
            store.put_cell(&[SITE_POSITION], &self.position.to_bytes())?;
        }
        Ok(())
    }

    pub fn is_named(&self) -> bool {
        !self.config.name.is_empty()
    }

    pub fn set_name(&mut self, name: String) {
        if !self.is_named() {
            self.config.id = self.epoch;
        }
        (self.config.name, self.is_config_changed) = (name, true);
    }

    /// The prefix that makes this a merging key.
    #[inline]
    pub fn prefix_of(&self, name: &[u8]) -> Option<&Bytes> {
        self.config.prefixes.iter().find(|prefix| name.starts_with(prefix))
    }

    /// Whether commands may check a condition on this key against this site's state alone.
    pub fn has_local_conditions(&self, name: &[u8]) -> bool {
        let suffix = LOCAL_CONDITIONS_SUFFIX.as_bytes();
        let mut prefixes = self.config.prefixes.iter().filter_map(|own| own.strip_suffix(suffix));
        prefixes.any(|prefix| name.starts_with(prefix))
    }

    pub fn mark_database(&mut self, db: u32) {
        self.is_config_changed |= self.config.databases & 1 << db == 0;
        self.config.databases |= 1 << db;
    }

    pub fn next_write(&mut self) -> WriteId {
        self.position = Position { epoch: self.epoch, number: self.position.number + 1 };
        WriteId { site: self.config.id, number: self.position.number }
    }

    /// Skips to the first change number of the next generation.
    pub fn start_generation(&mut self) {
        let number = (self.position.number / GENERATION_SIZE + 1) * GENERATION_SIZE;
        self.position = Position { epoch: self.epoch, number };
    }

    /// Whether this partition's history contains the position. If not, its data was rolled back.
    pub fn has_reached(&self, store: &mut Store, position: Position) -> Result<bool> {
        let recent = [self.position, self.saved_position];
        let last = match recent.iter().find(|own| own.epoch == position.epoch) {
            Some(own) => own.number,
            None => {
                EPOCHS.get(store, &position.epoch.to_bytes())?.map_or(Ok(0), u64::from_bytes)?
            }
        };
        Ok(position.number <= last)
    }

    /// An entry of the version vector.
    pub fn seen(&self, site: SiteId) -> u64 {
        match site == self.config.id {
            true => self.position.number,
            false => self.writers.get(&site).map_or(0, |writer| writer.seen),
        }
    }

    /// Like [`Site::seen`], but includes the unconfirmed vectors.
    pub fn received(&self, site: SiteId) -> u64 {
        self.seen(site).max(self.unconfirmed.get(&site).copied().unwrap_or(0))
    }

    pub fn note_unconfirmed(&mut self, vector: &VersionVector) {
        for (site, number) in vector {
            self.unconfirmed.insert(*site, self.received(*site).max(*number));
        }
    }

    /// Whether any entry of this site's version vector is in an older generation than that of the other one.
    pub fn has_older_generation(&self, other: &VersionVector) -> bool {
        let generation = |number: u64| number / GENERATION_SIZE;
        other.iter().any(|(site, number)| generation(self.seen(*site)) < generation(*number))
    }

    pub fn version_vector(&self) -> VersionVector {
        let others = self.writers.iter().map(|(site, writer)| (*site, writer.seen));
        others.chain([(self.config.id, self.position.number)]).collect()
    }

    /// Grows with the version vector and the prefixes.
    pub fn version(&self) -> u64 {
        let own = self.position.number + self.config.prefixes.len() as u64;
        self.writers.values().fold(own, |sum, writer| sum.wrapping_add(writer.seen))
    }

    /// Whether other sites would accept this site's version vector after it has merged this one.
    pub fn can_merge(&self, seen: &VersionVector) -> bool {
        let is_new = |site: &&SiteId| **site != self.config.id && !self.writers.contains_key(site);
        self.writers.len() + seen.keys().filter(is_new).count() < MAX_SITES
            && seen.values().all(|number| *number <= MAX_NUMBER)
    }

    pub fn merge_version_vector(&mut self, store: &mut Store, seen: &VersionVector) -> Result<()> {
        let own = self.config.id;
        for (site, number) in seen.iter().filter(|(site, _)| **site != own) {
            self.update_writer(store, *site, |writer| writer.seen = writer.seen.max(*number))?;
        }
        Ok(())
    }

    /// Whether this site deletes the keys whose deadline that site has assigned.
    pub fn expires_for(&self, site: SiteId) -> bool {
        site == self.config.id || self.writers.get(&site).is_some_and(|writer| writer.is_removed)
    }

    pub fn link_to(&self, site: SiteId) -> Option<LinkId> {
        self.links.iter().find(|(_, link)| link.site == site).map(|(id, _)| *id)
    }

    /// The number up to which all linked sites have this site's changes.
    pub fn acknowledged_by_all(&self) -> u64 {
        self.links.values().map(|link| link.acknowledged).min().unwrap_or(self.position.number)
    }

    pub fn put_link(&mut self, store: &mut Store, id: LinkId, link: Link) -> Result<()> {
        LINKS.put(store, &id.to_bytes(), &link.to_bytes())?;
        self.update_writer(store, link.site, |writer| writer.is_removed = false)?;
        self.links.insert(id, link);
        Ok(())
    }

    pub fn remove_link(&mut self, store: &mut Store, name: &str) -> Result<()> {
        let found = self.links.extract_if(.., |_, link| link.name == name).next();
        let Some((id, link)) = found else { return Ok(()) };
        LINKS.remove(store, &id.to_bytes())?;
        self.update_writer(store, link.site, |writer| writer.is_removed = true)
    }

    fn update_writer(
        &mut self,
        store: &mut Store,
        site: SiteId,
        change: impl FnOnce(&mut Writer),
    ) -> Result<()> {
        let writer = self.writers.entry(site).or_default();
        let old = *writer;
        change(writer);
        if *writer != old {
            WRITERS.put(store, &site.to_bytes(), &writer.to_bytes())?;
        }
        Ok(())
    }
}

/// Includes the sites that no longer exist.
const MAX_SITES: usize = 32 * 1024;
/// The change index has keys of six bytes.
const MAX_NUMBER: u64 = (1 << 48) - 1;
/// Leaves room for a million links. If a site uses up a generation, all others confirm a vector needlessly.
const GENERATION_SIZE: u64 = 1 << 28;

fn load_cell<T: Wire + Default>(store: &mut Store, key: u8) -> Result<T> {
    let cell = store.cell(&[key])?.map(Bytes::copy_from_slice);
    Ok(cell.map(T::from_bytes).transpose()?.unwrap_or_default())
}

fn load_tree<T: Wire>(store: &mut Store, tree: Tree) -> Result<BTreeMap<u64, T>> {
    let decode = |item: Item| Ok((u64::from_bytes(item.key)?, T::from_bytes(item.value)?));
    tree.all(store)?.into_iter().map(decode).collect()
}
