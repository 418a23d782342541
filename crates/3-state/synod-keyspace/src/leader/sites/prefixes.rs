//! Adds merging prefixes. Keys are ordered by hash, so all of them must be checked against a new prefix.
//! Each request checks some, and a write to a matching key restarts the check.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_resp::commands::printable;
use synod_resp::sites::SiteResponse;

use crate::db::{Db, key_range_of};
use crate::error::{Halt, Result, ensure};
use crate::hashing::SCAN_HASH_BYTES;
use crate::leader::Leader;

pub(crate) struct PrefixCheck {
    prefixes: Vec<Bytes>,
    /// The IDs of the databases that are left, each with the cell to continue at.
    remaining: Vec<(u64, Bytes)>,
}

impl Leader {
    pub(super) fn declare(
        &mut self,
        all: &BTreeSet<Bytes>,
        is_dry_run: bool,
    ) -> Result<SiteResponse> {
        let (db, current) = (&mut self.db, &mut self.replication.prefix_check);
        let known = &db.site.config.prefixes;
        let new = Vec::from_iter(all.iter().filter(|prefix| !known.contains(prefix)).cloned());
        if new.is_empty() {
            return Ok(SiteResponse::Done);
        }
        let are_valid = new.iter().all(|prefix| (1..=MAX_PREFIX_BYTES).contains(&prefix.len()));
        let limits = format!("{MAX_PREFIXES} merging prefixes of 1 to {MAX_PREFIX_BYTES} bytes");
        ensure(
            are_valid && known.len() + new.len() <= MAX_PREFIXES,
            format!("ERR a site can have {limits}"),
        )?;
        // A check for other prefixes is finished first, or two requests could restart each other forever.
        let mut check = current.take().unwrap_or_else(|| PrefixCheck::new(db, new.clone()));
        let (result, is_ours) = (db.without_limits(|db| check.step(db)), check.prefixes == new);
        if is_ours || matches!(result, Ok(false)) {
            *current = Some(check);
        }
        if !is_ours || !result? {
            return Ok(SiteResponse::Pending);
        } else if !is_dry_run {
            db.site.config.prefixes.extend(new.iter().map(|prefix| Bytes::copy_from_slice(prefix)));
            (db.site.is_config_changed, *current) = (true, None);
        }
        Ok(SiteResponse::Done)
    }
}

impl PrefixCheck {
    fn new(db: &Db, prefixes: Vec<Bytes>) -> Self {
        let used = db.header.databases.0.iter().filter(|database| database.keys > 0);
        let remaining = used.map(|database| (database.id, key_range_of(database.id).0.into()));
        PrefixCheck { prefixes, remaining: remaining.collect() }
    }

    /// Whether this is a plain key that would become a merging key.
    pub fn conflicts_with(&self, db: &Db, name: &[u8]) -> bool {
        self.prefixes.iter().any(|own| name.starts_with(own)) && db.site.prefix_of(name).is_none()
    }

    /// Returns whether all keys have been checked.
    fn step(&mut self, db: &mut Db) -> Result<bool> {
        self.remaining.retain(|(id, _)| db.header.databases.0.iter().any(|own| own.id == *id));
        if let Some((id, from)) = self.remaining.last().cloned() {
            let (start, end) = key_range_of(id);
            let (cells, next) = db.list(&from, &end, KEYS_PER_STEP)?;
            let mut names = cells.iter().map(|cell| &cell[start.len() + SCAN_HASH_BYTES..]);
            if let Some(name) = names.find(|name| self.conflicts_with(db, name)) {
                let (site, name) = (&db.site.config.name, printable(name));
                let rule = "a new merging prefix must have no keys; delete or rename them";
                return Err(format!("ERR site {site} has the key '{name}', but {rule}").into());
            }
            self.remaining.pop();
            self.remaining.extend(next.map(|from| (id, from)));
        }
        match db.lent.iter().find(|(key, _)| self.conflicts_with(db, &key.1)) {
            Some((_, holder)) => Err(Halt::Locked(*holder).into()),
            None => Ok(self.remaining.is_empty()),
        }
    }
}

const KEYS_PER_STEP: usize = 8192;
const MAX_PREFIXES: usize = 256;
const MAX_PREFIX_BYTES: usize = 256;
