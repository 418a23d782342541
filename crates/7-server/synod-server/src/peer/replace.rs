//! Replaces a member whose files are corrupt, at its own request: removes it, and adds a member with the same
//! addresses. The node then joins with an empty data directory.
//!
//! It needs a new ID because it may have lost votes and acknowledged entries. It deletes nothing before a
//! peer has confirmed that every group has a majority without it. The request can be repeated at any peer.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use synod_base::NodeId;
use synod_client::{ClientError, Embedded, Kv};
use synod_node::{Member, Request, RequestError, Response};
use synod_state::kv::Change;
use synod_tables::{Router, TableError, Tables};
use thiserror::Error;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::auto_join::AddError;
use super::dialer::Dialer;
use super::error::DialError;
use super::hello::{ExpectedDirectories, Hello, HelloAnswer, HelloRefusal};
use super::join::find;
use super::outdated::ask_any_version;
use super::{GossipClient, Local, Topic};
use crate::data_folder::{DirectoryIds, Identity};
use crate::repair_log;

/// Asks the peers in turn until one has replaced this member. The error lists their last responses.
pub(crate) async fn request_replacement(
    data: &Path,
    identity: &Identity,
    peer_urls: &[String],
    others: &[String],
    dialer: &Dialer,
    time_limit: Duration,
) -> Result<(), String> {
    let (cluster, member) = (identity.cluster, identity.node);
    let hello = Hello::Replace { cluster, member, peer_urls: peer_urls.to_vec() };
    let ids = DirectoryIds::load(data).map_err(|error| error.to_string())?;
    request_change(&hello, ids.as_ref(), others, dialer, time_limit).await
}

/// Fails unless the peer has the data directory that this member knows. A cluster that was created again has
/// the same IDs, and would let the member delete the last copy of the old data.
async fn check_directory(
    dialer: &Dialer,
    url: &str,
    local: Local,
    ids: &DirectoryIds,
) -> Result<(), DialError> {
    let Local { cluster, node: from } = local;
    // The refusal names the member at this address.
    let to = match ask(dialer, url, &Hello::Probe { cluster, to: NodeId::NONE }).await {
        Err(DialError::Refused(HelloRefusal::OtherNode(id))) => id,
        // Release 0.2.0 cannot be asked.
        Err(DialError::Refused(HelloRefusal::Malformed)) => return Ok(()),
        other => return other,
    };
    if !ids.peers.contains_key(&to) && !ids.peers.is_empty() {
        return Err(DialError::UnknownDirectory);
    }
    let directories = Some(ExpectedDirectories::new(ids, to));
    ask(dialer, url, &Hello::Transfer { cluster, from, to, directories }).await
}

