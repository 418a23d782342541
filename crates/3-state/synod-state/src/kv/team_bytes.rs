//! The size of each team's keys, with their history since the team was created.
//!
//! The sizes are not stored. The first query for a team counts its events, and from then on each change of
//! the index updates the sum. Without teams, a write costs one comparison.

use std::collections::BTreeMap;

use synod_base::Revision;
use synod_base::teams::{KINDS, RECORD_PREFIX, owner_of_key};

use super::index::EventRef;
use super::{KeyRange, Kv};

/// By team.
#[derive(Default, Debug)]
pub(super) struct TeamBytes(BTreeMap<String, Sum>);

#[derive(Debug)]
struct Sum {
    since: Revision,
    bytes: u64,
}

impl TeamBytes {
    pub fn on_recorded(&mut self, key: &[u8], event: EventRef) {
        if self.0.is_empty() {
            return;
        }
        if let Some(team) = key.strip_prefix(RECORD_PREFIX.as_bytes()) {
            // The name may have a new owner, so the next query counts again.
            self.0.retain(|name, _| name.as_bytes() != team);
        } else if let Some(bytes) = self.sum_with(key, event) {
            *bytes += event.history_bytes(key);
        }
    }

    pub fn on_compacted(&mut self, key: &[u8], event: EventRef) {
        if !self.0.is_empty()
            && let Some(bytes) = self.sum_with(key, event)
        {
            *bytes -= event.history_bytes(key);
        }
    }

    fn sum_with(&mut self, key: &[u8], event: EventRef) -> Option<&mut u64> {
        let Sum { since, bytes } = self.0.get_mut(owner_of_key(key)?)?;
        (event.id.revision >= *since).then_some(bytes)
    }
}

impl Kv {
    /// The revision that created a team. Older events of its keys are those of an earlier owner.
    #[must_use]
    pub fn team_since(&self, team: &str) -> Option<Revision> {
        Some(self.index.live(format!("{RECORD_PREFIX}{team}").as_bytes())?.create_revision)
    }

    /// The size of a team's keys of all kinds. `None` if there is no such team.
    pub fn team_bytes(&mut self, team: &str) -> Option<u64> {
        if let Some(sum) = self.index.team_bytes.0.get(team) {
            return Some(sum.bytes);
        }
        let (since, mut bytes) = (self.team_since(team)?, 0);
        for kind in KINDS {
            for (key, history) in
                self.index.range(&KeyRange::prefix(kind.keys_of(team)), Revision(0))
            {
                let events = history.newest_first().take_while(|event| event.id.revision >= since);
                bytes += events.map(|event| event.history_bytes(key)).sum::<u64>();
            }
        }
        self.index.team_bytes.0.insert(team.into(), Sum { since, bytes });
        Some(bytes)
    }
}
