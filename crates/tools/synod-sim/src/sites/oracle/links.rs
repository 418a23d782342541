//! What links transfer according to the specification, and the checks of batches and version vectors.

use std::collections::BTreeSet;
use std::ops::BitOr;

use synod_resp::sites::{Batch, Change, LinkId, Position, SiteId, VersionVector};

use super::knowledge::Knowledge;
use super::model::{KEYS, Oracle, SiteModel, State};
use super::writes::{Element, Type, Writes};

#[derive(Clone)]
pub struct LinkEnd {
    name: String,
    peer: SiteId,
    cursor: Position,
    /// By key, the writes whose tombstones this site may be unable to send.
    pub forgettable: [Writes; KEYS.len()],
    /// By key, the writes that counted when this end was created.
    initial: [Writes; KEYS.len()],
    /// By key, the writes that have arrived since it was last merged.
    staged: [Writes; KEYS.len()],
}

impl SiteModel {
    /// The ID of the linked site with this name.
    pub fn peer(&self, name: &str) -> Option<SiteId> {
        self.links.values().find(|end| end.name == name).map(|end| end.peer)
    }

    pub fn on_restore(&mut self, new_id: SiteId) {
        self.deletes_for.insert(std::mem::replace(&mut self.id, new_id));
        self.links.clear();
    }

    /// Once all links are idle, a write that one site has cancelled is no longer uncertain at another.
    pub fn on_converged(&mut self, other: &SiteModel) {
        for (ours, theirs) in self.keys.iter_mut().zip(other.keys) {
            ours.cancel(theirs.cancelled());
        }
    }
}

impl Oracle {
    pub fn on_link(&mut self, site: &mut SiteModel, link: LinkId, name: &str, peer: SiteId) {
        if site.links.contains_key(&link) {
            return;
        }
        let forgettable = site.keys.map(|known| known.may_be_cancelled);
        for (history, writes) in self.keys.iter_mut().zip(forgettable) {
            history.forgettable |= writes;
        }
        let (cursor, initial) = (Position::default(), site.keys.map(|known| known.uncancelled()));
        site.links.retain(|_, end| end.name != name);
        let (name, staged) = (name.into(), Default::default());
        site.links.insert(link, LinkEnd { name, peer, cursor, forgettable, initial, staged });
        site.deletes_for.remove(&peer);
    }

    pub fn on_unlink(&mut self, site: &mut SiteModel, name: &str) {
        site.deletes_for.extend(site.peer(name));
        site.links.retain(|_, end| end.name != name);
        (0..KEYS.len()).for_each(|key| self.apply_deadline(site, key));
    }

    /// Returns the sender's state, as far as this link can convey it.
    pub fn on_batch(&mut self, sender: &SiteModel, batch: &Batch) -> State {
        let (before, mut rows) = (self.state_at(sender.id, batch.after.number), BTreeSet::new());
        for change in &batch.changes {
            let (key, writes) = self.row_of(change);
            // The row of a key follows those of its members.
            let writes = if change.member.is_empty() { !0 } else { writes };
            let now = sender.keys[key].restricted_to(writes);
            // The tombstone of an amount changes once more, when it is closed.
            let may_have_changed = now != before[key].restricted_to(writes)
                || now.uncertain() | (self.keys[key].forgettable & writes) != 0
                || self.keys[key].amounts(now.may_be_cancelled) != 0;
            self.require(
                may_have_changed && rows.insert((key, &change.member)),
                "site-resend",
                || format!("site {} sends {change:?} after {}", sender.id, batch.after.number),
            );
        }
        let mut state = sender.keys;
        for (known, forgettable) in state.iter_mut().zip(sender.links[&batch.link].forgettable) {
            known.seen &= !forgettable;
        }
        state
    }

    /// `cursor` is the site's response, and `is_staged` tells the keys that it has not merged.
    pub fn on_merge(
        &mut self,
        site: &mut SiteModel,
        batch: &Batch,
        sent: &State,
        cursor: Position,
        is_staged: [bool; KEYS.len()],
    ) {
        let end = site.links.get_mut(&batch.link).expect("a batch for an unknown link is refused");
        let is_taken = end.cursor == batch.after;
        if is_taken {
            end.cursor = batch.up_to;
        }
        self.require(cursor == end.cursor, "site-cursor", || {
            format!("site {} is at {cursor:?}, not {:?}, after {batch:?}", site.id, end.cursor)
        });
        if !is_taken {
            return self.count("batches_stale");
        }
        let (peer, initial) = (end.peer, end.initial);
        self.count(if batch.is_complete { "batches_complete" } else { "batches_partial" });
        let (mut arrived, mut is_whole) = (end.staged, [batch.is_complete; KEYS.len()]);
        for change in &batch.changes {
            let (key, writes) = self.row_of(change);
            arrived[key] |= writes;
            is_whole[key] |= change.member.is_empty();
        }
        for key in 0..KEYS.len() {
            if is_whole[key] && is_staged[key] {
                // A key may wait for the link's first version vector.
                let what = || format!("{:?} is not merged after {batch:?}", KEYS[key]);
                self.require(batch.seen.is_empty(), "site-vector", what);
                self.count("keys_staged");
                is_whole[key] = false;
            }
        }
        end.staged = std::array::from_fn(|key| if is_whole[key] { 0 } else { arrived[key] });
        if end.staged.iter().any(|writes| *writes != 0) {
            self.count("members_staged");
        }
        for key in (0..KEYS.len()).filter(|key| is_whole[*key]) {
            let forgotten = site.links[&batch.link].forgettable[key] & site.keys[key].cancelled();
            if forgotten & arrived[key] & sent[key].uncancelled() != 0 {
                self.count("deleted_writes_resent");
            }
            // Whatever the batches have left out, the site must now behave as if it had it.
            self.transfer(site, key, sent[key]);
        }
        if let Some(number) = batch.seen.get(&peer) {
            // The sender has received the initial writes, and has recreated their tombstones.
            for (key, theirs) in self.state_at(peer, *number).iter().enumerate() {
                site.keys[key].cancel(theirs.cancelled() & initial[key]);
            }
        }
        batch.seen.iter().for_each(|(origin, number)| self.check_vector(site, *origin, *number));
    }

