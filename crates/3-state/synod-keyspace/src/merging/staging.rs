//! [`Staging`]: the changes that have arrived over a link but cannot be merged yet. Those are members before
//! the row of their key, and whole keys during the link's first exchange.
//!
//! They are not part of this site's state: no command sees them, and no batch relays them.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_resp::partition::DbKey;
use synod_resp::sites::LinkId;

use super::{Element, Member, decode_elements, encode_elements};
use crate::error::{Result, corruption};
use crate::header::STAGING;
use crate::store::Store;
use crate::tree::Tree;

/// Every method stores its change at once.
#[derive(Default)]
pub(crate) struct Staging {
    /// The ID of a tree for each link that has staged changes.
    trees: BTreeMap<LinkId, u64>,
    unfinished: Option<KeyMerge>,
}

/// The merge of one key from one link.
#[derive(Clone)]
pub(crate) struct KeyMerge {
    pub link: LinkId,
    pub key: DbKey,
    /// The key had a TTL at either site.
    pub had_ttl: bool,
}

/// How many more staged rows and members one step may merge.
pub(crate) struct Budget {
    pub rows: usize,
    pub bytes: usize,
}

wire!(struct Staging { trees, unfinished });
wire!(struct KeyMerge { link, key, had_ttl });

/// The first byte of an item's key. A `KEY` item has the ID under which the other items of that key are.
const KEY: u8 = 0;
const MEMBER: u8 = 1;
const ROW: u8 = 2;

impl Staging {
    /// The merge that needs further steps. Until it ends, commands on its key wait, and so do all batches.
    #[inline]
    pub fn unfinished(&self) -> Option<&KeyMerge> {
        self.unfinished.as_ref()
    }

    #[inline]
    pub fn is_unfinished(&self, db: u32, name: &Bytes) -> bool {
        self.unfinished().is_some_and(|merge| merge.key.0 == db && merge.key.1 == name)
    }

    pub fn set_unfinished(&mut self, store: &mut Store, merge: Option<KeyMerge>) -> Result<()> {
        self.unfinished = merge;
        self.save(store)
    }

    pub fn is_empty(&self) -> bool {
        self.trees.is_empty() && self.unfinished.is_none()
    }

    pub fn has_link(&self, link: LinkId) -> bool {
        self.trees.contains_key(&link)
    }

    pub fn has_key(&self, store: &mut Store, link: LinkId, key: &DbKey) -> Result<bool> {
        Ok(self.find(store, link, key)?.is_some())
    }

    /// Adds changes to one key. They must be newer than the staged ones, which they may replace.
    pub fn put(
        &mut self,
        store: &mut Store,
        link: LinkId,
        key: &DbKey,
        row: Option<&[Element; 2]>,
        members: &[(Member, Element)],
    ) -> Result<()> {
        if self.tree_of(link).is_none() {
            self.trees.insert(link, store.header.new_ids(1));
            self.save(store)?;
        }
        let known = self.find(store, link, key)?;
        let (tree, id) =
            known.unwrap_or_else(|| (Tree(self.trees[&link]), store.header.new_ids(1)));
        tree.put(store, &key_item(key), &id.to_bytes())?;
        if let Some([value, deadline]) = row {
            let mut state = Vec::with_capacity(64);
            encode_elements(&[value, deadline], &mut state);
            tree.put(store, &row_item(id), &state)?;
        }
        for (member, element) in members {
            let item = [&member_prefix(id)[..], &[element.is_live().into()], &member.0].concat();
            let mut state = Vec::with_capacity(64);
            encode_elements(&[element], &mut state);
            tree.put(store, &item, &state)?;
        }
        Ok(())
    }

    /// Removes the value and the deadline of a key, if they are staged.
    pub fn take_row(
        &mut self,
        store: &mut Store,
        merge: &KeyMerge,
        budget: &mut Budget,
    ) -> Result<Option<[Element; 2]>> {
        let Some((tree, id)) = self.find(store, merge.link, &merge.key)? else { return Ok(None) };
        let Some(state) = tree.remove(store, &row_item(id))? else { return Ok(None) };
        budget.spend(merge.key.1.len() + state.len());
        Ok(Some(decode_elements(&state).ok_or_else(|| corruption("cannot decode a staged row"))?))
    }

