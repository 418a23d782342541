//! [`Db`]: keys, as a command sees them. It is the [`Store`], too, so it can be handed to trees.
//!
//! Every key is reached through [`Db::find`], which makes sure that it is this partition's and not lent, and
//! deletes what has expired: who has seen a key gone has put that into the log.

mod events;
mod object;
mod parcel;
mod strings;
mod sweep;
mod watches;

pub(crate) use crate::head::cells_of;
pub(crate) use events::{Class, parse_events, print_events};
pub(crate) use object::{Kind, Object};

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use synod_resp::limits::MAX_KEY_BYTES;
use synod_resp::partition::{CrossId, Named, Rights};
use synod_resp::tally::Tally;
use synod_resp::{Protocol, slot};

use crate::commands::{Lua, hash_ttl};
use crate::fail::{Halt, Result, WRONG_TYPE, damaged};
use crate::hashing::order_of;
use crate::head::{Database, KEY};
use crate::patch::put_number;
use crate::post::{Post, Publication};
use crate::store::Store;
use crate::tree::Tree;
use watches::Watches;

/// See the module's text.
pub(crate) struct Db {
    store: Store,
    pub caller: Caller,
    pub dice: fastrand::Rng,
    /// This partition's, among so many.
    pub place: u32,
    pub partitions: u32,
    pub is_full: bool,
    /// So many replicas beside this one have whatever is acknowledged.
    pub copies: u64,
    pub lent: BTreeMap<Named, CrossId>,
    /// Keys of other partitions that are here for this command.
    pub borrowed: BTreeSet<Named>,
    pub watches: Watches,
    pub post: Post,
    /// Away while a script runs.
    pub lua: Option<Box<Lua>>,
    /// What this command has written and published; others hear of it when it has ended.
    pub written: Vec<Named>,
    pub published: Vec<Publication>,
    /// Any key may have changed.
    pub is_shaken: bool,
    /// For `INFO`.
    pub expired_keys: u64,
    pub tally: Tally,
    /// How often the time of a key or of fields was found to be over.
    lapses: u64,
    scratch: Vec<u8>,
}

/// For whom a command runs.
#[derive(Clone, Default)]
pub(crate) struct Caller {
    pub db: u32,
    pub protocol: Protocol,
    pub rights: Option<Rights>,
    /// Not in a script or a transaction.
    pub may_wait: bool,
    pub is_script: bool,
    /// What has begun is not stopped half way for want of room.
    pub has_room: bool,
    /// The command has waited, and runs again because this key was written.
    pub woken_by: Option<Bytes>,
}

impl Db {
    pub fn new(store: Store, seed: u64, post: Post) -> Self {
        Db {
            store,
            caller: Caller::default(),
            dice: fastrand::Rng::with_seed(seed),
            place: 0,
            partitions: 1,
            is_full: false,
            copies: 0,
            tally: Tally::default(),
            lent: BTreeMap::new(),
            borrowed: BTreeSet::new(),
            watches: Watches::default(),
            post,
            lua: None,
            written: Vec::new(),
            published: Vec::new(),
            is_shaken: false,
            expired_keys: 0,
            lapses: 0,
            scratch: Vec::new(),
        }
    }

    /// Milliseconds since 1970. It stands still in a batch.
    pub fn now(&self) -> u64 {
        self.head.time
    }

    /// The key of this name, of any kind.
    pub fn find(&mut self, name: &Bytes) -> Result<Option<Object>> {
        self.reach(name)?;
        match self.peek(name)? {
            Some(object) if object.deadline().is_some_and(|at| at < self.now()) => {
                self.expire(name, object, u64::MAX)?;
                self.peek(name)
            }
            other => Ok(other),
        }
    }

    /// The same, or `WRONGTYPE`.
    pub fn open(&mut self, name: &Bytes, kind: Kind) -> Result<Option<Object>> {
        match self.find(name)? {
            Some(object) if object.kind != kind => Err(WRONG_TYPE),
            found => Ok(found),
        }
    }

