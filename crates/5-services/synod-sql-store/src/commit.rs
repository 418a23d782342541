//! Two-phase commit: prepare all branches, write the decision, commit all branches.
//!
//! No branch is rolled back while a request that writes the decision can still succeed. What a failed or
//! canceled commit leaves behind is finished by `recovery.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::time::Duration;

use futures_util::future::join_all;
use synod_base::Revision;
use synod_client::Kv;
use synod_mysql_wire::{SqlError, code};
use synod_request::kv::TxnRequest;
use synod_sql::{Changes, ShardId};
use tokio::time::timeout;

use crate::decision::Decision;
use crate::monitor::Monitor;
use crate::requests::{Attempts, STORE_TIMEOUT, execute, find, json, put, send};
use crate::{Store, keys};

/// The identity of a transaction that may come to span shards.
#[derive(Debug)]
pub struct Transaction {
    id: String,
    /// Without them, its commit concerns the readers of all tables.
    pub changes: Option<Changes>,
}

impl Transaction {
    /// The `gtrid` of its XA branches: at most 43 letters, digits and hyphens.
    pub fn id(&self) -> &str {
        &self.id
    }
}

/// A transaction's work on one shard. A call that times out is dropped, and no other follows it.
pub trait Branch: Send {
    /// The shard on which [`Recovery`](crate::Recovery) finds this branch.
    fn shard(&self) -> ShardId;

    /// `XA END` and `XA PREPARE`. After `Ok`, the branch survives a crash of the shard.
    fn prepare(&mut self) -> impl Future<Output = Result<(), SqlError>> + Send;

    /// `XA COMMIT`.
    fn commit(&mut self) -> impl Future<Output = Result<(), SqlError>> + Send;

    /// Rolls the branch back, whether or not it is prepared.
    fn rollback(&mut self) -> impl Future<Output = Result<(), SqlError>> + Send;
}

impl<K: Kv> Store<K> {
    /// Names a new transaction, without a request to the store.
    pub fn begin(&self) -> Transaction {
        Transaction { id: self.unique_id(), changes: None }
    }

    /// Commits all branches or none, even if the future is dropped. `Ok` means that the decision is
    /// durable; a shard that has failed since commits its branch when it is back.
    ///
    /// An error has the code `DEADLOCK` after a rollback, and `DURING_COMMIT` if the outcome is unknown.
    /// In every case, the caller must close the connections of unfinished branches.
    pub async fn commit<B: Branch>(
        &self,
        transaction: Transaction,
        branches: &mut [B],
    ) -> Result<(), SqlError> {
        let changes = transaction.changes;
        let mut commit = ActiveCommit::new(&self.shared.commits, transaction);
        // Recovery relies on the incarnation being older than every prepare.
        let incarnation = match self.admit().await {
            Ok(incarnation) => incarnation,
            Err(error) => {
                roll_back(branches).await;
                return Err(error);
            }
        };
        prepare(branches).await?;
        self.wait_for_holds().await;
        let _turn = self.turn_to_commit().await;
        let decision = self.decision(branches.iter().map(B::shard).collect(), changes);
        let request = decision.request(&commit.id, self.router_id(), incarnation);
        if let Err(error) = self.decide(&mut commit, request).await {
            if commit.unanswered.is_none() {
                roll_back(branches).await;
            }
            return Err(error);
        }
        let commits = branches.iter_mut().map(|branch| timeout(BRANCH_TIMEOUT, branch.commit()));
        commit.is_complete = join_all(commits).await.iter().all(|one| matches!(one, Ok(Ok(()))));
        self.wait_for_decision(&commit.id).await;
        Ok(())
    }

    /// Commits branches that cannot use XA, so that no snapshot sees only some of them. A failure can still
    /// leave a part. The errors are those of [`commit`](Self::commit).
    ///
    /// To prepare such a branch is to take a lock on its shard, which snapshots list as
    /// [`PLAIN_COMMIT`](crate::PLAIN_COMMIT). The branches must be in the order of their shards.
    pub async fn commit_without_xa<B: Branch>(
        &self,
        Transaction { id, changes }: Transaction,
        branches: &mut [B],
    ) -> Result<(), SqlError> {
        // A snapshot waits for the locks, so they must not wait for its hold.
        self.wait_for_holds().await;
        let decision = json(&self.decision(branches.iter().map(B::shard).collect(), changes));
        let announce = async {
            for branch in &mut *branches {
                branch.prepare().await?;
            }
            execute(&self.kv, vec![put(keys::decision(&id), decision)]).await
        };
        if let Err(error) = announce.await {
            roll_back(branches).await;
            return Err(rolled_back(error.message));
        }
        let results = join_all(branches.iter_mut().map(B::commit)).await;
        results.into_iter().collect::<Result<(), _>>().map_err(|error| {
            let message =
                format!("The commit may have reached only some shards: {}", error.message);
            SqlError::new(code::DURING_COMMIT, message)
        })
    }

    fn decision(&self, mut shards: Vec<ShardId>, changes: Option<Changes>) -> Decision {
        let catalog = self.catalog();
        // An excluded router misses failovers, and would look for the branches on a former server. It does
        // not delete a decision that names a shard which it does not know.
        shards.extend(catalog.excludes_older_routers().then_some(ShardId(u32::MAX)));
        Decision { shards, catalog_version: catalog.version, changes }
    }

