//! [`Db`]: the keys as commands see them. It dereferences to [`Store`], so it can be passed to trees.
//!
//! Every key is accessed through [`Db::find`] or [`Db::string`], which check that it belongs to this
//! partition and is not lent, and delete it if it has expired. Any observed expiry is therefore in the log.

mod changed_keys;
mod events;
mod eviction;
mod field_expiry;
mod merging;
mod moving;
mod object;
mod strings;
mod sweep;
mod transfer;
mod usage;
mod watches;

pub(crate) use crate::header::key_range_of;
pub(crate) use events::{EventClass, parse_events, print_events};
pub(crate) use merging::{KeyRecord, Refusal};
pub(crate) use moving::{COPYING, MoveRecord};
pub(crate) use object::Object;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use synod_base::Interrupt;
use synod_lua::Scripts;
use synod_resp::acl::Need;
use synod_resp::limits::MAX_KEY_BYTES;
use synod_resp::partition::{DbKey, Permissions, TxnId};
use synod_resp::stats::CommandStats;
use synod_resp::{Protocol, slot};

use crate::error::{CommandError, Halt, Result, WRONG_TYPE, corruption, needs_turn};
use crate::hashing::scan_hash_of;
use crate::header::{Database, KEY};
use crate::inline_vec::InlineBytes;
use crate::kind::Kind;
use crate::merging::{Site, Write};
use crate::patch::put_varint;
use crate::pubsub::{PubSub, Publication};
use crate::store::Store;
use crate::tree::Tree;
use changed_keys::ChangedKeys;
use eviction::Eviction;
use moving::MoveRules;
use watches::Watches;

/// The state that commands run against.
pub(crate) struct Db {
    store: Store,
    pub caller: Caller,
    pub rng: fastrand::Rng,
    /// This partition's index; less than `partitions`.
    pub partition: u32,
    pub partitions: u32,
    pub is_full: bool,
    /// The size of a patch that still fits on the disks.
    pub room_bytes: u64,
    /// The number of followers guaranteed to have every acknowledged write.
    pub synced_replicas: u64,
    pub lent: BTreeMap<DbKey, TxnId>,
    /// Keys of other partitions that are here for this command, and whether each is a merging key.
    pub borrowed: BTreeMap<DbKey, bool>,
    pub site: Site,
    /// The writes to merging keys that are not yet recorded.
    pub merging_writes: Vec<(DbKey, Write)>,
    pub move_rules: MoveRules,
    /// `None` while nobody asks for them.
    pub changed_keys: Option<ChangedKeys>,
    pub watches: Watches,
    pub pubsub: PubSub,
    /// Taken out while a script runs.
    pub lua: Option<Box<ScriptCache>>,
    /// The effects of the current command, announced when it ends.
    pub written: Vec<DbKey>,
    pub published: Vec<Publication>,
    /// The size of those messages that have receivers, and so go into the log.
    pub published_bytes: usize,
    /// Any key may have changed.
    pub all_keys_touched: bool,
    /// A database was flushed or swapped.
    pub is_flushed: bool,
    pub eviction: Eviction,
    pub interrupt: Interrupt,
    /// The steps that the scripts of the current command or transaction have used.
    pub script_steps: usize,
    /// Whether the current command's lookups count as hits and misses.
    pub counts_lookups: bool,
    pub counters: Counters,
    pub stats: CommandStats,
    /// Counts expirations of keys and hash fields, so that a rollback can detect them.
    pub expirations: u64,
    scratch: Vec<u8>,
}

/// For `INFO`, since this leader's start.
#[derive(Clone, Copy, Default)]
pub(crate) struct Counters {
    pub expired_keys: u64,
    pub expired_fields: u64,
    pub evicted_keys: u64,
    pub hits: u64,
    pub misses: u64,
    pub peak_bytes: u64,
}

/// The client context of a command.
#[derive(Clone, Default)]
pub(crate) struct Caller {
    pub db: u32,
    pub protocol: Protocol,
    pub permissions: Option<Permissions>,
    /// False in scripts and transactions.
    pub may_wait: bool,
    /// `CLIENT NO-TOUCH`.
    pub is_no_touch: bool,
    pub exceeds_team_quota: bool,
    pub is_script: bool,
    /// The batch's replies wait for the commit, even if the partition commits asynchronously.
    pub needs_commit: bool,
    /// What `SCRIPT LOAD` stores may be evicted.
    pub loads_for_eval: bool,
    /// Skips the space checks, so that a script or transaction is not stopped halfway.
    pub has_room: bool,
    /// The command has waited, and runs again because this key was written.
    pub woken_by: Option<Bytes>,
}

