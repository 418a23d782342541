//! Writes a key's value to an RDB file, a few elements at a time.

use bytes::Bytes;
use synod_rdb::{FilePart, Layout};

use super::hashes::Field;
use super::members::member_of;
use super::{sorted_sets, streams};
use crate::db::{Db, Object};
use crate::error::Result;
use crate::kind::Kind;
use crate::tree::{Item, LargeValue};

pub(crate) struct RdbKey {
    pub layout: Layout,
    /// The bytes that must follow the last write. They are too many to read at once.
    pub unwritten: Option<LargeValue>,
    /// What must follow `unwritten`.
    pub trailer: Vec<u8>,
    name: Bytes,
    object: Object,
    /// In elements, or in bytes for a string.
    length: u64,
}

impl RdbKey {
    pub fn new(db: &mut Db, name: Bytes, object: Object) -> Result<Self> {
        let layout = match object.kind {
            Kind::String => {
                return Ok(RdbKey {
                    layout: Layout::String,
                    name,
                    object,
                    length: object.length,
                    unwritten: None,
                    trailer: Vec::new(),
                });
            }
            Kind::List => Layout::List,
            Kind::Set => Layout::Set,
            Kind::SortedSet => Layout::SortedSet,
            Kind::Hash if object.second_tree().is_empty(db)? => Layout::Hash(None),
            Kind::Hash => Layout::Hash(object.fields_expire_at),
            Kind::Stream => Layout::Stream,
        };
        Ok(RdbKey {
            layout,
            name,
            object,
            length: object.tree().len(db)?,
            unwritten: None,
            trailer: Vec::new(),
        })
    }

    /// Writes the elements from `offset` on, which is 0 at first. Returns where to continue, if at all.
    pub fn write(&mut self, db: &mut Db, offset: u64, out: &mut FilePart) -> Result<Option<u64>> {
        let RdbKey { layout, object, length, .. } = *self;
        if offset == 0 {
            out.begin_key(&self.name, object.expires_at, layout, length);
        }
        let step = match layout {
            Layout::String => STEP_BYTES,
            Layout::Stream => FilePart::STREAM_NODE_ENTRIES,
            Layout::SortedSet => SORTED_SET_STEP,
            Layout::List | Layout::Set | Layout::Hash(_) => u64::MAX,
        };
        let mut end = offset.saturating_add(step).min(length);
        match layout {
            Layout::String => out.raw(&db.read_string(&self.name, object, offset..end)?),
            Layout::Stream => {
                out.stream_entries(&streams::export_entries(db, object, offset..end)?);
                if end == length {
                    out.stream_end(&streams::export(db, object, 1)?, length);
                }
            }
            Layout::SortedSet => {
                for (member, score) in sorted_sets::within(db, object, offset..end)? {
                    out.scored(&member, score);
                }
            }
            Layout::List | Layout::Set | Layout::Hash(_) => {
                let items = self.items_from(db, offset)?;
                end = offset + items.len() as u64;
                self.write_items(items, out);
                if let Some(large) = self.unwritten {
                    self.trailer = out.set_last_length(layout, large.length as u64);
                }
            }
        }
        Ok((offset < end && end < length).then_some(end))
    }

    /// An item with a large value comes alone, and without the bytes that are then `unwritten`.
    fn items_from(&mut self, db: &mut Db, rank: u64) -> Result<Vec<Item>> {
        let mut walk = self.object.tree().walk(rank..self.length, false);
        let (mut items, mut bytes) = (Vec::new(), 0);
        while bytes < STEP_BYTES
            && let Some((item, large)) = walk.next_unread(db)?
        {
            if let Some(large) = large {
                if items.is_empty() {
                    let start = large.read(db, MAX_FIELD_HEADER_BYTES)?;
                    let header = match self.layout {
                        Layout::Hash(_) => start.len() - Field::read(&start).value.len(),
                        _ => 0,
                    };
                    items.push(Item { value: start.slice(..header), ..item });
                    self.unwritten = Some(large.skip(header));
                }
                break;
            }
            bytes += (ITEM_BYTES + item.key.len() + item.value.len()) as u64;
            items.push(item);
        }
        Ok(items)
    }

    fn write_items(&self, mut items: Vec<Item>, out: &mut FilePart) {
        match self.layout {
            Layout::Hash(earliest) => {
                // Redis keeps the order of a small hash.
                items.sort_by_cached_key(|item| Field::read(&item.value).rank);
                for item in &items {
                    let Field { value, expires_at, .. } = Field::read(&item.value);
                    let field = synod_rdb::Field { name: member_of(item), value, expires_at };
                    out.field(&field, earliest);
                }
            }
            Layout::Set => items.iter().for_each(|item| out.element(&member_of(item))),
            _ => items.iter().for_each(|item| out.element(&item.value)),
        }
    }
}

const STEP_BYTES: u64 = 128 * 1024;
const MAX_FIELD_HEADER_BYTES: usize = 20;
const ITEM_BYTES: usize = 16;
const SORTED_SET_STEP: u64 = 256;