    /// Removes as many members of a key as the budget allows, and also returns whether that was all. Deleted
    /// members come first, so that a key is emptied before one that replaces it is filled.
    pub fn take(
        &mut self,
        store: &mut Store,
        merge: &KeyMerge,
        budget: &mut Budget,
    ) -> Result<(Vec<(Member, Element)>, bool)> {
        let mut members = Vec::new();
        let Some((tree, id)) = self.find(store, merge.link, &merge.key)? else {
            return Ok((members, true));
        };
        let prefix = member_prefix(id);
        let ranks = tree.rank(store, &prefix)?..tree.rank(store, &member_prefix(id + 1))?;
        let mut walk = tree.walk(ranks.clone(), false);
        while !budget.is_spent()
            && let Some(item) = walk.next(store)?
        {
            // The change index repeats the key's name for each member.
            budget.spend(merge.key.1.len() + item.key.len() + item.value.len());
            let (member, [element]) = Member::parse(item.key.slice(prefix.len() + 1..))
                .zip(decode_elements(&item.value))
                .ok_or_else(|| corruption("cannot decode a staged member"))?;
            members.push((member, element));
        }
        let end = ranks.start + members.len() as u64;
        tree.remove_ranks(store, ranks.start..end)?;
        if end == ranks.end {
            tree.remove(store, &key_item(&merge.key))?;
        }
        if tree.is_empty(store)? {
            self.remove_link(store, merge.link)?;
        }
        Ok((members, end == ranks.end))
    }

    /// Any key that has staged changes from this link.
    pub fn first_key(&self, store: &mut Store, link: LinkId) -> Result<Option<DbKey>> {
        let Some(tree) = self.tree_of(link) else { return Ok(None) };
        match tree.at(store, 0)?.as_ref().map(|item| &item.key[..]) {
            Some([KEY, db, name @ ..]) => Ok(Some(((*db).into(), Bytes::copy_from_slice(name)))),
            _ => Err(corruption("staged changes lack their key").into()),
        }
    }

    pub fn trees(&self) -> impl Iterator<Item = (LinkId, Tree)> {
        self.trees.iter().map(|(link, id)| (*link, Tree(*id)))
    }

    /// Its tree must be empty.
    pub fn remove_link(&mut self, store: &mut Store, link: LinkId) -> Result<()> {
        self.trees.remove(&link);
        self.save(store)
    }

    /// The link's tree, and the key's ID in it.
    fn find(&self, store: &mut Store, link: LinkId, key: &DbKey) -> Result<Option<(Tree, u64)>> {
        let Some(tree) = self.tree_of(link) else { return Ok(None) };
        let Some(id) = tree.get(store, &key_item(key))? else { return Ok(None) };
        Ok(Some((tree, u64::from_bytes(id)?)))
    }

    fn tree_of(&self, link: LinkId) -> Option<Tree> {
        self.trees.get(&link).copied().map(Tree)
    }

    fn save(&self, store: &mut Store) -> Result<()> {
        match self.is_empty() {
            true => store.delete_cell(&[STAGING]),
            false => store.put_cell(&[STAGING], &self.to_bytes()),
        }
    }
}

impl Budget {
    pub fn is_spent(&self) -> bool {
        self.rows == 0 || self.bytes == 0
    }

    fn spend(&mut self, bytes: usize) {
        (self.rows, self.bytes) = (self.rows.saturating_sub(1), self.bytes.saturating_sub(bytes));
    }
}

fn key_item((db, name): &DbKey) -> Vec<u8> {
    [&[KEY, *db as u8], &name[..]].concat()
}

fn member_prefix(id: u64) -> Vec<u8> {
    [&[MEMBER][..], &id.to_be_bytes()].concat()
}

fn row_item(id: u64) -> Vec<u8> {
    [&[ROW][..], &id.to_be_bytes()].concat()
}