pub(crate) struct ScriptCache {
    pub scripts: Scripts,
    /// The hashes that `EVALSHA` has run recently.
    pub used: BTreeSet<Vec<u8>>,
    /// The value of `Header::scripts` for which this cache is valid.
    pub version: u64,
}

impl Db {
    pub fn new(store: Store, seed: u64, pubsub: PubSub) -> Self {
        Db {
            store,
            caller: Caller::default(),
            rng: fastrand::Rng::with_seed(seed),
            partition: 0,
            partitions: 1,
            is_full: false,
            room_bytes: u64::MAX,
            synced_replicas: 0,
            stats: CommandStats::default(),
            lent: BTreeMap::new(),
            borrowed: BTreeMap::new(),
            site: Site::default(),
            merging_writes: Vec::new(),
            move_rules: MoveRules::default(),
            changed_keys: None,
            watches: Watches::default(),
            pubsub,
            lua: None,
            written: Vec::new(),
            published: Vec::new(),
            published_bytes: 0,
            all_keys_touched: false,
            is_flushed: false,
            eviction: Eviction::default(),
            interrupt: Interrupt::default(),
            script_steps: 0,
            counts_lookups: false,
            counters: Counters::default(),
            expirations: 0,
            scratch: Vec::new(),
        }
    }

    /// Unix milliseconds; constant during a batch.
    pub fn now(&self) -> u64 {
        self.header.time
    }

    /// Whether `CLIENT PAUSE` holds back writes.
    pub fn is_paused(&self) -> bool {
        self.now() < self.settings.writes_paused_until
    }

    /// Whether the caller has this access to a key that the command table does not name.
    pub fn may_access(&self, name: &[u8], need: Need) -> bool {
        self.caller.permissions.as_ref().is_none_or(|own| own.has_key(self.caller.db, name, need))
    }

    /// The key of this name, of any kind.
    pub fn find(&mut self, name: &Bytes) -> Result<Option<Object>> {
        self.check_key_access(name)?;
        let found = match self.peek(name)? {
            Some(object) if object.deadline().is_some_and(|at| at < self.expiry_time()) => {
                self.expire(name, object, u64::MAX)?;
                self.peek(name)?
            }
            other => other,
        };
        if self.counts_lookups {
            self.counters.hits += u64::from(found.is_some());
            self.counters.misses += u64::from(found.is_none());
        }
        Ok(found)
    }

    /// Like `find`, but fails with `WRONGTYPE` for another kind.
    pub fn open(&mut self, name: &Bytes, kind: Kind) -> Result<Option<Object>> {
        match self.find(name)? {
            Some(object) if object.kind != kind => Err(WRONG_TYPE),
            found => Ok(found),
        }
    }

    pub fn open_or_create(&mut self, name: &Bytes, kind: Kind) -> Result<Object> {
        self.open(name, kind)?.map_or_else(|| self.create_key(name, kind), Ok)
    }

    /// Creates an empty key without a TTL, replacing any existing one.
    pub fn create_key(&mut self, name: &Bytes, kind: Kind) -> Result<Object> {
        let (old, new) = (self.find(name)?, self.new_object(kind));
        self.install(name, old, new, &[])?;
        Ok(new)
    }

    /// Allocates an object that no key refers to yet.
    pub fn new_object(&mut self, kind: Kind) -> Object {
        let id = self.header.new_ids(2);
        Object { kind, id, expires_at: None, fields_expire_at: None, fence: 0, length: 0 }
    }

    /// Deletes a key, with the event `del`. Whether it was there.
    pub fn delete(&mut self, name: &Bytes) -> Result<bool> {
        self.delete_with_event(name, EventClass::Generic, "del")
    }

    /// Deletes a key that was given a deadline in the past.
    pub fn delete_as_expired(&mut self, name: &Bytes) -> Result<()> {
        let existed = self.delete_with_event(name, EventClass::Expired, "expired")?;
        self.counters.expired_keys += u64::from(existed);
        Ok(())
    }

