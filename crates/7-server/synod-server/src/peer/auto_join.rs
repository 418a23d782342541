//! `--auto-join`: a new node has a peer add it as a learner, and promotes itself once it has caught up.
//!
//! A learner does not count toward the quorum, so any number of nodes may join at once, or fail halfway.
//! Nothing here removes a member: one that has lost its data is still listed, and `join.rs` rejects it.

use std::time::Duration;

use synod_client::NodeHandle;
use synod_node::{Request, RequestError, Response};
use thiserror::Error;

use super::dialer::Dialer;
use super::hello::Hello;
use super::join::find;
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
    let hello =
        Hello::Add { cluster_token: options.cluster_token.clone(), peer_urls: own_urls.into() };
    let added = request_change(&hello, others, dialer, options.join_timeout).await;
    added.map_err(|last| JoinError::NotFound { urls: own_urls.join(", "), last })
}

#[derive(Debug, Error)]
pub(super) enum AddError {
    #[error("that member has another --initial-cluster-token")]
    OtherToken,
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// The peer's side. The request can be repeated at any peer.
pub(super) async fn add_learner(
    peer: &Replacer,
    cluster_token: &str,
    peer_urls: Vec<String>,
) -> Result<(), AddError> {
    // A stale DNS record may lead to a node of another cluster.
    if cluster_token != peer.cluster_token {
        return Err(AddError::OtherToken);
    }
    let members = peer.members(Request::MemberList { linearizable: true }).await?;
    if find(&members, &peer_urls).is_none() {
        peer.members(Request::MemberAdd { peer_urls, learner: true }).await?;
    }
    Ok(())
}

/// Returns once this node is a voter, or has stopped.
pub(crate) async fn promote_self(node: NodeHandle) {
    loop {
        match try_promotion(&node).await {
            Ok(()) | Err(RequestError::Stopped) => return,
            Err(error) => tracing::debug!("cannot confirm that this node is a voter: {error}"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn try_promotion(node: &NodeHandle) -> Result<(), RequestError> {
    let (header, response) = node.request(Request::MemberList { linearizable: true }).await?;
    if let Response::Members { members, .. } = response
        && members.iter().any(|member| member.id == header.member && member.is_learner)
    {
        node.request(Request::MemberPromote { id: header.member }).await?;
    }
    Ok(())
}

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