    pub fn open_or_make(&mut self, name: &Bytes, kind: Kind) -> Result<Object> {
        self.open(name, kind)?.map_or_else(|| self.make(name, kind), Ok)
    }

    /// An empty one without a TTL, in the place of whatever was there.
    pub fn make(&mut self, name: &Bytes, kind: Kind) -> Result<Object> {
        let (old, new) = (self.find(name)?, self.blank(kind));
        self.install(name, old, new, &[])?;
        Ok(new)
    }

    /// One that no key has yet.
    pub fn blank(&mut self, kind: Kind) -> Object {
        let id = self.head.new_ids(2);
        Object { kind, id, expires_at: None, fields_expire_at: None, fence: 0, length: 0 }
    }

    /// Deletes a key, with the event `del`. Whether it was there.
    pub fn delete(&mut self, name: &Bytes) -> Result<bool> {
        let Some(object) = self.find(name)? else { return Ok(false) };
        self.remove(name, object)?;
        self.changed(name, Class::Generic, "del");
        Ok(true)
    }

    /// The same for a collection that has lost its last element; after the event of that.
    pub fn delete_if_empty(&mut self, name: &Bytes, object: Object) -> Result<()> {
        if object.tree().is_empty(self)? {
            self.delete(name)?;
        }
        Ok(())
    }

    /// Without a word to anybody.
    pub fn remove(&mut self, name: &Bytes, object: Object) -> Result<()> {
        self.unlink(name, object)?;
        self.discard(object)
    }

    /// Changes what is known of a key that was found; its contents stay.
    pub fn amend(&mut self, name: &Bytes, change: impl FnOnce(&mut Object)) -> Result<()> {
        let Some(old) = self.peek(name)? else { return Ok(()) };
        let (mut new, mut bytes) = (old, Vec::new());
        change(&mut new);
        if new == old {
            return Ok(());
        }
        old.write(&mut bytes);
        let length = bytes.len();
        new.write(&mut bytes);
        self.spell(name);
        self.store.splice(&self.scratch, 0..length, &bytes[length..])?;
        self.account(name, Some(old), Some(new))
    }

    /// A key that was found gets another name, in this database.
    pub fn rename(&mut self, name: &Bytes, object: Object, (db, to): &Named) -> Result<()> {
        let short = self.short_string(name)?.to_vec();
        self.unlink(name, object)?;
        self.within(*db, |db| db.find(to).and_then(|old| db.install(to, old, object, &short)))
    }

    /// Does something in another database.
    pub fn within<T>(&mut self, db: u32, work: impl FnOnce(&mut Db) -> T) -> T {
        let own = std::mem::replace(&mut self.caller.db, db);
        let result = work(self);
        self.caller.db = own;
        result
    }

    /// Does all of something, or nothing.
    pub fn attempt<T>(&mut self, work: impl FnOnce(&mut Db) -> Result<T>) -> Result<T> {
        let (point, written, published) =
            (self.savepoint(), self.written.len(), self.published.len());
        let lapses = self.lapses;
        work(self).inspect_err(|_| {
            self.roll_back(&point);
            if self.lapses != lapses {
                // An error can tell that a key is gone: the next leader must have this time.
                self.head_changed();
            }
            self.written.truncate(written);
            self.published.truncate(published);
        })
    }

    pub fn database(&mut self) -> &mut Database {
        &mut self.store.head.databases.0[self.caller.db as usize]
    }

    /// Fails unless this command can have that key.
    pub fn reach(&mut self, name: &Bytes) -> Result<()> {
        if name.len() > MAX_KEY_BYTES {
            return Err(format!("ERR key name exceeds the limit of {MAX_KEY_BYTES} bytes").into());
        } else if self.partitions == 1 && self.lent.is_empty() {
            return Ok(());
        }
        let key = (self.caller.db, name.clone());
        if slot::place_of(name, self.partitions) != self.place && !self.borrowed.contains(&key) {
            return Err(Halt::Needs(key).into());
        }
        self.lent.get(&key).map_or(Ok(()), |holder| Err(Halt::Locked(*holder).into()))
    }

