//! [`KeyRecord`]: the replicated state of a merging key, stored beside the visible key.

use bytes::Bytes;
use synod_resp::number;
use synod_resp::sites::LinkId;

use crate::db::Db;
use crate::error::{Result, corruption};
use crate::header::MERGING_KEY;
use crate::kind::Kind;
use crate::merging::index::{Entry, Row};
use crate::merging::{
    Element, OpenTombstones, Site, deadline_in, decode_elements, encode_elements,
};
use crate::patch::{put_varint, take_varint};
use crate::system_trees::HIDDEN_KEYS;

/// Members are stored as they change. The rest is stored by [`KeyRecord::save`].
#[derive(Default)]
pub(crate) struct KeyRecord {
    pub name: Bytes,
    pub value: Element,
    /// `merging/deadline.rs` describes its values.
    pub deadline: Element,
    /// The key has expired, and is not yet deleted.
    pub is_hidden: bool,
    was_hidden: bool,
    /// The winning value is empty here, and stands for the visible string.
    pub(super) is_value_omitted: bool,
    /// The ID of the first of the two member trees, or 0.
    pub(super) trees: u64,
    entry: Entry,
    /// `value` or `deadline` has changed. It holds the source of the new row.
    pub(super) change: Option<LinkId>,
    /// Members have changed. It holds their common source, or 0.
    member_change: Option<LinkId>,
}

const IS_HIDDEN: u8 = 1;
const IS_VALUE_OMITTED: u8 = 2;

impl KeyRecord {
    /// Enough for local writes, which never need the previous string.
    pub fn load(db: &mut Db, name: &Bytes) -> Result<KeyRecord> {
        encode_key(db, name);
        let record = db.store.cell(&db.scratch)?.map_or_else(|| Some(Self::default()), decode);
        let record = record.ok_or_else(|| corruption("cannot decode a merging key"))?;
        Ok(KeyRecord { name: name.clone(), ..record })
    }

    /// The visible key must be unchanged since the record was saved.
    pub fn load_with_value(db: &mut Db, name: &Bytes) -> Result<KeyRecord> {
        let mut record = KeyRecord::load(db, name)?;
        if std::mem::take(&mut record.is_value_omitted) {
            let both = db.peek(name)?.zip(record.value.winner_mut());
            let (object, value) =
                both.ok_or_else(|| corruption("a merging key lacks its value"))?;
            *value = db.read_string(name, object, 0..u64::MAX)?.into();
        }
        Ok(record)
    }

    /// The visible key must be up to date, unless it is about to be removed.
    pub fn save(mut self, db: &mut Db) -> Result<()> {
        self.update_index(db)?;
        if self.is_hidden != self.was_hidden {
            let key = [&[db.caller.db as u8], &self.name[..]].concat();
            match self.is_hidden {
                true => HIDDEN_KEYS.put(db, &key, &[])?,
                false => HIDDEN_KEYS.remove(db, &key)?,
            };
        }
        self.release_empty_trees(db)?;
        encode_key(db, &self.name);
        if self.entry.number == 0 && self.trees == 0 {
            return db.store.delete_cell(&db.scratch);
        }
        // An increment changes the visible string, so a number must be kept.
        let may_omit = |value: &&mut Bytes| !self.is_hidden && number::float(value).is_none();
        if let Some(value) = self.value.winner_mut().filter(may_omit) {
            (*value, self.is_value_omitted) = (Bytes::new(), true);
        }
        let length = db.scratch.len();
        self.encode(&mut db.scratch);
        db.site.mark_database(db.caller.db);
        db.store.put_cell(&db.scratch[..length], &db.scratch[length..])
    }

    /// Merges another site's value and deadline.
    pub fn merge(&mut self, db: &Db, [value, deadline]: &[Element; 2], link: LinkId) {
        if self.value.merge(value, Kind::String, &db.site)
            | self.deadline.merge(deadline, Kind::String, &db.site)
        {
            let is_theirs = self.value == *value && self.deadline == *deadline;
            self.change = Some(if is_theirs { link } else { 0 });
        }
    }

