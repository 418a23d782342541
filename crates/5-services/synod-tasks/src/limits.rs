//! Limits of a queue: how many of its tasks run at a time, and how many begin in a second.
//!
//! `limits` holds them. With limits each claim also changes `gate`, so that no two claims count the same; it
//! says in which second how many were begun, by the clock of whoever claimed last.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_client::Kv;

use crate::damaged::{record_in, set_aside};
use crate::keys::{Keys, Place};
use crate::queue::TaskError;
use crate::txn::{Change, count};

/// What all workers of a queue keep to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Limits {
    /// So many run at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<u32>,
    /// So many begin in a second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_second: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Gate {
    second: u64,
    begun: u32,
}

/// Seconds.
const FAR_AHEAD: u64 = 60;

/// Leave to begin some tasks.
#[derive(Debug)]
pub(crate) struct Leave {
    pub(crate) most: usize,
    gate: Option<(Bytes, Revision, Gate)>,
}

impl Leave {
    /// How many of `wanted` may begin now.
    pub(crate) async fn ask<K: Kv>(
        kv: &K,
        keys: &Keys,
        wanted: usize,
        now: u64,
    ) -> Result<Leave, TaskError> {
        let mut limits = Limits::default();
        if let Some(found) = kv.get(keys.single("limits")).await?.1 {
            match record_in(&found) {
                Some(stored) => limits = stored,
                None => set_aside(kv, keys, &found).await?,
            }
        }
        if limits == Limits::default() {
            return Ok(Leave { most: wanted, gate: None });
        }
        let key = keys.single("gate");
        let found = kv.get(key.clone()).await?.1;
        let seen = found.as_ref().map_or(Revision(0), |found| found.mod_revision);
        // An invalid one is overwritten by the next claim.
        let mut gate: Gate = found.as_ref().and_then(record_in).unwrap_or_default();
        let second = now / 1_000;
        // Clocks differ a little; one that was far ahead must not stop all others.
        if second > gate.second || second + FAR_AHEAD < gate.second {
            gate = Gate { second, begun: 0 };
        }
        let mut most = wanted;
        if let Some(per_second) = limits.per_second {
            most = most.min(per_second.saturating_sub(gate.begun) as usize);
        }
        if let Some(running) = limits.running {
            // Behind the gate: until that changes they can only become fewer.
            let (_, there) = count(kv, keys.range(Place::Run), Revision(0)).await?;
            most = most.min(u64::from(running).saturating_sub(there) as usize);
        }
        Ok(Leave { most, gate: Some((key, seen, gate)) })
    }

    /// Uses it, together with the claim of so many tasks.
    pub(crate) fn use_for(self, count: usize, change: Change) -> Change {
        let Some((key, seen, gate)) = self.gate else { return change };
        let gate = Gate { begun: gate.begun.saturating_add(count as u32), ..gate };
        change.if_at(&key, seen).put(key, &gate)
    }
}
