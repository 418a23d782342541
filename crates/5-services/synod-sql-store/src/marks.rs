//! Tells which commits across shards may overlap a read.
//!
//! A branch commits only after its decision is written. A read therefore sees all of a commit that was
//! decided before a *mark* and had no prepared branch left when the read began, and nothing of one that
//! was undecided when it ended. This needs no cooperation from other routers, and no clock.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_base::Revision;
use synod_client::Kv;
use synod_client::mirror::{Mirror, Records};
use synod_mysql_wire::SqlError;
use synod_request::kv::{Event, EventKind, KeyRange, KeyValue};
use synod_sql::Changes;
use tokio::time::{Instant, sleep, timeout};

use crate::decision::Decision;
use crate::requests::store_error;
use crate::snapshot::pause;
use crate::{PLAIN_COMMIT, ReadViews, Store, keys};

/// A position in the sequence of decisions.
#[derive(Clone, Debug)]
pub struct Mark {
    decisions: Mirror<Decisions>,
    revision: Revision,
    pub taken_at: Instant,
    /// Of the earlier decisions that were still stored, which are those of the last few seconds.
    pub recent: Changes,
    /// The same without those of this router.
    pub of_other_routers: Changes,
}

impl Mark {
    /// Waits for the decided commits with `relevant` changes. Returns the changes of other unfinished ones.
    pub async fn wait_for_unfinished(
        &self,
        views: &mut impl ReadViews,
        relevant: Changes,
    ) -> Result<Changes, SqlError> {
        let (mut unfinished, mut others) = (Vec::new(), Changes::NONE);
        for id in views.prepared().await? {
            match self.decisions.read(|decisions| decisions.changes_of(&id)) {
                changes if changes.intersects(relevant) => unfinished.push(id),
                changes => others = others | changes,
            }
        }
        while !unfinished.is_empty() {
            pause(self.taken_at, "a commit is unfinished on a shard; see XA RECOVER there").await?;
            let prepared = views.prepared().await?;
            unfinished.retain(|id| prepared.contains(id));
        }
        Ok(others)
    }

    /// Of a transaction whose decision this router has seen, and none for any other.
    pub fn changes_of(&self, id: &str) -> Changes {
        self.decisions.read(|decisions| decisions.changes_of(id))
    }

    /// Of the later decisions that this router has seen so far.
    pub fn known_changes(&self) -> Changes {
        self.decisions.read(|decisions| {
            let later = decisions.latest.iter().filter(|(revision, _)| *revision > self.revision);
            later.fold(Changes::NONE, |all, (_, changes)| all | *changes)
        })
    }
}

impl<K: Kv> Store<K> {
    /// The last decision that this router has seen. It needs no leader.
    pub async fn mark(&self) -> Result<Mark, SqlError> {
        let decisions = self.follow_decisions();
        decisions.loaded().await.map_err(store_error)?;
        let (mut recent, mut of_other_routers) = (Changes::NONE, Changes::NONE);
        let revision = decisions.read(|decisions| {
            for (owner, changes) in decisions.counts.keys() {
                recent = recent | *changes;
                if *owner != Some(self.router_id()) {
                    of_other_routers = of_other_routers | *changes;
                }
            }
            decisions.latest.last().map_or(Revision(0), |(revision, _)| *revision)
        });
        Ok(Mark { decisions, revision, taken_at: Instant::now(), recent, of_other_routers })
    }

    /// Of all decisions between the mark and this call.
    pub async fn changes_since(&self, mark: &Mark) -> Result<Changes, SqlError> {
        mark.decisions.catch_up(&self.kv).await.map_err(store_error)?;
        Ok(mark.known_changes())
    }

    /// Keeps a session's next statement from being repeated because of the session's own commit.
    pub(crate) async fn wait_for_decision(&self, id: &str) {
        let Some(decisions) = self.shared.decisions.lock().mirror.clone() else { return };
        let seen = decisions.wait_for(|all| (all.changes_of(id) != Changes::NONE).then_some(()));
        let _ = timeout(DELIVERY_TIMEOUT, seen).await;
    }

    fn follow_decisions(&self) -> Mirror<Decisions> {
        let start = || Mirror::start(&self.kv, KeyRange::prefix(keys::DECISIONS));
        let mut followed = self.shared.decisions.lock();
        followed.is_used = true;
        followed.mirror.get_or_insert_with(start).clone()
    }

    /// Stops watching the decisions while this router takes no marks.
    pub(crate) async fn drop_unused_decisions(&self) {
        loop {
            sleep(IDLE_INTERVAL).await;
            let mut followed = self.shared.decisions.lock();
            if !std::mem::take(&mut followed.is_used) {
                followed.mirror = None;
            }
        }
    }
}

/// The watch that a router's marks share.
#[derive(Debug, Default)]
pub(crate) struct FollowedDecisions {
    mirror: Option<Mirror<Decisions>>,
    is_used: bool,
}

#[derive(Debug, Default)]
struct Decisions {
    /// The last revision of each change, in ascending order. A load may have skipped puts, and has them all.
    latest: Vec<(Revision, Changes)>,
    stored: BTreeMap<Bytes, Changes>,
    /// The number of stored decisions by router and changes.
    counts: BTreeMap<(Option<u64>, Changes), usize>,
}

impl Decisions {
    fn changes_of(&self, id: &str) -> Changes {
        if id.starts_with(PLAIN_COMMIT) {
            return Changes::ALL;
        }
        self.stored.get(keys::decision(id).as_bytes()).copied().unwrap_or(Changes::NONE)
    }
}

impl Records for Decisions {
    fn load(revision: Revision, keys: Vec<KeyValue>) -> Self {
        let mut decisions = Decisions::default();
        keys.into_iter().for_each(|kv| decisions.apply(Event { kind: EventKind::Put, kv }));
        Decisions { latest: vec![(revision, Changes::ALL)], ..decisions }
    }

    fn apply(&mut self, Event { kind, kv }: Event) {
        let owner = keys::suffix(&kv.key, keys::DECISIONS).and_then(keys::owner_of);
        if let Some(changes) = self.stored.remove(&kv.key)
            && let Some(count @ 2..) = self.counts.remove(&(owner, changes))
        {
            self.counts.insert((owner, changes), count - 1);
        }
        if kind == EventKind::Put {
            let stated =
                serde_json::from_slice::<Decision>(&kv.value).ok().and_then(|it| it.changes);
            let changes = stated.filter(|it| *it != Changes::NONE).unwrap_or(Changes::ALL);
            self.latest.retain_mut(|(_, earlier)| {
                *earlier = earlier.without(changes);
                *earlier != Changes::NONE
            });
            self.latest.push((kv.mod_revision, changes));
            *self.counts.entry((owner, changes)).or_default() += 1;
            self.stored.insert(kv.key, changes);
        }
    }
}

const DELIVERY_TIMEOUT: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
