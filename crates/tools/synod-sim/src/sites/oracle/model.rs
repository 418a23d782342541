//! The oracle's state, and the rules that cancel writes without a command.

use std::collections::{BTreeMap, BTreeSet};

use synod_resp::sites::{LinkId, SiteId};

use super::knowledge::Knowledge;
use super::links::LinkEnd;
use super::writes::{Element, KeyHistory};
use crate::history::Violation;

/// The databases and names of the keys. Everything else refers to a key by its index.
pub const KEYS: [(u32, &str); 6] =
    [(0, "m:a"), (0, "m:b"), (3, "m:a"), (0, "m:c"), (0, "m:"), (15, "m:d")];
pub const PREFIX: &str = "m:";

pub type State = [Knowledge; KEYS.len()];

/// What the oracle knows apart from the current state of each site, and what it has found.
#[derive(Default)]
pub struct Oracle {
    pub violations: Vec<Violation>,
    pub counters: BTreeMap<&'static str, u64>,
    pub(super) keys: [KeyHistory; KEYS.len()],
    /// The state with which a site committed a change number.
    pub(super) states: BTreeMap<(SiteId, u64), State>,
}

/// The expected state of a site. It is copied, committed and lost together with the real state.
#[derive(Clone, Default)]
pub struct SiteModel {
    pub id: SiteId,
    pub now_ms: u64,
    pub last_number: u64,
    /// The other sites whose deadlines this site enforces: removed ones, and its own former IDs.
    pub(super) deletes_for: BTreeSet<SiteId>,
    pub(super) keys: State,
    pub(super) links: BTreeMap<LinkId, LinkEnd>,
}

impl Oracle {
    pub fn count(&mut self, name: &'static str) {
        *self.counters.entry(name).or_default() += 1;
    }

    pub fn require(&mut self, holds: bool, promise: &'static str, what: impl FnOnce() -> String) {
        if !holds {
            self.violations.push(Violation::new(promise, what()));
        }
    }

    pub fn on_commit(&mut self, site: &SiteModel) {
        self.states.entry((site.id, site.last_number)).or_insert(site.keys);
    }

    pub fn on_time(&mut self, site: &mut SiteModel, now_ms: u64) {
        if std::mem::replace(&mut site.now_ms, now_ms) != now_ms {
            (0..KEYS.len()).for_each(|key| self.apply_deadline(site, key));
        }
    }

    /// Cancels a key that is this site's to expire, or that has only a deadline.
    pub(super) fn apply_deadline(&mut self, site: &mut SiteModel, key: usize) {
        let (history, may_count) = (&self.keys[key], site.keys[key].may_count);
        if history.iter(may_count).all(|write| write.element != Element::Deadline) {
            return;
        }
        let is_own = |id| id == site.id || site.deletes_for.contains(&id);
        let own_past_deadlines = |writes| {
            let own = history.iter(writes).filter(|write| is_own(write.site));
            own.filter_map(|write| write.deadline_ms()).filter(|at| *at < site.now_ms as i64)
        };
        let ends = |writes| {
            own_past_deadlines(writes).any(|at| at == history.deadline_ms(writes))
                || history.iter(writes).all(|write| write.element == Element::Deadline)
        };
        let (mut kept, mut ended) = (0, 0);
        match site.keys[key].candidates() {
            Some(all) => {
                all.for_each(|writes| if ends(writes) { ended |= writes } else { kept |= writes })
            }
            None if own_past_deadlines(may_count).next().is_some() => (kept, ended) = (!0, !0),
            None => (kept, ended) = (!0, history.select(|element| element == Element::Deadline)),
        }
        site.keys[key].may_be_cancelled |= ended & may_count;
        site.keys[key].cancel(!kept);
        if kept == 0 {
            self.count("deadlines_applied");
        }
    }
}
