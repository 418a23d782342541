//! [`RunningScripts`]: the scripts that this node's clients are waiting for.
//!
//! A leader refuses the commands that reach it during a long script. `PING` and the commands that a
//! transaction queues never reach it, so the node asks for them, but only while it knows of a slow script.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use synod_base::GroupId;
use synod_tables::Router;
use tokio::time::{Instant, sleep, timeout};

use crate::locked;

#[derive(Default)]
pub(crate) struct RunningScripts(Mutex<State>);

#[derive(Default)]
struct State {
    last_number: u64,
    /// By number, and so by the time of sending.
    scripts: BTreeMap<u64, (Instant, GroupId)>,
    /// Until then, the leaders are taken to have no `busy-reply-threshold`.
    unset_until: Option<Instant>,
}

/// Removes a script when its call ends.
pub(crate) struct RunningScript<'a>(&'a RunningScripts, u64);

impl RunningScripts {
    pub fn add(&self, group: GroupId) -> RunningScript<'_> {
        let state = &mut *locked(&self.0);
        state.last_number += 1;
        state.scripts.insert(state.last_number, (Instant::now(), group));
        RunningScript(self, state.last_number)
    }

    pub fn on_settings_changed(&self) {
        locked(&self.0).unset_until = None;
    }

    /// Waits until the oldest slow script in one of the wanted groups ends or passes the threshold, and
    /// returns whether it has passed it.
    pub async fn is_busy(
        &self,
        router: &Router,
        table: &str,
        wants: impl Fn(GroupId) -> bool,
    ) -> bool {
        let Some((number, group)) = self.oldest_slow(&wants) else { return false };
        let started_at = Instant::now();
        while locked(&self.0).scripts.contains_key(&number) {
            match Box::pin(timeout(LEADER_TIMEOUT, router.is_busy(table, group))).await {
                Ok(Some(true)) => return true,
                Ok(Some(false)) => {
                    sleep((started_at.elapsed() / 4).clamp(MIN_POLL, MAX_POLL)).await
                }
                Ok(None) | Err(_) => {
                    locked(&self.0).unset_until = Some(Instant::now() + UNSET_FOR);
                    break;
                }
            }
        }
        false
    }

    fn oldest_slow(&self, wants: &dyn Fn(GroupId) -> bool) -> Option<(u64, GroupId)> {
        let state = locked(&self.0);
        if state.scripts.is_empty() || state.unset_until > Some(Instant::now()) {
            return None;
        }
        let slow = state.scripts.iter().take_while(|(_, (sent_at, _))| sent_at.elapsed() >= SLOW);
        slow.map(|(number, (_, group))| (*number, *group)).find(|(_, group)| wants(*group))
    }
}

impl Drop for RunningScript<'_> {
    fn drop(&mut self) {
        locked(&self.0.0).scripts.remove(&self.1);
    }
}

const SLOW: Duration = Duration::from_millis(20);
const MIN_POLL: Duration = Duration::from_millis(2);
const MAX_POLL: Duration = Duration::from_millis(200);
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);
const UNSET_FOR: Duration = Duration::from_secs(5);
