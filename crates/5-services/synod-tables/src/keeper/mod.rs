//! The keeper makes the cluster look as the catalog says, and the catalog as members, sizes and loads demand.
//!
//! It runs on every node and works on the one that leads coordination. Nothing is harmed if two work at once.

mod chores;

use std::collections::BTreeMap;
use std::time::Duration;

use synod_base::{GroupId, NodeId};
use synod_request::Member;
use synod_request::groups::{Call, Duty, Outcome};
use synod_request::rows::TxnId;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::Router;
use chores::{Chore, Memory};

/// Never ends. Until there is a table it neither reads nor writes the store.
pub async fn keep(router: Router) {
    let (began, mut keeper) = (Instant::now(), Keeper::default());
    loop {
        match router.roster().await {
            Ok(roster) if roster.leads && roster.has_groups => {
                // Whatever has failed is found undone by the next look.
                drop(keeper.round(&router, began).await);
            }
            _ => keeper = Keeper::default(),
        }
        match keeper.tasks.is_empty() {
            true => sleep(LOOK_EVERY).await,
            false => drop(timeout(LOOK_EVERY, keeper.tasks.join_next()).await),
        }
        sleep(LEAST_PAUSE).await;
    }
}

#[derive(Default)]
struct Keeper {
    memory: Memory,
    /// For these nothing was to be placed anew.
    placed: (Catalog, Vec<Member>),
    tasks: JoinSet<()>,
    running: BTreeMap<Subject, AbortHandle>,
    /// Splits that found no middle are not tried again at once, so that other ranges have their turn.
    last_split: BTreeMap<GroupId, Instant>,
}

/// Of each, one chore runs at a time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Table(String),
    Group(GroupId),
    Node(NodeId),
    Txn(GroupId, TxnId),
    Retired,
}

impl Keeper {
    async fn round(&mut self, router: &Router, began: Instant) -> Result<(), TableError> {
        // Before the look: what ends during it would be begun again.
        while self.tasks.try_join_next().is_some() {}
        self.running.retain(|_, task| !task.is_finished());
        self.last_split.retain(|_, at| at.elapsed() < SPLIT_AGAIN_AFTER);
        let mut overview = router.look().await?;
        if (&overview.catalog, &overview.members) != (&self.placed.0, &self.placed.1) {
            let placed = router.edit(|catalog, members| {
                catalog.rebalance(members);
                Ok(())
            });
            // A store without room must not keep leaders on full disks.
            if let Ok(catalog) = placed.await {
                match catalog == overview.catalog {
                    true => self.placed = (catalog, overview.members.clone()),
                    false => overview = router.look().await?,
                }
            }
        }
        for chore in self.memory.chores(began.elapsed(), &overview) {
            self.begin(router, chore);
        }
        Ok(())
    }

    fn begin(&mut self, router: &Router, chore: Chore) {
        let subject = match &chore {
            Chore::Finish(table) | Chore::Split { table, .. } | Chore::Merge { table, .. } => {
                Subject::Table(table.clone())
            }
            Chore::Steer { group, .. } => Subject::Group(*group),
            Chore::Dismiss(node, _) => Subject::Node(*node),
            Chore::Settle { group, id, .. } => Subject::Txn(*group, *id),
            Chore::Retire(_) => Subject::Retired,
        };
        let kind = std::mem::discriminant(&subject);
        let alike = self.running.keys().filter(|other| std::mem::discriminant(*other) == kind);
        if alike.count() >= CHORES_OF_A_KIND || self.running.contains_key(&subject) {
            return;
        }
        if let Chore::Split { group, .. } = &chore {
            if self.last_split.contains_key(group) {
                return;
            }
            self.last_split.insert(*group, Instant::now());
        }
        let router = router.clone();
        let task = self.tasks.spawn(async move {
            if run(&router, chore).await.is_err() {
                sleep(LOOK_EVERY).await;
            }
        });
        self.running.insert(subject, task);
    }
}

async fn run(router: &Router, chore: Chore) -> Result<(), TableError> {
    match chore {
        Chore::Finish(table) => router.finish(&table).await,
        Chore::Retire(groups) => router.retire(groups).await,
        Chore::Settle { table, group, id } => router.errand(&table).settle(group, id).await,
        Chore::Dismiss(node, groups) => {
            let told = router.call(node, Call::Dismiss(groups)).await;
            told.map(drop).map_err(|error| TableError::Unavailable(error.to_string()))
        }
        Chore::Steer { table, group, voters } => {
            let (errand, duty) = (router.errand(&table), Duty::Steer(voters));
            while errand.lead(group, duty.clone(), false).await? == Some(Outcome::Underway) {
                errand.pause("the replicas are still being moved").await?;
            }
            Ok(())
        }
        Chore::Split { table, group, span, bytes } => {
            let middle = match bytes {
                Some(bytes) => router.errand(&table).key_after(group, span, bytes).await?,
                None => router.errand(&table).heat_middle(group).await?,
            };
            let Some(at) = middle else { return Ok(()) };
            router.edit(|catalog, _| catalog.split(&table, &at, false)).await?;
            router.finish(&table).await
        }
        Chore::Merge { table, at } => {
            router.edit(|catalog, _| catalog.merge(&table, &at)).await?;
            router.finish(&table).await
        }
    }
}

const LOOK_EVERY: Duration = Duration::from_secs(1);
const LEAST_PAUSE: Duration = Duration::from_millis(50);
const SPLIT_AGAIN_AFTER: Duration = Duration::from_secs(3);

/// So many partitions move at a time, so many tables are split.
const CHORES_OF_A_KIND: usize = 8;