    /// Waits for the incarnation under which a new commit runs.
    async fn admit(&self) -> Result<Revision, SqlError> {
        if self.shared.commits.lock().backlog >= MAX_BACKLOG {
            return Err(rolled_back("too many commit decisions are waiting to be deleted"));
        }
        let registered = self.shared.registration.wait_for(|own| match own.is_closed {
            true => Some(Err(rolled_back("this node is shutting down"))),
            false => own.incarnation.map(Ok),
        });
        let registered = timeout(STORE_TIMEOUT, registered).await;
        registered.map_err(|_| rolled_back("this node cannot write to Synod's store"))?
    }

    async fn decide(
        &self,
        commit: &mut ActiveCommit<'_>,
        request: TxnRequest,
    ) -> Result<(), SqlError> {
        self.shared.commits.lock().backlog += 1;
        let request = commit.unanswered.insert(request);
        let Attempts { last, is_ambiguous } = send(&self.kv, request).await;
        if last.is_ok() || !is_ambiguous {
            commit.unanswered = None;
        }
        let cause = match last {
            Ok(result) if result.succeeded => return Ok(()),
            Ok(result) if find(&result, &keys::decision(&commit.id)).is_some() => return Ok(()),
            Ok(_) => "this node's registration has expired".to_owned(),
            Err(error) => format!("cannot write the commit decision: {error}"),
        };
        // Even an absent decision may have been written, carried out by another router, and deleted.
        Err(if is_ambiguous { unknown(cause) } else { rolled_back(cause) })
    }

    /// Repeats unanswered decisions. Once one is answered, a delayed copy cannot change the outcome.
    pub(crate) async fn settle_in_doubt(&self) -> Result<(), synod_client::ClientError> {
        let in_doubt = self.shared.commits.lock().in_doubt.clone();
        for (id, request) in in_doubt {
            self.kv.txn(request).await?;
            self.shared.commits.lock().in_doubt.remove(&id);
        }
        Ok(())
    }
}

/// Prepares all branches. If one fails, rolls back those that respond.
async fn prepare<B: Branch>(branches: &mut [B]) -> Result<(), SqlError> {
    let prepares = branches.iter_mut().map(|branch| timeout(BRANCH_TIMEOUT, branch.prepare()));
    let results = join_all(prepares).await;
    let cause = match results.iter().find(|result| !matches!(result, Ok(Ok(())))) {
        None => return Ok(()),
        Some(Ok(Err(error))) => error.to_string(),
        Some(_) => format!("no response within {BRANCH_TIMEOUT:?}"),
    };
    let mut rollbacks = Vec::new();
    for (branch, _) in branches.iter_mut().zip(&results).filter(|(_, result)| result.is_ok()) {
        rollbacks.push(timeout(BRANCH_TIMEOUT, branch.rollback()));
    }
    join_all(rollbacks).await;
    Err(rolled_back(format!("a shard could not prepare it: {cause}")))
}

async fn roll_back<B: Branch>(branches: &mut [B]) {
    join_all(branches.iter_mut().map(|branch| timeout(BRANCH_TIMEOUT, branch.rollback()))).await;
}

fn rolled_back(cause: impl Display) -> SqlError {
    let message = format!("The transaction was rolled back: {cause}; try restarting transaction");
    SqlError::new(code::DEADLOCK, message)
}

fn unknown(cause: impl Display) -> SqlError {
    let message = format!(
        "The outcome of the transaction is unknown: {cause}. It commits on all shards or on none; \
         check its rows with a locking read before you repeat it"
    );
    SqlError::new(code::DURING_COMMIT, message)
}

/// The commits of this router.
#[derive(Debug, Default)]
pub(crate) struct Commits {
    pub(crate) active: BTreeSet<String>,
    /// The decision requests of commits that ended without a response.
    in_doubt: BTreeMap<String, TxnRequest>,
    /// Whether a commit may have left a prepared branch since recovery last looked.
    pub(crate) needs_recovery: bool,
    /// The decisions that the last cleanup kept, plus those attempted since.
    pub(crate) backlog: usize,
}

impl Commits {
    /// Whether a transaction that has a prepared branch may still get a decision.
    pub(crate) fn may_decide(&self, id: &str) -> bool {
        self.active.contains(id) || self.in_doubt.contains_key(id)
    }
}

/// Keeps this router's recovery away from a transaction, and hands it over when dropped.
struct ActiveCommit<'a> {
    commits: &'a Monitor<Commits>,
    id: String,
    /// The decision request, while it may or may not take effect.
    unanswered: Option<TxnRequest>,
    is_complete: bool,
}

impl<'a> ActiveCommit<'a> {
    fn new(commits: &'a Monitor<Commits>, Transaction { id, .. }: Transaction) -> Self {
        commits.lock().active.insert(id.clone());
        ActiveCommit { commits, id, unanswered: None, is_complete: false }
    }
}

impl Drop for ActiveCommit<'_> {
    fn drop(&mut self) {
        let mut commits = self.commits.lock();
        commits.active.remove(&self.id);
        if let Some(request) = self.unanswered.take() {
            commits.in_doubt.insert(self.id.clone(), request);
        }
        drop(commits);
        if !self.is_complete {
            self.commits.modify(|commits| commits.needs_recovery = true);
        }
    }
}

/// Bounds how long a shard that hangs keeps rows locked on the others.
pub(crate) const BRANCH_TIMEOUT: Duration = Duration::from_secs(30);
/// Decisions per router. Each is normally deleted within five seconds.
const MAX_BACKLOG: usize = 250_000;