    /// A site that accepts a token must also have the deletions whose tombstones were never sent to it.
    pub fn on_token_accepted(&mut self, site: &mut SiteModel, origin: SiteId, number: u64) {
        self.check_vector(site, origin, number);
        for (key, theirs) in self.state_at(origin, number).iter().enumerate() {
            let ours = &mut site.keys[key];
            let undeleted = theirs.cancelled() & ours.uncancelled();
            self.require(undeleted == 0, "site-token", || {
                let (id, name) = (site.id, KEYS[key]);
                format!("site {id} accepts {origin}-{number}, but has deleted writes to {name:?}")
            });
            // The next read then checks the uncertain ones.
            ours.cancel(theirs.cancelled());
        }
    }

    /// Checks the claim that the site has the whole state that `origin` had at this change number.
    pub fn check_vector(&mut self, site: &SiteModel, origin: SiteId, number: u64) {
        if origin == site.id || number == 0 {
            return;
        }
        self.count("vector_checks");
        let is_committed =
            self.states.range((origin, number)..=(origin, u64::MAX)).next().is_some();
        let claim = || format!("site {} is said to have {origin} up to {number}", site.id);
        self.require(is_committed, "site-vector", || {
            format!("{}, which is not committed", claim())
        });
        for (key, theirs) in self.state_at(origin, number).iter().enumerate() {
            let (history, ours) = (&self.keys[key], site.keys[key]);
            let missing = theirs.seen & !(ours.seen | ours.may_be_cancelled);
            let undeleted = theirs.cancelled() & ours.uncancelled() & !history.forgettable;
            let wrong = Vec::from_iter(history.iter(missing | undeleted).cloned());
            self.require(wrong.is_empty(), "site-vector", || {
                format!("{}, but lacks {wrong:?} of {:?} or their deletion", claim(), KEYS[key])
            });
        }
    }

    /// The IDs of all sites that have written.
    pub fn writers(&self) -> BTreeSet<SiteId> {
        self.keys.iter().flat_map(|history| &history.writes).map(|write| write.site).collect()
    }

    /// The rows of this site with a cancelled write that its version vector does not cover. After a restore,
    /// the entry of the former ID never grows again, so their tombstones stay.
    pub fn uncovered_rows(&self, site: &SiteModel, vector: &VersionVector) -> u64 {
        self.count_rows(|key| {
            let uncovered = |(writer, number): (&SiteId, &u64)| {
                self.keys[key].written_by(*writer) & !self.state_at(*writer, *number)[key].seen
            };
            site.keys[key].may_be_cancelled & vector.iter().map(uncovered).fold(0, BitOr::bitor)
        })
    }

    /// The rows with an amount from an ID that no site has any more. Nobody can close their tombstones.
    pub fn open_rows(&self, current_ids: &[SiteId]) -> u64 {
        self.count_rows(|key| {
            let history = &self.keys[key];
            let current = current_ids.iter().map(|id| history.written_by(*id));
            history.amounts(!current.fold(0, BitOr::bitor))
        })
    }

    fn count_rows(&self, writes_of: impl Fn(usize) -> Writes) -> u64 {
        let rows_of = |key: usize| {
            let rows = self.keys[key].iter(writes_of(key)).map(|write| match write.element {
                Element::Member(kind, member) => (kind, member),
                Element::Deadline => (Type::String, 0),
            });
            BTreeSet::from_iter(rows).len() as u64
        };
        (0..KEYS.len()).map(rows_of).sum()
    }

    fn transfer(&mut self, site: &mut SiteModel, key: usize, sent: Knowledge) {
        let (before, known) = (site.keys[key], &mut site.keys[key]);
        known.merge(sent);
        // Only the version vector may record these.
        let unseen = known.may_be_cancelled & !known.seen;
        site.links.values_mut().for_each(|end| end.forgettable[key] |= unseen);
        if *known != before || known.uncertain() != 0 {
            self.apply_deadline(site, key);
        }
    }

    fn state_at(&self, site: SiteId, number: u64) -> State {
        let latest = self.states.range((site, 0)..=(site, number)).next_back();
        latest.map(|(_, state)| *state).unwrap_or_default()
    }

    /// The key of a change, and all writes to its elements.
    fn row_of(&self, change: &Change) -> (usize, Writes) {
        let key = KEYS.iter().position(|(db, name)| *db == change.db && change.key == name);
        let key = key.expect("only merging keys are replicated");
        let elements = match change.member[..] {
            [] => [Element::Member(Type::String, 0), Element::Deadline],
            [kind @ 1..=3, digit] => {
                let kind = [Type::Hash, Type::Set, Type::SortedSet][usize::from(kind) - 1];
                [Element::Member(kind, digit - b'0'); 2]
            }
            _ => panic!("no client has written {change:?}"),
        };
        (key, self.keys[key].select(|element| elements.contains(&element)))
    }
}
