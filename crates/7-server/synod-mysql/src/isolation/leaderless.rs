//! Asks the store which commits overlap a statement or, while it has no leader, the shards.
//!
//! They can show that there was none: their prepared branches are the same as before the statement, and each
//! is prepared on all of them, and so visible on none.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_base::lock;
use synod_mysql_wire::SqlError;
use synod_sql::{Changes, ShardId};
use synod_sql_store::{Mark, Recovery};
use tokio::time::{Instant, timeout};

use crate::Router;
use crate::session::Session;
use crate::transaction::rolled_back;

#[derive(Default)]
pub(crate) struct Leaderless {
    /// The last read of the store has failed.
    is_confirmed: bool,
    /// With the time since which they have not changed.
    shards: BTreeMap<ShardId, (Prepares, Instant)>,
}

/// How many branches a server has ever prepared, and those that still are.
type Prepares = (u64, BTreeSet<String>);

impl Session<'_> {
    /// Fails with [`no_leader`] if neither can tell.
    pub(super) async fn changes_since(&mut self, mark: &Mark) -> Result<Changes, SqlError> {
        let router = self.router;
        let mut ask_store = Box::pin(router.cluster.store.changes_since(mark));
        let mut answer = timeout(STORE_PATIENCE, &mut ask_store).await;
        if !matches!(answer, Ok(Ok(_))) {
            let shards = Vec::from_iter(self.shards.held.iter().map(|held| held.shard));
            let since = Box::pin(router.without_commits_since(&shards)).await?;
            if since.is_some_and(|since| since < mark.taken_at) {
                return Ok(Changes::NONE);
            }
            if answer.is_err() {
                let limit = if router.lacks_leader() { STORE_PATIENCE } else { ELECTION_PATIENCE };
                answer = timeout(limit, ask_store).await;
            }
        }
        let changes = answer.ok().and_then(Result::ok);
        lock(&router.leaderless).is_confirmed = changes.is_none();
        changes.ok_or_else(no_leader)
    }
}

impl Router {
    pub(super) fn lacks_leader(&self) -> bool {
        lock(&self.leaderless).is_confirmed
    }

    async fn without_commits_since(&self, shards: &[ShardId]) -> Result<Option<Instant>, SqlError> {
        let (mut since, mut lists) = (None, BTreeSet::new());
        for shard in shards {
            let rows =
                self.cluster.query(*shard, "SHOW GLOBAL STATUS LIKE 'Com_xa_prepare'").await?;
            let count =
                rows.first().and_then(|row| row.number(1)).ok_or_else(SqlError::malformed)?;
            let prepared = BTreeSet::from_iter(self.cluster.prepared(*shard).await?);
            lists.insert(prepared.clone());
            let (mut state, current) =
                (lock(&self.leaderless), ((count, prepared), Instant::now()));
            let known = state.shards.entry(*shard).or_insert_with(|| current.clone());
            if known.0 != current.0 {
                *known = current;
            }
            since = since.max(Some(known.1));
        }
        Ok(since.filter(|_| lists.len() == 1))
    }
}

pub(super) fn no_leader() -> SqlError {
    rolled_back(
        "this node cannot reach a majority to check the statement against commits across shards",
    )
}

const STORE_PATIENCE: Duration = Duration::from_millis(200);
const ELECTION_PATIENCE: Duration = Duration::from_secs(5);
