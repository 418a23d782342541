//! One client's identity, and its permissions according to this node's current users and roles.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_api::etcd::common_name::CommonName;
use synod_client::audit;
use synod_net::auth::AuthSnapshot;
use synod_node::{Identity, RequestError};
use synod_redis::{Access, Address, Host, ProcessStats, RdbFile, RedisMode};
use synod_resp::Reply;
use synod_resp::commands::Spec;
use synod_state::auth::{AuthRefusal, AuthRevision};
use tokio::sync::watch;

use super::args::{Args, not_applied};
use super::{RedisServer, acl, objects, permissions};

/// Whom `AUTH` means if it names nobody.
pub(super) const DEFAULT_USER: &str = "default";
/// No change of a password makes a certificate void.
pub(super) const BY_CERTIFICATE: AuthRevision = AuthRevision(u64::MAX);

pub(super) struct Client {
    server: Arc<RedisServer>,
    /// Who it is before `AUTH`.
    initial: Identity,
    who: Identity,
    users: watch::Receiver<AuthSnapshot>,
    /// As of the `users` that were last seen.
    access: Access,
    port: u16,
}

impl Client {
    pub fn new(server: Arc<RedisServer>, certified: Option<CommonName>, port: u16) -> Client {
        let who = match certified {
            Some(CommonName(name)) => Identity::User { name, proved_at: BY_CERTIFICATE },
            None => Identity::Nobody,
        };
        audit::set_user(&who);
        let mut users = server.users.clone();
        let access = permissions::client_access(&users.borrow_and_update(), &who);
        Client { server, initial: who.clone(), who, users, access, port }
    }

    fn refresh_access(&mut self) {
        audit::set_user(&self.who);
        self.access = permissions::client_access(&self.users.borrow_and_update(), &self.who);
    }

    async fn authenticate(&mut self, user: Option<Bytes>, password: Bytes) -> Result<(), Reply> {
        let claimed = user.as_deref().unwrap_or(DEFAULT_USER.as_bytes());
        let text = |word: &[u8]| {
            String::from_utf8(word.to_vec()).map_err(|_| {
                audit::login_failed(&String::from_utf8_lossy(claimed), "invalid UTF-8");
                Reply::error(WRONG)
            })
        };
        let name = text(claimed)?;
        let known = self.users.borrow().users.get(&name).cloned();
        let passwords = &self.server.passwords;
        let proved = match known.and_then(|user| user.password) {
            _ if passwords.is_auth_enabled() => {
                self.server.logins.log_in(name, text(&password)?).await
            }
            // So programs can be given their passwords before these are asked for.
            Some(_) => passwords.log_in_locally(&name, &text(&password)?).await,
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
                self.initial.clone()
            }
            (Err(RequestError::Forbidden(_)), _) => return Err(Reply::error(WRONG)),
            (Err(error), _) => return Err(not_applied(error)),
        };
        self.refresh_access();
        Ok(())
    }
}

impl Host for Client {
    fn access(&mut self) -> Access {
        if self.users.has_changed().unwrap_or(true) {
            self.refresh_access();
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
        Box::pin(self.authenticate(user, password))
    }

    fn log_out(&mut self) {
        self.who = self.initial.clone();
        self.refresh_access();
    }

    fn run<'a>(&'a mut self, spec: &'static Spec, args: &'a [Bytes]) -> BoxFuture<'a, Reply> {
        Box::pin(async move {
            let (server, who) = (&self.server, &self.who);
            let (Ok(reply) | Err(reply)) = match spec.name.strip_prefix("acl|") {
                Some("whoami") => Ok(self.user().into()),
                Some(command) => acl::run(server, who, command, Args::after(2, args)).await,
                None if spec.name.ends_with("save") => {
                    Ok(server.rdb_files.run(spec.name, &args[1..]).await)
                }
                None => objects::run(server, who, spec.name, Args::after(1, args)).await,
            };
            reply
        })
    }

    fn addresses(&self) -> BoxFuture<'_, Vec<Address>> {
        Box::pin(self.server.addresses.all())
    }

    fn persistence(&self) -> Vec<(&'static str, String)> {
        self.server.rdb_files.info()
    }

    fn settings(&self) -> Vec<(&'static str, String)> {
        self.server.rdb_files.settings()
    }

    fn rdb_file(&self) -> BoxFuture<'_, Result<RdbFile, Reply>> {
        Box::pin(self.server.rdb_files.for_transfer())
    }

    fn process_stats(&self) -> Option<ProcessStats> {
        crate::process::stats()
    }

    fn mode(&self) -> RedisMode {
        self.server.mode
    }

    fn info(&self) -> Vec<(&'static str, String)> {
        let seconds = self.server.started.elapsed().as_secs();
        vec![
            ("synod_version", env!("CARGO_PKG_VERSION").to_owned()),
            ("synod_node", self.server.name.clone()),
            ("process_id", std::process::id().to_string()),
            ("run_id", self.server.run_id.clone()),
            ("os", format!("{} {}", std::env::consts::OS, std::env::consts::ARCH)),
            ("arch_bits", usize::BITS.to_string()),
            ("tcp_port", self.port.to_string()),
            ("uptime_in_seconds", seconds.to_string()),
            ("uptime_in_days", (seconds / 86_400).to_string()),
        ]
    }
}

const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const NOT_NEEDED: &str = "ERR AUTH <password> called without any password configured for the default user. \
    Are you sure your configuration is correct?";
