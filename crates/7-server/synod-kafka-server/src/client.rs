//! One client's identity, and the broker's access to users on its behalf.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use synod_base::lock;
use synod_client::audit::{self, Change};
use synod_kafka::{
    Access, Acl, Addresses, Credential, CredentialChanges, Host, Mechanism, Resource, ScramLogin,
    Users,
};
use synod_kafka_wire::{ErrorCode, KafkaError};
use synod_node::{Identity, RequestError};
use synod_protocol::Endpoint;
use synod_state::auth::{AuthRefusal, AuthRevision};

use crate::rights;
use crate::server::KafkaServer;

pub(crate) struct Client<'a> {
    server: &'a KafkaServer,
    who: Mutex<Identity>,
    /// `None` for a call over gRPC.
    ends: Option<Ends<'a>>,
}

#[derive(Clone, Copy)]
pub(crate) struct Ends<'a> {
    pub endpoint: &'a Endpoint,
    pub local: SocketAddr,
    pub remote: SocketAddr,
}

impl<'a> Client<'a> {
    pub fn new(server: &'a KafkaServer, who: Identity, ends: Option<Ends<'a>>) -> Self {
        audit::set_user(&who);
        Client { server, who: Mutex::new(who), ends }
    }
}

impl Host for Client<'_> {
    fn is_admitted(&self) -> bool {
        self.server.users.borrow().admits(&lock(&self.who))
    }

    fn log_in(&self, user: String, password: String) -> BoxFuture<'_, Result<(), KafkaError>> {
        Box::pin(async move {
            match self.server.logins.log_in(user.clone(), password).await {
                Ok(who) => *lock(&self.who) = who,
                // So clients can get their passwords first. They connect again when it is enabled.
                Err(RequestError::Forbidden(AuthRefusal::NotEnabled)) => {
                    // The name selects quotas. It has no rights, because every user is newer.
                    let proved_at = AuthRevision(0);
                    *lock(&self.who) = Identity::User { name: user.into(), proved_at };
                }
                Err(RequestError::Forbidden(_)) => {
                    let why = "authentication failed: invalid user name or password";
                    return Err(ErrorCode::SASL_AUTHENTICATION_FAILED.because(why));
                }
                Err(error) => return Err(ErrorCode::REQUEST_TIMED_OUT.because(error.to_string())),
            }
            Ok(())
        })
    }

    fn is_permitted(&self, resource: Resource, name: &str, access: Access) -> bool {
        let known = self.server.users.borrow();
        !known.enabled || rights::is_permitted(&known, &lock(&self.who), resource, name, access)
    }

    fn addresses(&self) -> BoxFuture<'_, Option<Addresses>> {
        Box::pin(async {
            Some(self.server.addresses.as_ref()?.all(self.ends?.endpoint, self.ends?.local).await)
        })
    }

    fn client_host(&self) -> String {
        self.ends.map(|ends| format!("/{}", ends.remote.ip().to_canonical())).unwrap_or_default()
    }

    fn user_name(&self) -> Option<Arc<str>> {
        match &*lock(&self.who) {
            Identity::User { name, .. } => Some(name.clone()),
            _ => None,
        }
    }

    fn users(&self) -> Option<&dyn Users> {
        Some(self)
    }
}

type Answer<'a, T> = BoxFuture<'a, Result<T, KafkaError>>;

impl Users for Client<'_> {
    fn begin_scram(&self, user: String, mechanism: Mechanism) -> Answer<'_, ScramLogin> {
        Box::pin(self.server.credentials.login(user, mechanism))
    }

    fn complete_scram(&self, login: &ScramLogin) {
        let (name, proved_at) = (login.user.as_str().into(), AuthRevision(login.auth_revision));
        *lock(&self.who) = Identity::User { name, proved_at };
        audit::set_user(&lock(&self.who));
    }

    fn credentials(&self) -> Answer<'_, BTreeMap<String, Vec<Credential>>> {
        Box::pin(self.server.credentials.list())
    }

    fn change_credentials(&self, user: String, changes: CredentialChanges) -> Answer<'_, ()> {
        Box::pin(self.server.credentials.change(user, changes))
    }

    fn acls(&self) -> Answer<'_, BTreeSet<Acl>> {
        Box::pin(async {
            self.server.accounts.catch_up().await?;
            Ok(rights::list(&self.server.users.borrow()))
        })
    }

    fn catch_up(&self) -> Answer<'_, ()> {
        Box::pin(self.server.accounts.catch_up())
    }

    fn grant(&self, acl: Acl) -> Answer<'_, ()> {
        audited("CreateAcls", &acl, Box::pin(self.server.accounts.grant(acl.clone())))
    }

    fn revoke(&self, acl: Acl) -> Answer<'_, ()> {
        audited("DeleteAcls", &acl, Box::pin(self.server.accounts.revoke(acl.clone())))
    }
}

fn audited<'a>(action: &str, acl: &Acl, work: Answer<'a, ()>) -> Answer<'a, ()> {
    let change = Change::begin(action, format!("{acl:?}").as_bytes());
    Box::pin(async move {
        let result = work.await;
        let code = result.as_ref().err().map_or(ErrorCode::NONE, |error| error.code);
        change.finish(synod_kafka::outcome_of(code), &code);
        result
    })
}