    fn delete_with_event(
        &mut self,
        name: &Bytes,
        class: EventClass,
        event: &'static str,
    ) -> Result<bool> {
        let found = self.find(name)?;
        if found.is_some() || self.may_be_hidden(name)? {
            self.report(name, || Write::Delete);
        }
        let Some(object) = found else { return Ok(false) };
        self.remove(name, object)?;
        self.signal_modified(name, class, event);
        Ok(true)
    }

    /// Call it after publishing the event of the removal.
    pub fn delete_if_empty(&mut self, name: &Bytes, object: Object) -> Result<()> {
        if object.tree().is_empty(self)? {
            self.delete(name)?;
        }
        Ok(())
    }

    /// Deletes a key without notifications.
    pub fn remove(&mut self, name: &Bytes, object: Object) -> Result<()> {
        self.unlink(name, object)?;
        self.discard(object)
    }

    /// Changes the metadata of an existing key.
    pub fn update_object(&mut self, name: &Bytes, change: impl FnOnce(&mut Object)) -> Result<()> {
        let Some(old) = self.peek(name)? else { return Ok(()) };
        let (mut new, mut bytes) = (old, Vec::new());
        change(&mut new);
        if new == old {
            return Ok(());
        }
        old.write(&mut bytes);
        let length = bytes.len();
        new.write(&mut bytes);
        self.encode_key(name);
        self.store.splice(&self.scratch, 0..length, &bytes[length..])?;
        self.update_counts(name, Some(old), Some(new))
    }

    /// Moves an existing key to the given database and name.
    pub fn rename(&mut self, name: &Bytes, object: Object, (db, to): &DbKey) -> Result<()> {
        let short = self.short_string(name)?.to_vec();
        self.unlink(name, object)?;
        self.with_db(*db, |db| db.find(to).and_then(|old| db.install(to, old, object, &short)))
    }

    /// Runs `work` with another database selected.
    pub fn with_db<T>(&mut self, db: u32, work: impl FnOnce(&mut Db) -> T) -> T {
        let own = std::mem::replace(&mut self.caller.db, db);
        let result = work(self);
        self.caller.db = own;
        result
    }

    /// Runs `work`, and rolls its changes back if it fails.
    pub fn atomically<T>(&mut self, work: impl FnOnce(&mut Db) -> Result<T>) -> Result<T> {
        let (point, written, published) =
            (self.savepoint(), self.written.len(), self.published.len());
        let (expirations, merging_writes) = (self.expirations, self.merging_writes.len());
        let counters = self.counters;
        work(self).inspect_err(|error| {
            self.roll_back(&point);
            let Counters { hits, misses, .. } = std::mem::replace(&mut self.counters, counters);
            if matches!(error, CommandError::Reply(_)) {
                // Unlike a halted command, this one does not run again, so its lookups count.
                (self.counters.hits, self.counters.misses) = (hits, misses);
            }
            if self.expirations != expirations {
                // An error can reveal that a key has expired, so the next leader must not use an earlier
                // time.
                self.mark_header_changed();
            }
            self.merging_writes.truncate(merging_writes);
            self.written.truncate(written);
            self.published.truncate(published);
        })
    }

    pub fn database(&mut self) -> &mut Database {
        &mut self.store.header.databases.0[self.caller.db as usize]
    }

    /// Fails if the name is too long, or the key is in another partition, locked or partly merged.
    pub fn check_key_access(&mut self, name: &Bytes) -> Result<()> {
        if name.len() > MAX_KEY_BYTES {
            return Err(format!("ERR key name exceeds the limit of {MAX_KEY_BYTES} bytes").into());
        } else if self.site.staging.is_unfinished(self.caller.db, name) {
            return Err(self.unfinished_merge());
        } else if self.partitions == 1 && self.lent.is_empty() {
            return Ok(());
        }
        let key = (self.caller.db, name.clone());
        if slot::partition_of(name, self.partitions) != self.partition
            && !self.borrowed.contains_key(&key)
        {
            return Err(Halt::NeedsKey(key).into());
        }
        self.lent.get(&key).map_or(Ok(()), |holder| Err(Halt::Locked(*holder).into()))
    }