/// Sends a request for a membership change to the peers in turn, until one has made the change.
pub(super) async fn request_change(
    hello: &Hello,
    ids: Option<&DirectoryIds>,
    others: &[String],
    dialer: &Dialer,
    time_limit: Duration,
) -> Result<(), String> {
    let mut deadline = Instant::now() + time_limit;
    loop {
        let mut reasons = Vec::new();
        for other in others {
            let request = async {
                if let (&Hello::Replace { cluster, member: node, .. }, Some(ids)) = (hello, ids) {
                    check_directory(dialer, other, Local { cluster, node }, ids).await?;
                }
                ask(dialer, other, hello).await
            };
            let answer = timeout(ASK_TIMEOUT, request).await;
            match answer.unwrap_or(Err(DialError::JoinTimeout)) {
                Ok(()) => return Ok(()),
                // Waiting behind other nodes does not count against the limit.
                Err(DialError::Refused(HelloRefusal::MembersUnchanged(why)))
                    if why == AddError::Busy.to_string() =>
                {
                    deadline = Instant::now() + time_limit;
                    reasons.push(format!("{other}: {why}"));
                    break;
                }
                Err(error) => reasons.push(format!("{other}: {error}")),
            }
        }
        if Instant::now() >= deadline {
            return Err(reasons.join("; "));
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn ask(dialer: &Dialer, url: &str, hello: &Hello) -> Result<(), DialError> {
    match ask_any_version(dialer, url, hello.clone()).await? {
        HelloAnswer::Welcome => Ok(()),
        HelloAnswer::Refused(refusal) => Err(DialError::Refused(refusal)),
        HelloAnswer::Members(_) => {
            Err(DialError::UnexpectedResponse { request: "membership change" })
        }
    }
}

/// The peer's side.
#[derive(Clone, Debug)]
pub(crate) struct Replacer {
    pub local: Local,
    pub cluster_token: String,
    pub dialer: Dialer,
    pub kv: Embedded,
    pub router: Router,
    /// Held while a learner is added.
    pub adding: Arc<Mutex<()>>,
}

#[derive(Debug, Error)]
pub(crate) enum ReplaceError {
    #[error("a partition of table {0} has no running majority without this member")]
    Needed(String),
    #[error("the other members are not a majority, or one of them is not running")]
    MembersDown,
    #[error("the cluster knows this member under other peer URLs: {0}")]
    OtherUrls(String),
    #[error("an operator has removed this member")]
    Removed,
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error(transparent)]
    Store(#[from] ClientError),
    #[error(transparent)]
    Tables(#[from] TableError),
}

impl Replacer {
    pub(super) async fn replace(
        &self,
        id: NodeId,
        peer_urls: Vec<String>,
    ) -> Result<(), ReplaceError> {
        // It tells this removal from an operator's, if the addition has to be repeated.
        let intent = format!("{REPLACING_PREFIX}{id}");
        let mut members = self.members(Request::MemberList { linearizable: true }).await?;
        self.check_partitions(id).await?;
        if let Some(old) = members.iter().find(|member| member.id == id) {
            if find(std::slice::from_ref(old), &peer_urls).is_none() {
                return Err(ReplaceError::OtherUrls(old.peer_urls.join(", ")));
            }
            self.check_replaceable(id).await?;
            let role = if old.is_learner { LEARNER } else { "voter" };
            let record = format!("{role} {}", old.name);
            self.kv.txn(Change::new().put(intent.clone(), record).into_txn()).await?;
            members = self.members(Request::MemberRemove { id }).await?;
        }
        let record = self.kv.get(intent.clone()).await?.1.map(|record| record.value);
        let record = String::from_utf8_lossy(record.as_deref().unwrap_or_default());
        let old = record.split_once(' ');
        if find(&members, &peer_urls).is_none() {
            let (role, _) = old.ok_or(ReplaceError::Removed)?;
            self.members(Request::MemberAdd { peer_urls, learner: role == LEARNER }).await?;
        }
        if let Some((_, name)) = old {
            self.kv.txn(Change::new().delete(intent).into_txn()).await?;
            let what = format!("member {name} has corrupt files; rebuilding it from the others");
            repair_log::record(self.kv.clone(), what).await;
        }
        Ok(())
    }

    /// Fails unless the member can be removed and added again.
    pub(crate) async fn check_replaceable(&self, id: NodeId) -> Result<(), ReplaceError> {
        let mut voters = self.members(Request::MemberList { linearizable: true }).await?;
        voters.retain(|member| !member.is_learner);
        let others = voters.iter().filter(|member| ![id, self.local.node].contains(&member.id));
        let calls = Vec::from_iter(others.map(|one| self.ping(one)));
        let responses = join_all(calls).await;
        let remaining = voters.iter().filter(|member| member.id != id).count();
        // The new member can be added only while all voters run.
        if responses.contains(&None) || 2 * remaining <= voters.len() {
            return Err(ReplaceError::MembersDown);
        }
        self.check_partitions(id).await
    }

    /// Any exchange shows whether a member runs.
    async fn ping(&self, member: &Member) -> Option<()> {
        let url = member.peer_urls.first()?;
        let client =
            GossipClient::dial(&self.dialer, self.local, member.id, url, Topic::Redis).await?;
        client.call(&[]).await.map(drop)
    }

    /// Fails unless all partitions can do without this member's replicas.
    async fn check_partitions(&self, id: NodeId) -> Result<(), ReplaceError> {
        let overview = self.router.overview().await?;
        let needed = overview.table_that_needs(id);
        needed.map_or(Ok(()), |table| Err(ReplaceError::Needed(table.name.clone())))
    }

    pub(crate) async fn members(&self, request: Request) -> Result<Vec<Member>, RequestError> {
        match self.kv.node().request(request).await? {
            (_, Response::Members { members, .. }) => Ok(members),
            _ => unreachable!("a membership request returns the members"),
        }
    }
}

/// Followed by the member's ID. The value is its role, a space and its name.
const REPLACING_PREFIX: &str = "synod/replacing/";
const LEARNER: &str = "learner";

const ASK_TIMEOUT: Duration = Duration::from_secs(6);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
