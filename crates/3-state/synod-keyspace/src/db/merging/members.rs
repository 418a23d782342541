//! The members of a merging key. Deleted ones are in a tree of their own, so that they slow nothing down.

use synod_resp::sites::LinkId;

use super::KeyRecord;
use crate::db::Db;
use crate::error::{Result, corruption};
use crate::kind::Kind;
use crate::merging::index::{Entry, Row};
use crate::merging::{Element, Member, OpenTombstones, decode_elements, encode_elements};
use crate::patch::{put_varint, take_varint};
use crate::tree::{Item, Tree};

/// A member as it was loaded.
pub(crate) struct MemberRecord {
    pub member: Member,
    pub element: Element,
    entry: Entry,
    tree: Option<Tree>,
}

impl KeyRecord {
    pub fn member(&self, db: &mut Db, member: Member) -> Result<MemberRecord> {
        for tree in self.member_trees().into_iter().flatten() {
            if let Some(value) = tree.get(db, &member.0)? {
                return decode(tree, Item { key: member.0, value });
            }
        }
        Ok(MemberRecord {
            member,
            element: Element::default(),
            entry: Entry::default(),
            tree: None,
        })
    }

    /// The uncancelled member of this rank. They are ordered by type and name.
    pub fn live_member(&self, db: &mut Db, rank: u64) -> Result<Option<MemberRecord>> {
        let Some([live, _]) = self.member_trees() else { return Ok(None) };
        live.at(db, rank)?.map(|item| decode(live, item)).transpose()
    }

    /// The type that the key shows, and how many members have that type.
    pub fn visible_kind(&self, db: &mut Db) -> Result<Option<(Kind, u64)>> {
        if self.value.is_live() {
            return Ok(Some((Kind::String, 0)));
        }
        let Some([live, _]) = self.member_trees() else { return Ok(None) };
        for kind in [Kind::Hash, Kind::Set, Kind::SortedSet] {
            if let count @ 1.. = live.rank(db, &[Member::new(kind, &[]).0[0] + 1])? {
                return Ok(Some((kind, count)));
            }
        }
        Ok(None)
    }

    /// Stores a changed member under a new number. `source` is the link that need not get it, or 0.
    pub fn save_member(
        &mut self,
        db: &mut Db,
        own: &mut MemberRecord,
        source: LinkId,
    ) -> Result<()> {
        own.entry.remove(db)?;
        let (number, has_tombstones) = (db.site.next_write().number, own.element.has_tombstones());
        own.entry = Entry { number, has_tombstones };
        let row = Row::encode(source, db.caller.db, &self.name, &own.member.0);
        own.entry.append(db, &row)?;
        self.renumber(source);
        self.store_member(db, own)
    }

    /// Closes or drops the tombstones of a member that all linked sites have acknowledged. Returns whether
    /// anything changed.
    pub fn collect_member_tombstones(
        &mut self,
        db: &mut Db,
        member: Member,
        open: OpenTombstones,
    ) -> Result<bool> {
        let mut own = self.member(db, member)?;
        if let Some(source) = own.element.close_tombstones(&db.site) {
            return self.save_member(db, &mut own, source).map(|()| true);
        } else if !own.element.drop_tombstones(&db.site, open) {
            return Ok(false);
        } else if own.element.is_empty() {
            own.entry.remove(db)?;
        } else if !own.element.has_tombstones() {
            own.entry.on_tombstones_dropped(db)?;
        }
        self.store_member(db, &mut own).map(|()| true)
    }

    pub(super) fn release_empty_trees(&mut self, db: &mut Db) -> Result<()> {
        if let Some([live, deleted]) = self.member_trees()
            && live.is_empty(db)?
            && deleted.is_empty(db)?
        {
            self.trees = 0;
        }
        Ok(())
    }

    fn store_member(&mut self, db: &mut Db, own: &mut MemberRecord) -> Result<()> {
        if self.trees == 0 {
            self.trees = db.header.new_ids(2);
        }
        let tree = Tree(self.trees + u64::from(!own.element.is_live()));
        let old = std::mem::replace(&mut own.tree, (!own.element.is_empty()).then_some(tree));
        if let Some(old) = old.filter(|_| old != own.tree) {
            old.remove(db, &own.member.0)?;
        }
        if own.tree.is_some() {
            let mut bytes = Vec::with_capacity(64);
            put_varint(&mut bytes, own.entry.number);
            encode_elements(&[&own.element], &mut bytes);
            tree.put(db, &own.member.0, &bytes)?;
        }
        Ok(())
    }

    /// The uncancelled members, and the deleted ones.
    fn member_trees(&self) -> Option<[Tree; 2]> {
        (self.trees > 0).then_some([Tree(self.trees), Tree(self.trees + 1)])
    }
}

fn decode(tree: Tree, item: Item) -> Result<MemberRecord> {
    let mut bytes = &item.value[..];
    let decoded = take_varint(&mut bytes).zip(decode_elements(bytes));
    let (number, [element]) =
        decoded.ok_or_else(|| corruption("cannot decode a merging member"))?;
    let entry = Entry { number, has_tombstones: element.has_tombstones() };
    Ok(MemberRecord { member: Member(item.key), element, entry, tree: Some(tree) })
}