    /// As it is stored, expired or not.
    pub fn peek(&mut self, name: &[u8]) -> Result<Option<Object>> {
        self.encode_key(name);
        Ok(self.store.cell(&self.scratch)?.map(decode).transpose()?.map(|(object, _)| object))
    }

    /// Deletes an expired key, or up to `max_count` expired fields.
    fn expire(&mut self, name: &Bytes, object: Object, max_count: u64) -> Result<()> {
        if self.is_cache_only {
            return Err(needs_turn());
        }
        self.expirations += 1;
        if object.expires_at.is_none_or(|at| at >= self.now()) {
            return self.expire_fields(name, object, max_count);
        } else if self.is_merging(name) {
            self.expire_merging(name)?;
        }
        self.remove(name, object)?;
        self.counters.expired_keys += 1;
        self.signal_modified(name, EventClass::Expired, "expired");
        Ok(())
    }

    fn install(
        &mut self,
        name: &Bytes,
        old: Option<Object>,
        new: Object,
        short: &[u8],
    ) -> Result<()> {
        match old {
            Some(old) => self.discard(old)?,
            None => self.notify(name, EventClass::New, "new"),
        }
        self.encode_key(name);
        let length = self.scratch.len();
        new.write(&mut self.scratch);
        self.scratch.extend_from_slice(short);
        self.store.put_cell(&self.scratch[..length], &self.scratch[length..])?;
        self.update_counts(name, old, Some(new))
    }

    fn unlink(&mut self, name: &Bytes, object: Object) -> Result<()> {
        self.encode_key(name);
        self.store.delete_cell(&self.scratch)?;
        if self.tracks_usage() {
            self.forget_access(name);
        }
        self.update_counts(name, Some(object), None)
    }

    /// Keeps a database's counts and its tree of deadlines.
    fn update_counts(
        &mut self,
        name: &[u8],
        old: Option<Object>,
        new: Option<Object>,
    ) -> Result<()> {
        let expires = |one: Option<Object>| u64::from(one.is_some_and(|o| o.expires_at.is_some()));
        let database = self.database();
        database.keys = database.keys + u64::from(new.is_some()) - u64::from(old.is_some());
        database.expiring = database.expiring + expires(new) - expires(old);
        let (deadlines, [was, is]) = (Tree(database.id), [old, new].map(|one| one?.deadline()));
        let entry = |at: u64| InlineBytes::from_parts(&[&at.to_be_bytes(), name]);
        if let Some(at) = was.filter(|_| was != is) {
            deadlines.remove(self, &entry(at))?;
        }
        if let Some(at) = is.filter(|_| was != is) {
            deadlines.put(self, &entry(at), &[])?;
        }
        Ok(())
    }

    /// Prefetches the cache slots of these keys, so that their cache misses overlap.
    pub fn prefetch<'a>(&mut self, keys: impl Iterator<Item = (u32, &'a [u8])>) {
        let (mut hashes, mut count) = ([0; 64], 0);
        for (db, name) in keys.filter(|(_, name)| name.len() <= MAX_PREFETCHED_BYTES) {
            let Some(database) = self.header.databases.0.get(db as usize) else { continue };
            self.encode_key_in(database.id, name);
            hashes[count] = self.cache.hash(&self.scratch);
            count = (count + 1) % hashes.len();
            if count == 0 {
                self.cache.prefetch_keys(&hashes);
            }
        }
        self.cache.prefetch_keys(&hashes[..count]);
    }

    /// Writes the cell key of this Redis key to `scratch`.
    fn encode_key(&mut self, name: &[u8]) {
        let id = self.database().id;
        self.encode_key_in(id, name);
    }

    fn encode_key_in(&mut self, id: u64, name: &[u8]) {
        self.scratch.clear();
        self.scratch.push(KEY);
        put_varint(&mut self.scratch, id);
        self.scratch.extend_from_slice(&scan_hash_of(name));
        self.scratch.extend_from_slice(name);
    }
}

const MAX_PREFETCHED_BYTES: usize = 128;

fn decode(cell: &[u8]) -> Result<(Object, &[u8])> {
    Ok(Object::read(cell).ok_or_else(|| corruption("cannot decode a key"))?)
}

impl Deref for Db {
    type Target = Store;

    fn deref(&self) -> &Store {
        &self.store
    }
}

impl DerefMut for Db {
    fn deref_mut(&mut self) -> &mut Store {
        &mut self.store
    }
}
