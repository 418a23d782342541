//! Provisional deadlines. Each deadline is two writes: the provisional one, and then the real one,
//! which cancels it. Only an incomplete batch separates them.
//!
//! The oracle knows when a site may have a fallback deadline, and predicts no reply for that key meanwhile.
//! `synod-keyspace/src/tests/site_deadlines.rs` checks what a fallback does.

use bytes::Buf;
use prost::encoding::decode_varint;
use synod_resp::sites::Change;

use super::knowledge::Knowledge;
use super::model::{Oracle, SiteModel};
use super::writes::{Element, KeyHistory, NEVER, Writes};

struct Share {
    is_cancelled: bool,
    /// Of a share in a deadline.
    is_provisional: bool,
}

impl Oracle {
    /// What a row of an incomplete batch conveys, if its sender knows `sent` about its elements.
    pub(super) fn conveyed(
        &mut self,
        key: usize,
        change: &Change,
        mut sent: Knowledge,
    ) -> Knowledge {
        if !change.member.is_empty() || change.state.is_empty() {
            return sent;
        }
        let mut state = &change.state[..];
        let [value, deadline] = [(); 2].map(|()| take_shares(&mut state));
        if deadline.iter().any(|share| !share.is_cancelled && !share.is_provisional) {
            return sent;
        }
        let deadlines = self.keys[key].select(|element| element == Element::Deadline);
        if value.is_empty() && sent.may_count & !deadlines != 0 {
            self.count("strings_left_out");
            sent = sent.restricted_to(deadlines);
        }
        if !deadline.iter().any(|share| share.is_provisional) {
            return sent;
        }
        self.count("deadlines_provisional");
        self.keys[key].to_provisional(sent)
    }

    /// A site decides about fallbacks whenever it merges the row of a key.
    pub(super) fn on_key_row(&mut self, site: &mut SiteModel, key: usize, before: Knowledge) {
        let (history, known) = (&mut self.keys[key], site.keys[key]);
        let contents = history.select(|element| element != Element::Deadline);
        let finite = history.select_writes(|own| own.deadline_ms().is_some_and(|at| at != NEVER));
        let had_fallback = site.may_have_fallback[key];
        site.may_have_fallback[key] = known.uncancelled() & history.assigned_deadlines() == 0
            && history.unreplaced(known) & finite != 0
            && known.may_count & contents != 0
            && (had_fallback || history.may_lack_share(known));
        history.may_have_had_fallback |= site.may_have_fallback[key];
        if had_fallback || before.may_count & finite != 0 {
            self.allow_early_deletion(site, key, contents);
        }
    }

    /// A member may be deleted as it arrives, if a later write of its site to the deadline is cancelled.
    pub(super) fn on_member_row(&mut self, site: &mut SiteModel, key: usize, writes: Writes) {
        let history = &self.keys[key];
        let deadlines = history.select(|element| element == Element::Deadline);
        let cancelled = site.keys[key].may_be_cancelled & deadlines & !history.provisional;
        self.allow_early_deletion(site, key, history.followed_by(writes, cancelled));
    }

    /// Without a deadline or "never", a key may lose deleted writes before their tombstones arrive.
    fn allow_early_deletion(&mut self, site: &mut SiteModel, key: usize, writes: Writes) {
        let counting = site.keys[key].uncancelled();
        if counting & writes == 0 || counting & self.keys[key].assigned_deadlines() != 0 {
            return;
        }
        let deleted = self.states.values().fold(0, |all, own| all | own[key].may_be_cancelled);
        if counting & writes & deleted != 0 {
            site.keys[key].may_be_cancelled |= counting & writes & deleted;
            self.count("deletions_early");
            self.apply_deadline(site, key);
        }
    }
}

/// Reads an element (`synod-keyspace/src/merging/encoding.rs`).
fn take_shares(state: &mut &[u8]) -> Vec<Share> {
    let number = |state: &mut &[u8]| decode_varint(state).expect("a site sends valid elements");
    let skip = |state: &mut &[u8], count| (0..count).for_each(|_| _ = number(state));
    let mut shares = Vec::new();
    for _ in 0..number(state) {
        let flags = state.get_u8();
        let [has_id, has_value, has_sum, has_cut] = [1, 2, 4, 8].map(|bit| flags & bit != 0);
        if has_id {
            state.advance(8);
            skip(state, 1);
        }
        if has_value {
            let length = number(state);
            state.advance(length as usize);
            skip(state, 1);
        }
        let [_, _, high_sum] = [(); 3].map(|()| if has_sum { number(state) } else { 0 });
        let is_cancelled = has_cut && number(state) == 0;
        if has_cut && !is_cancelled {
            skip(state, 2);
        }
        shares.push(Share { is_cancelled, is_provisional: high_sum != 0 });
    }
    shares
}

impl KeyHistory {
    /// Replaces the last real deadline of each site, if it may count, by its provisional one.
    fn to_provisional(&self, known: Knowledge) -> Knowledge {
        let real = known.may_count & self.provisional << 1;
        let real = real & !self.extended_by(real, known.may_count);
        let replace = |set| set & !(real | real >> 1) | (set & real) >> 1;
        Knowledge {
            seen: replace(known.seen),
            may_count: replace(known.may_count),
            may_be_cancelled: replace(known.may_be_cancelled) | known.may_be_cancelled & real,
        }
    }

    /// The provisional deadlines that may have arrived without their real one.
    fn unreplaced(&self, known: Knowledge) -> Writes {
        (known.may_count | known.may_be_cancelled) & self.provisional & !(known.seen >> 1)
    }

    /// Whether a write may count although no write of its site to the deadline does.
    fn may_lack_share(&self, known: Knowledge) -> bool {
        let deadlines = self.select(|element| element == Element::Deadline);
        let has_share =
            |site| self.iter(known.uncancelled() & deadlines).any(|own| own.site == site);
        self.iter(known.may_count & !deadlines).any(|write| !has_share(write.site))
    }

    /// A real deadline cancels its provisional one without a tombstone that a link could miss.
    pub fn cancel_replaced(&self, known: &mut Knowledge) {
        let replaced = known.seen >> 1 & self.provisional;
        known.merge(Knowledge { seen: replaced, may_count: 0, may_be_cancelled: replaced });
    }
}