    /// As it is stored, expired or not.
    pub fn peek(&mut self, name: &[u8]) -> Result<Option<Object>> {
        self.spell(name);
        Ok(self.store.cell(&self.scratch)?.map(decode).transpose()?.map(|(object, _)| object))
    }

    /// Deletes a key whose time is over, or so many of its fields.
    fn expire(&mut self, name: &Bytes, object: Object, most: u64) -> Result<()> {
        self.lapses += 1;
        if object.expires_at.is_none_or(|at| at >= self.now()) {
            return hash_ttl::expire_fields(self, name, object, most);
        }
        self.remove(name, object)?;
        self.expired_keys += 1;
        self.changed(name, Class::Expired, "expired");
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
            None => self.notify(name, Class::New, "new"),
        }
        self.spell(name);
        let length = self.scratch.len();
        new.write(&mut self.scratch);
        self.scratch.extend_from_slice(short);
        self.store.put_cell(&self.scratch[..length], &self.scratch[length..])?;
        self.account(name, old, Some(new))
    }

    fn unlink(&mut self, name: &Bytes, object: Object) -> Result<()> {
        self.spell(name);
        self.store.delete_cell(&self.scratch)?;
        self.account(name, Some(object), None)
    }

    /// Keeps a database's counts and its tree of deadlines.
    fn account(&mut self, name: &[u8], old: Option<Object>, new: Option<Object>) -> Result<()> {
        let expires = |one: Option<Object>| u64::from(one.is_some_and(|o| o.expires_at.is_some()));
        let database = self.database();
        database.keys = database.keys + u64::from(new.is_some()) - u64::from(old.is_some());
        database.expiring = database.expiring + expires(new) - expires(old);
        let (deadlines, [was, is]) = (Tree(database.id), [old, new].map(|one| one?.deadline()));
        let entry = |at: u64| [&at.to_be_bytes(), name].concat();
        if let Some(at) = was.filter(|_| was != is) {
            deadlines.remove(self, &entry(at))?;
        }
        if let Some(at) = is.filter(|_| was != is) {
            deadlines.put(self, &entry(at), &[])?;
        }
        Ok(())
    }

    /// These keys, each in its database, may be wanted soon. Here the waits for memory overlap.
    pub fn prefetch<'a>(&mut self, keys: impl Iterator<Item = (u32, &'a [u8])>) {
        let (mut hashes, mut count) = ([0; 64], 0);
        for (db, name) in keys.filter(|(_, name)| name.len() <= MAX_PREFETCHED_BYTES) {
            let Some(database) = self.head.databases.0.get(db as usize) else { continue };
            self.spell_in(database.id, name);
            hashes[count] = self.cache.hash(&self.scratch);
            count = (count + 1) % hashes.len();
            if count == 0 {
                self.cache.prefetch_keys(&hashes);
            }
        }
        self.cache.prefetch_keys(&hashes[..count]);
    }

    /// Puts the key of this key's cell into `scratch`.
    fn spell(&mut self, name: &[u8]) {
        let id = self.database().id;
        self.spell_in(id, name);
    }

    fn spell_in(&mut self, id: u64, name: &[u8]) {
        self.scratch.clear();
        self.scratch.push(KEY);
        put_number(&mut self.scratch, id);
        self.scratch.extend_from_slice(&order_of(name));
        self.scratch.extend_from_slice(name);
    }
}

const MAX_PREFETCHED_BYTES: usize = 128;

fn decode(cell: &[u8]) -> Result<(Object, &[u8])> {
    Ok(Object::read(cell).ok_or_else(|| damaged("cannot decode a key"))?)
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
