//! The gRPC method with which a client has a node run [`Registry::users_of`].
//!
//! The statuses of routers of all services name every draining instance, so a team must not read them. A node
//! reads them in its place, and returns only who holds up one instance.

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_client::{ClientError, Embedded, Remote};

use crate::error::RegistryError;
use crate::registry::Registry;

/// Takes a service and the ID of an instance, as a pair of strings.
#[doc(hidden)]
pub const USERS_PATH: &str = "/synod.v1.Services/Users";

enum Reply {
    Users(Vec<String>),
    UnknownInstance,
    NotDraining,
}

impl Registry<Embedded> {
    /// The response to a call of [`USERS_PATH`] by this registry's user.
    #[doc(hidden)]
    pub async fn answer_users_call(&self, service: &str, id: &str) -> Result<Bytes, RegistryError> {
        let reply = match self.read_users(service, id).await {
            Ok(routers) => Reply::Users(routers),
            Err(RegistryError::UnknownInstance { .. }) => Reply::UnknownInstance,
            Err(RegistryError::NotDraining { .. }) => Reply::NotDraining,
            Err(error) => return Err(error),
        };
        Ok(reply.to_bytes())
    }
}

/// `None` if the server lacks the method, as etcd and the nodes of 0.4.0 do.
pub(crate) async fn ask(
    remote: &Remote,
    service: &str,
    id: &str,
) -> Result<Option<Vec<String>>, RegistryError> {
    let message = (service.to_owned(), id.to_owned()).to_bytes();
    let read = |reply: Bytes| {
        Reply::from_bytes(reply).or(Err(ClientError::UnexpectedAnswer { request: "drain status" }))
    };
    match remote.call_unary(USERS_PATH, message, true, read).await {
        Ok(Reply::Users(routers)) => Ok(Some(routers)),
        Ok(Reply::UnknownInstance) => Err(RegistryError::UnknownInstance { id: id.to_owned() }),
        Ok(Reply::NotDraining) => Err(RegistryError::NotDraining { id: id.to_owned() }),
        Err(ClientError::Status { code, .. }) if code == "Unimplemented" => Ok(None),
        Err(error) => Err(error.into()),
    }
}

wire!(enum Reply { 0 => Users(routers), 1 => UnknownInstance, 2 => NotDraining });
