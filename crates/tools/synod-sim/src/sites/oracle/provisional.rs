//! Provisional deadlines. Each deadline is two writes: the provisional one, and then the real one,
//! which cancels it. Only an incomplete batch separates them.

use bytes::Buf;
use prost::encoding::decode_varint;
use synod_resp::sites::Change;

use super::knowledge::Knowledge;
use super::writes::KeyHistory;

/// Whether the row has deadlines, and all are provisional.
pub fn is_provisional_row(change: &Change) -> bool {
    if !change.member.is_empty() || change.state.is_empty() {
        return false;
    }
    let mut state = &change.state[..];
    let (_value, deadline) = (take_times(&mut state), take_times(&mut state));
    !deadline.is_empty() && deadline.iter().all(|time| *time == 2)
}

/// Skips an element (`synod-keyspace/src/merging/encoding.rs`), and returns the times of its assignments.
fn take_times(state: &mut &[u8]) -> Vec<u64> {
    let number = |state: &mut &[u8]| decode_varint(state).expect("a site sends valid elements");
    let skip = |state: &mut &[u8], count| (0..count).for_each(|_| _ = number(state));
    let mut times = Vec::new();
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
            times.push(number(state));
        }
        if has_sum {
            skip(state, 3);
        }
        if has_cut && number(state) > 0 {
            skip(state, 2);
        }
    }
    times
}

impl KeyHistory {
    /// Replaces each real deadline that may count by its provisional one.
    pub fn to_provisional(&self, known: Knowledge) -> Knowledge {
        let real = known.may_count & self.provisional << 1;
        let replace = |set| set & !(real | real >> 1) | (set & real) >> 1;
        Knowledge {
            seen: replace(known.seen),
            may_count: replace(known.may_count),
            may_be_cancelled: replace(known.may_be_cancelled) | known.may_be_cancelled & real,
        }
    }

    /// A real deadline cancels its provisional one without a tombstone that a link could miss.
    pub fn cancel_replaced(&self, known: &mut Knowledge) {
        let replaced = known.seen >> 1 & self.provisional;
        known.merge(Knowledge { seen: replaced, may_count: 0, may_be_cancelled: replaced });
    }
}
