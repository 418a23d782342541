//! `--auto-join`: a new node has a peer add it as a learner. The leader decides whether it votes.
//!
//! A learner does not count toward the quorum, so any number of nodes may join at once, or fail halfway.
//! Nothing here removes a member: one that has lost its data is still listed, and `join.rs` rejects it.

use std::time::Duration;

use synod_base::{Backoff, FormatVersion};
use synod_node::{Request, RequestError};
use thiserror::Error;
use tokio::time::{Instant, sleep, timeout_at};

use super::dialer::Dialer;
use super::hello::Hello;
use super::join::find;
use super::outdated::{OutdatedNode, check_format};
use super::replace::{Replacer, request_change};
use crate::error::JoinError;
use crate::options::ServerOptions;

/// Returns once the cluster has a member with `own_urls`.
pub(crate) async fn request_addition(
    options: &ServerOptions,
    own_urls: &[String],
    others: &[String],
    dialer: &Dialer,
) -> Result<(), JoinError> {
    if others.is_empty() {
        return Err(JoinError::NobodyToAsk);
    }
    let hello = Hello::Add {
        cluster_token: options.cluster_token.clone(),
        peer_urls: own_urls.into(),
        format: FormatVersion::CURRENT,
    };
    let added = request_change(&hello, None, others, dialer, options.join_timeout).await;
    added.map_err(|last| JoinError::NotFound { urls: own_urls.join(", "), last })
}

#[derive(Debug, Error)]
pub(super) enum AddError {
    #[error("that member has another --initial-cluster-token")]
    OtherToken,
    #[error("other nodes are joining")]
    Busy,
    #[error(transparent)]
    Outdated(#[from] OutdatedNode),
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// The peer's side. The request can be repeated at any peer.
pub(super) async fn add_learner(
    peer: &Replacer,
    cluster_token: &str,
    peer_urls: Vec<String>,
    format: FormatVersion,
) -> Result<(), AddError> {
    // A stale DNS record may lead to a node of another cluster.
    if cluster_token != peer.cluster_token {
        return Err(AddError::OtherToken);
    }
    let members = peer.members(Request::MemberList { linearizable: true }).await?;
    check_format(format, peer.kv.node().summary().unwrap_or_default().format)?;
    if find(&members, &peer_urls).is_some() {
        return Ok(());
    }
    // The leader makes one change at a time, so additions wait here.
    let deadline = Instant::now() + MAX_WAIT;
    let _turn = timeout_at(deadline, peer.adding.lock()).await.map_err(|_| AddError::Busy)?;
    let mut backoff = BACKOFF.with_jitter(fastrand::u64(..));
    while Instant::now() < deadline {
        let add = Request::MemberAdd { peer_urls: peer_urls.clone(), learner: true };
        match peer.members(add).await {
            Err(RequestError::ChangeInProgress) => sleep(backoff.next_delay()).await,
            result => return Ok(result.map(drop)?),
        }
    }
    Err(AddError::Busy)
}

/// Leaves time for the addition itself within the handshake's timeout.
const MAX_WAIT: Duration = Duration::from_secs(3);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(200));
