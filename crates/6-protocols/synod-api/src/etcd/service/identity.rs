//! The caller's identity. The server derives it from a token or certificate and stores it in the request's
//! extensions. A request without one is anonymous.

use synod_client::NodeHandle;
use synod_request::auth::{AuthQuestion, AuthRefusal};
use synod_request::{Identity, Request, RequestError};
use tonic::Extensions;

use crate::etcd::Rejection;

/// A request extension with the caller's identity, or the authentication error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sender(pub Result<Identity, AuthRefusal>);

impl Sender {
    pub(super) fn identity(self) -> Result<Identity, Rejection> {
        Ok(self.0.map_err(RequestError::from)?)
    }
}

/// The identity in these extensions; anonymous by default.
pub fn sender(extensions: &Extensions) -> Sender {
    extensions.get().cloned().unwrap_or(Sender(Ok(Identity::Nobody)))
}

/// Rejects everyone except `root`, if authentication is enabled.
pub(super) async fn require_root(node: &NodeHandle) -> Result<(), Rejection> {
    // Catch up if there is a leader. Otherwise use local state, so that a last backup is still possible.
    drop(node.request_by(Identity::Node, Request::AskAuth(AuthQuestion::Status)).await);
    Ok(node.authorize(AuthQuestion::IsRoot).await?)
}

/// A handle with the caller's permissions.
pub(super) fn node_for(
    node: &NodeHandle,
    extensions: &Extensions,
) -> Result<NodeHandle, Rejection> {
    Ok(node.on_behalf_of(caller(extensions)?))
}

/// The caller, unless its authentication has failed.
pub(super) fn caller(extensions: &Extensions) -> Result<Identity, Rejection> {
    sender(extensions).identity()
}
