//! The cluster's format, for the features that need a certain one. `synod-node/src/version` keeps it.

use synod_base::{FormatVersion, NodeId};
use synod_client::{ClientError, NodeHandle};
use synod_request::groups::{Call, Outcome};
use synod_request::{Request, Response};

use super::Router;
use super::retry::call_result;
use crate::error::{TableError, ensure};

#[doc(hidden)]
impl Router {
    /// Whether this node knows that all members can read this format. It involves no other node.
    pub async fn has_format(&self, format: FormatVersion) -> bool {
        has_format(self.kv.node(), format).await
    }

    /// Like `has_format`, but it is never false because this node is behind.
    pub(super) async fn confirm_format(&self, format: FormatVersion) -> Result<bool, TableError> {
        if self.has_format(format).await {
            return Ok(true);
        }
        let barrier = Box::pin(self.kv.node().request(Request::MemberList { linearizable: true }));
        barrier.await.map_err(|error| TableError::Unavailable(error.to_string()))?;
        Ok(Box::pin(self.roster()).await?.format >= format)
    }

    /// The cluster's format, even if this node is behind.
    pub(super) async fn current_format(&self) -> Result<FormatVersion, TableError> {
        self.confirm_format(FormatVersion::CURRENT).await?;
        Ok(self.roster().await?.format)
    }

    /// Fails unless the cluster has this format, and says how to get `feature`.
    pub async fn require_format(
        &self,
        format: FormatVersion,
        feature: &str,
    ) -> Result<(), TableError> {
        match self.confirm_format(format).await? {
            true => Ok(()),
            // The cluster reaches this format by itself.
            false if format <= FormatVersion::V4 => {
                Err(TableError::Unavailable(format!("cannot use {feature}: {BELOW_FORMAT_4}")))
            }
            false => Err(TableError::Invalid(format!(
                "cannot use {feature} before the cluster has format {format}: upgrade all members, \
                 and run `synod upgrade finish`"
            ))),
        }
    }

    /// Like `require_format` with format 4, for an operator's request: clients do not retry after its error.
    pub async fn check_versions(&self, refusal: &str) -> Result<(), TableError> {
        let has_format = self.confirm_format(FormatVersion::V4).await?;
        ensure(has_format, || format!("{refusal}: {BELOW_FORMAT_4}"))
    }

    pub(super) async fn finish_upgrade(&self) -> Result<FormatVersion, TableError> {
        match self.kv.node().request(Request::FinishUpgrade).await.map_err(ClientError::Request)?.1
        {
            Response::Upgrade(result) => result.map_err(|why| {
                TableError::Invalid(format!("the upgrade is not finished, because {why}"))
            }),
            _ => Err(TableError::unexpected()),
        }
    }
}

pub(super) async fn has_format(node: &NodeHandle, format: FormatVersion) -> bool {
    if node.summary().is_some_and(|summary| summary.format >= format) {
        return true;
    }
    let reply = node.begin(Request::Groups { node: NodeId::NONE, call: Call::ClusterView });
    let result = call_result(Box::pin(reply).await);
    matches!(result, Ok(Outcome::ClusterView(view)) if view.format >= format)
}

const BELOW_FORMAT_4: &str =
    "a member runs an older version of Synod than 0.3.0, or has not responded since the upgrade";
