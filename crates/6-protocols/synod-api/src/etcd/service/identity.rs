//! Whose call it is. The server that carries these routes finds that out, from a token or a certificate, and
//! puts it in the request's extensions; where it says nothing the call is nobody's.

use synod_client::NodeHandle;
use synod_request::auth::{AuthQuestion, AuthRefusal};
use synod_request::{Identity, Request, RequestError};
use tonic::Extensions;

use crate::etcd::{Rejection, auth};

/// In a request's extensions: who sends it, or why that is not known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sender(pub Result<Identity, AuthRefusal>);

/// Who sends a request.
pub fn sender(extensions: &Extensions) -> Sender {
    extensions.get().cloned().unwrap_or(Sender(Ok(Identity::Nobody)))
}

/// Refuses all but `root`, if users are asked for.
pub(super) async fn only_root(node: &NodeHandle) -> Result<(), Rejection> {
    // As of now, if there is a leader; else by what this node knows, which must do for a last backup.
    drop(node.request_by(Identity::Node, Request::AskAuth(AuthQuestion::Status)).await);
    auth::done(node.request(Request::AskAuth(AuthQuestion::IsRoot)).await).map(drop)
}

/// The node, for what the sender may do there.
pub(super) fn node_for(
    node: &NodeHandle,
    extensions: &Extensions,
) -> Result<NodeHandle, Rejection> {
    let Sender(who) = sender(extensions);
    Ok(node.on_behalf_of(who.map_err(RequestError::from)?))
}
