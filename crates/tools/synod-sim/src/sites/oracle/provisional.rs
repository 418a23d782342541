//! Provisional deadlines. Each deadline is two writes: the provisional one, and then the real one,
//! which cancels it. Only an incomplete batch separates them.
//! Until the real one arrives, a cancelled provisional one is the fallback for a key without a deadline.

use bytes::Buf;
use prost::encoding::decode_varint;
use synod_resp::sites::Change;

use super::knowledge::Knowledge;
use super::model::Oracle;
use super::writes::{Element, KeyHistory, NEVER, Write, Writes};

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
    pub fn unreplaced(&self, known: Knowledge) -> Writes {
        (known.may_count | known.may_be_cancelled) & self.provisional & !(known.seen >> 1)
    }

    /// Adds the fallback deadlines, if they apply.
    pub fn with_fallbacks(&self, known: Knowledge, uncancelled: Writes) -> Writes {
        let fallbacks = self.unreplaced(known);
        let applies = uncancelled != 0
            && self.iter(uncancelled).all(|write| write.element != Element::Deadline)
            && self.iter(fallbacks).all(is_finite);
        if applies { uncancelled | fallbacks } else { uncancelled }
    }

    /// Whether a dropped tombstone decides which fallbacks apply.
    pub fn are_fallbacks_uncertain(&self, known: Knowledge) -> bool {
        let fallbacks = self.unreplaced(known);
        fallbacks & (!known.seen | known.may_be_cancelled >> 1) != 0
            && known.may_count != 0
            && self.iter(fallbacks).any(is_finite)
            && self.iter(known.uncancelled()).all(|write| write.element != Element::Deadline)
    }

    /// A real deadline cancels its provisional one without a tombstone that a link could miss.
    pub fn cancel_replaced(&self, known: &mut Knowledge) {
        let replaced = known.seen >> 1 & self.provisional;
        known.merge(Knowledge { seen: replaced, may_count: 0, may_be_cancelled: replaced });
    }
}

fn is_finite(deadline: &Write) -> bool {
    deadline.deadline_ms().is_some_and(|at| at != NEVER)
}
