//! One client: who it is, and what it may do by the users and roles that this node knows now.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_api::etcd::common_name::CommonName;
use synod_net::auth::AuthSnapshot;
use synod_node::{Identity, RequestError};
use synod_redis::{Access, Address, Host, RedisMode};
use synod_resp::Reply;
use synod_resp::commands::Spec;
use synod_state::auth::{AuthRefusal, AuthRevision};
use tokio::sync::watch;

use super::words::{Words, nothing_done};
use super::{Door, acl, objects, rights};

/// Whom `AUTH` means if it names nobody.
pub(super) const DEFAULT_USER: &str = "default";

pub(super) struct Guest {
    door: Arc<Door>,
    /// Who it is before `AUTH`.
    at_first: Identity,
    who: Identity,
    users: watch::Receiver<AuthSnapshot>,
    /// As of the `users` that were last seen.
    access: Access,
    port: u16,
}

impl Guest {
    pub fn new(door: Arc<Door>, certified: Option<CommonName>, port: u16) -> Guest {
        let who = match certified {
            // No change of a password makes a certificate void.
            Some(CommonName(name)) => Identity::User { name, proved_at: AuthRevision(u64::MAX) },
            None => Identity::Nobody,
        };
        let mut users = door.users.clone();
        let access = rights::access(&users.borrow_and_update(), &who);
        Guest { door, at_first: who.clone(), who, users, access, port }
    }

    fn judge_anew(&mut self) {
        self.access = rights::access(&self.users.borrow_and_update(), &self.who);
    }

    async fn prove(&mut self, user: Option<Bytes>, password: Bytes) -> Result<(), Reply> {
        let text = |word: &[u8]| String::from_utf8(word.to_vec()).map_err(|_| Reply::error(WRONG));
        let name = text(user.as_deref().unwrap_or(DEFAULT_USER.as_bytes()))?;
        let known = self.users.borrow().users.get(&name).cloned();
        let passwords = &self.door.passwords;
        let proved = match known.and_then(|user| Some((user.password?, user.since))) {
            _ if passwords.are_asked_for() => self.door.logins.log_in(name, text(&password)?).await,
            // So programs can be given their passwords before these are asked for.
            Some((hash, since)) => passwords.verify(name, text(&password)?, hash, since).await,
            None => Err(AuthRefusal::NotEnabled.into()),
        };
        self.who = match (proved, user) {
            (Ok(who), _) => who,
            (Err(RequestError::Forbidden(AuthRefusal::NotEnabled)), None) => {
                return Err(Reply::error(NOT_NEEDED));
            }
            (Err(RequestError::Forbidden(AuthRefusal::NotEnabled)), Some(user))
                if user == DEFAULT_USER =>
            {
                self.at_first.clone()
            }
            (Err(RequestError::Forbidden(_)), _) => return Err(Reply::error(WRONG)),
            (Err(error), _) => return Err(nothing_done(error)),
        };
        self.judge_anew();
        Ok(())
    }
}

impl Host for Guest {
    fn access(&mut self) -> Access {
        if self.users.has_changed().unwrap_or(true) {
            self.judge_anew();
        }
        self.access.clone()
    }

    fn user(&self) -> String {
        match &self.who {
            Identity::User { name, .. } => name.to_string(),
            _ => DEFAULT_USER.to_owned(),
        }
    }

    fn log_in(&mut self, user: Option<Bytes>, password: Bytes) -> BoxFuture<'_, Result<(), Reply>> {
        Box::pin(self.prove(user, password))
    }

    fn log_out(&mut self) {
        self.who = self.at_first.clone();
        self.judge_anew();
    }

    fn run<'a>(&'a mut self, spec: &'static Spec, words: &'a [Bytes]) -> BoxFuture<'a, Reply> {
        Box::pin(async move {
            let (door, who) = (&self.door, &self.who);
            let (Ok(reply) | Err(reply)) = match spec.name.strip_prefix("acl|") {
                Some("whoami") => Ok(self.user().into()),
                Some(command) => acl::run(door, who, command, Words::behind(2, words)).await,
                None => objects::run(door, who, spec.name, Words::behind(1, words)).await,
            };
            reply
        })
    }

    fn addresses(&self) -> BoxFuture<'_, Vec<Address>> {
        Box::pin(self.door.addresses.all())
    }

    fn mode(&self) -> RedisMode {
        self.door.mode
    }

    fn info(&self) -> Vec<(&'static str, String)> {
        let seconds = self.door.started.elapsed().as_secs();
        vec![
            ("synod_version", env!("CARGO_PKG_VERSION").to_owned()),
            ("synod_node", self.door.name.clone()),
            ("process_id", std::process::id().to_string()),
            ("tcp_port", self.port.to_string()),
            ("uptime_in_seconds", seconds.to_string()),
            ("uptime_in_days", (seconds / 86_400).to_string()),
        ]
    }
}

const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const NOT_NEEDED: &str = "ERR AUTH <password> called without any password configured for the default user. \
    Are you sure your configuration is correct?";
