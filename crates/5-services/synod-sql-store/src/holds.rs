//! Holds: requests to all routers to write no commit decision while a snapshot is taken.
//!
//! A router numbers its holds, and publishes the range of the open ones in its registration. A commit waits
//! only for the holds that it finds when it arrives, so neither commits nor snapshots starve. No guarantee
//! depends on a hold, which is why it may expire by the clock of whoever waits.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::Range;
use std::time::Duration;

use synod_client::Kv;
use synod_client::mirror::Mirror;
use tokio::time::{Instant, sleep, timeout_at};

use crate::Store;
use crate::monitor::Monitor;
use crate::registration::Routers;

/// The holds of all routers.
#[derive(Debug, Default)]
pub(crate) struct Holds {
    own: BTreeSet<u64>,
    next_number: u64,
    /// The same in this router's registration, as its watch has delivered it.
    published_number: u64,
    /// The routers that have open holds, including this one.
    open: BTreeMap<u64, OpenHolds>,
    /// Whether a registered router publishes no holds, which means that it is of release 761868b.
    has_older_router: bool,
}

#[derive(Clone, Debug)]
struct OpenHolds {
    numbers: Range<u64>,
    expires_at: Instant,
}

impl Holds {
    /// From this router's oldest open hold to its next one.
    pub(crate) fn own_numbers(&self) -> Range<u64> {
        self.own.first().copied().unwrap_or(self.next_number)..self.next_number
    }

    fn record(&mut self, router: u64, numbers: Range<u64>) {
        let known = self.open.remove(&router).filter(|known| known.numbers.end >= numbers.end);
        if !numbers.is_empty() {
            let expires_at = known.map_or(Instant::now() + MAX_HOLD, |known| known.expires_at);
            self.open.insert(router, OpenHolds { numbers, expires_at });
        }
    }
}

impl<K: Kv> Store<K> {
    /// Whether text keys beyond ASCII may be stored. Release 761868b takes equal keys of different
    /// collations to be on one shard, and would miss such rows in joins.
    pub fn all_routers_weigh_text(&self) -> bool {
        self.catalog().excludes_older_routers() || !self.shared.holds.lock().has_older_router
    }

    /// Holds commits until it is dropped, but for at most half of the time in the long run.
    pub(crate) async fn hold_commits(&self) -> Infallible {
        loop {
            self.hold_commits_for(MAX_HOLD).await;
            sleep(MAX_HOLD).await;
        }
    }

    /// Asks all routers to delay their decisions until it returns or is dropped.
    pub async fn hold_commits_for(&self, duration: Duration) {
        let _hold = Hold::open(&self.shared.holds, self.router_id());
        sleep(duration.min(MAX_HOLD)).await;
    }

    /// Waits until this router's newest hold is published, and as long again for the decisions under way.
    pub async fn wait_for_hold_to_spread(&self) {
        let (holds, started) = (&self.shared.holds, Instant::now());
        let published = async {
            let number = holds.wait_for(|all| all.own.last().copied()).await;
            holds.wait_until(|all| all.published_number > number).await;
        };
        if timeout_at(started + MAX_HOLD / 4, published).await.is_ok() {
            sleep(started.elapsed()).await;
        }
    }

    /// Waits until the holds that are open now have ended or expired.
    pub(crate) async fn wait_for_holds(&self) {
        let found = self.shared.holds.lock().open.clone();
        for (router, OpenHolds { numbers, expires_at }) in found {
            let ended = self.shared.holds.wait_until(|holds| {
                holds.open.get(&router).is_none_or(|open| open.numbers.start >= numbers.end)
            });
            let _ = timeout_at(expires_at, ended).await;
        }
    }

    /// Keeps the holds of the other routers up to date.
    pub(crate) async fn follow_holds(&self, routers: &Mirror<Routers>) {
        let update = |routers: &Routers| {
            let mut published = routers.holds();
            self.shared.holds.modify(|holds| {
                holds.has_older_router = published.len() < routers.ids().len();
                let own = published.insert(self.router_id(), holds.own_numbers());
                holds.published_number = own.map_or(0, |numbers| numbers.end);
                holds.open.retain(|router, _| published.contains_key(router));
                published.into_iter().for_each(|(router, numbers)| holds.record(router, numbers));
            });
            None
        };
        routers.wait_for(update).await
    }
}

struct Hold<'a> {
    holds: &'a Monitor<Holds>,
    router: u64,
    number: u64,
}

impl<'a> Hold<'a> {
    fn open(holds: &'a Monitor<Holds>, router: u64) -> Self {
        let mut number = 0;
        holds.modify(|holds| {
            number = holds.next_number;
            holds.next_number += 1;
            holds.own.insert(number);
            holds.record(router, holds.own_numbers());
        });
        Hold { holds, router, number }
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.holds.modify(|holds| {
            holds.own.remove(&self.number);
            holds.record(self.router, holds.own_numbers());
        });
    }
}

/// The longest that snapshots delay a commit. An attempt needs about six round trips within it.
const MAX_HOLD: Duration = Duration::from_secs(2);