    /// Recreates the dropped tombstones of another site's value and deadline.
    pub fn recreate_tombstones(&mut self, db: &Db, row: &[Element; 2]) {
        for (own, theirs) in [&mut self.value, &mut self.deadline].into_iter().zip(row) {
            if own.recreate_tombstones(theirs, Kind::String, &db.site) {
                self.change = Some(0);
            }
        }
    }

    /// Whether any element has changed since the record was loaded.
    pub fn has_changed(&self) -> bool {
        self.change.is_some() || self.member_change.is_some()
    }

    /// Makes [`KeyRecord::save`] move the key's row behind members from this source.
    pub fn renumber(&mut self, source: LinkId) {
        let is_common = self.member_change.is_none_or(|earlier| earlier == source);
        self.member_change = Some(if is_common { source } else { 0 });
    }

    /// Closes or drops the tombstones of the value and the deadline, which all linked sites have
    /// acknowledged. Returns whether anything changed.
    pub fn collect_tombstones(&mut self, site: &Site, open: OpenTombstones) -> bool {
        self.change = self.value.close_tombstones(site);
        self.change.is_some()
            || self.value.drop_tombstones(site, open) | self.deadline.drop_tombstones(site, open)
    }

    pub fn expires_at(&self) -> Option<u64> {
        self.deadline.expires_at()
    }

    pub fn is_expired(&self, db: &Db) -> bool {
        self.expires_at().is_some_and(|at| at < db.now())
    }

    /// Whether it is this site's job to delete the key when it expires.
    pub fn is_deleted_here(&self, db: &Db) -> bool {
        let (at, mut all) = (self.expires_at(), self.deadline.values());
        all.any(|(site, value)| Some(deadline_in(value)) == at && db.site.expires_for(site))
    }

    fn update_index(&mut self, db: &mut Db) -> Result<()> {
        // The row of a key tells the receiver that it has all changes to the members, so it goes with them.
        if let Some(common) = self.member_change {
            if self.change.is_none() && self.entry.number != 0 {
                self.change = Some(Row::at(db, self.entry.number)?.source);
            }
            self.change = self.change.map(|source| if source == common { source } else { 0 });
        }
        let has_tombstones = self.value.has_tombstones() || self.deadline.has_tombstones();
        match self.change {
            _ if self.value.is_empty() && self.deadline.is_empty() => self.entry.remove(db),
            Some(source) => {
                self.entry.remove(db)?;
                self.entry = Entry { number: db.site.next_write().number, has_tombstones };
                let row = Row::encode(source, db.caller.db, &self.name, &[]);
                self.entry.append(db, &row)
            }
            None if has_tombstones => Ok(()),
            None => self.entry.on_tombstones_dropped(db),
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
        put_varint(out, self.entry.number);
        out.push(flag(self.is_hidden, IS_HIDDEN) | flag(self.is_value_omitted, IS_VALUE_OMITTED));
        put_varint(out, self.trees);
        encode_elements(&[&self.value, &self.deadline], out);
    }
}

fn decode(mut cell: &[u8]) -> Option<KeyRecord> {
    let (number, flags) = (take_varint(&mut cell)?, *cell.split_off_first()?);
    let (trees, [value, deadline]) = (take_varint(&mut cell)?, decode_elements(cell)?);
    Some(KeyRecord {
        entry: Entry {
            number,
            has_tombstones: value.has_tombstones() || deadline.has_tombstones(),
        },
        value,
        deadline,
        is_hidden: flags & IS_HIDDEN != 0,
        was_hidden: flags & IS_HIDDEN != 0,
        is_value_omitted: flags & IS_VALUE_OMITTED != 0,
        trees,
        ..KeyRecord::default()
    })
}

fn encode_key(db: &mut Db, name: &[u8]) {
    db.scratch.clear();
    db.scratch.extend_from_slice(&[MERGING_KEY, db.caller.db as u8]);
    db.scratch.extend_from_slice(name);
}
