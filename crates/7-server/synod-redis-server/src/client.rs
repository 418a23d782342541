//! One client's identity, and its permissions according to this node's current users and roles.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_api::etcd::common_name::CommonName;
use synod_base::teams;
use synod_client::audit;
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_node::{Identity, Request, RequestError};
use synod_redis::{Access, Address, Host, ProcessStats, RdbFile, RedisMode};
use synod_resp::Reply;
use synod_resp::commands::Spec;
use synod_state::auth::{AuthQuestion, AuthRefusal, ROOT};
use synod_tables::REDIS_TABLE;
use tokio::sync::watch;

use super::acl::record;
use super::args::{Args, not_applied};
use super::{RedisServer, acl, objects, permissions};

/// Whom `AUTH` means if it names nobody.
pub(super) const DEFAULT_USER: &str = "default";

pub(super) struct Client {
    server: Arc<RedisServer>,
    /// Who it is before `AUTH`.
    initial: Identity,
    who: Identity,
    /// As of the last login.
    team: Option<String>,
    users: watch::Receiver<AuthSnapshot>,
    /// As of the `users` that were last seen.
    access: Access,
    /// Whether it needed no login when it connected, or at its last `RESET`.
    was_admitted: bool,
    db: u32,
    port: u16,
    /// The index of the listening socket.
    socket: usize,
}

impl Client {
    pub fn new(
        server: Arc<RedisServer>,
        certified: Option<CommonName>,
        port: u16,
        socket: usize,
    ) -> Client {
        let who = certified.map_or(Identity::Nobody, |name| name.identity());
        let (users, access) = (server.users.clone(), Access::Unauthenticated);
        let mut client = Client {
            server,
            initial: who.clone(),
            who,
            team: None,
            users,
            access,
            was_admitted: false,
            db: 0,
            port,
            socket,
        };
        client.log_out();
        client
    }

    fn on_login(&mut self) {
        self.team = self.users.borrow().team_of(&self.who).map(str::to_owned);
        self.refresh_access();
    }

    fn refresh_access(&mut self) {
        audit::set_user(&self.who);
        let known = self.users.borrow_and_update();
        // A user who has joined or left a team has its rights in another Redis than this connection's.
        self.access = match known.team_of(&self.who) == self.team.as_deref() {
            true => permissions::client_access(&known, &self.who, self.was_admitted),
            false => Access::Unauthenticated,
        };
    }

    async fn authenticate(&mut self, user: Option<Bytes>, password: Bytes) -> Result<(), Reply> {
        let claimed = user.as_deref().unwrap_or(DEFAULT_USER.as_bytes());
        let proved = match str::from_utf8(claimed) {
            Ok(name) => self.prove(name, &password).await,
            Err(_) => Err(self.server.passwords.refuse(&String::from_utf8_lossy(claimed)).await),
        };
        self.who = match (proved, user) {
            (Ok(who), _) => who,
            (Err(RequestError::Forbidden(AuthRefusal::NotEnabled)), None) => {
                return Err(Reply::error(NOT_NEEDED));
            }
            (Err(RequestError::Forbidden(AuthRefusal::NotEnabled)), Some(user))
                if user == DEFAULT_USER =>
            {
                self.was_admitted = true;
                self.initial.clone()
            }
            (Err(RequestError::Forbidden(_)), _) => return Err(Reply::error(WRONG)),
            (Err(error), _) => return Err(not_applied(error)),
        };
        self.on_login();
        Ok(())
    }

    /// Fails with `NotEnabled` if neither the cluster nor this user has a password to check.
    async fn prove(&self, name: &str, password: &[u8]) -> Result<Identity, RequestError> {
        let (server, passwords) = (&self.server, &self.server.passwords);
        let is_open = name == DEFAULT_USER && permissions::needs_no_login(&self.users.borrow());
        if !is_open {
            if let Some(who) = self.prove_by_record(name, password) {
                return Ok(who);
            }
            if passwords.hashes_of(name).is_empty()
                || record::of(&self.users.borrow(), name).is_some()
            {
                // The password may have been set through another node just now.
                server.node.request(Request::AskAuth(AuthQuestion::Status)).await?;
                if let Some(who) = self.prove_by_record(name, password) {
                    return Ok(who);
                }
            }
        }
        let who = match str::from_utf8(password) {
            Ok(text) if passwords.is_auth_enabled() => {
                server.logins.log_in(name.into(), text.into()).await?
            }
            _ if is_open && passwords.hashes_of(name).is_empty() => {
                return Err(AuthRefusal::NotEnabled.into());
            }
            // So programs can be given their passwords before these are asked for.
            Ok(text) if !passwords.hashes_of(name).is_empty() => {
                passwords.log_in_locally(name, text).await?
            }
            _ => return Err(passwords.refuse(name).await),
        };
        let record = record::of(&self.users.borrow(), name);
        if is_open || record.is_none_or(|own| own.is_on && record::has_cluster_password(&own)) {
            return Ok(who);
        }
        audit::set_user(&self.who);
        Err(passwords.refuse(name).await)
    }

    fn prove_by_record(&self, name: &str, password: &[u8]) -> Option<Identity> {
        let known = self.users.borrow();
        let user = record::of(&known, name).filter(|user| user.is_on)?;
        // `synod auth enable` closes the port even if the default user has no password.
        let needs_password = name == DEFAULT_USER || known.users.get(name)?.roles.contains(ROOT);
        let is_valid = (user.accepts_any_password && !needs_password)
            || user.hashes.contains(&Passwords::sha256(password));
        is_valid.then(|| Identity::User { name: name.into(), proved_at: known.revision() })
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

    fn team(&self) -> Option<&str> {
        self.team.as_deref()
    }

    fn log_in(&mut self, user: Option<Bytes>, password: Bytes) -> BoxFuture<'_, Result<(), Reply>> {
        Box::pin(self.authenticate(user, password))
    }

    fn select(&mut self, db: u32) {
        self.db = db;
    }

    fn log_out(&mut self) {
        self.was_admitted = permissions::needs_no_login(&self.users.borrow());
        self.who = self.initial.clone();
        self.on_login();
    }

    fn run<'a>(&'a mut self, spec: &'static Spec, args: &'a [Bytes]) -> BoxFuture<'a, Reply> {
        Box::pin(async move {
            let (server, who) = (&self.server, &self.who);
            let (Ok(reply) | Err(reply)) = match spec.name.strip_prefix("acl|") {
                Some("whoami") => Ok(self.user().into()),
                Some("genpass") => acl::generate_password(&server.passwords, Args::after(2, args)),
                Some(command) => {
                    acl::run(server, who, self.db, command, Args::after(2, args)).await
                }
                // A team has no file, and the session refuses its `SAVE` and `BGSAVE`.
                None if spec.name == "lastsave" && self.team.is_some() => Ok(Reply::Int(0)),
                None if spec.name.ends_with("save") => {
                    Ok(server.rdb_files.run(spec.name, &args[1..]).await)
                }
                None => objects::run(server, who, spec.name, Args::after(1, args)).await,
            };
            reply
        })
    }

    fn addresses(&self) -> BoxFuture<'_, Vec<Address>> {
        Box::pin(self.server.addresses.all(self.socket))
    }

    fn listener(&self) -> usize {
        self.socket
    }

    fn persistence(&self) -> Vec<(&'static str, String)> {
        if self.team.is_some() { Vec::new() } else { self.server.rdb_files.info() }
    }

    fn settings(&self) -> Vec<(&'static str, String)> {
        if self.team.is_some() { Vec::new() } else { self.server.rdb_files.settings() }
    }

    fn rdb_file(&self) -> BoxFuture<'_, Result<RdbFile, Reply>> {
        Box::pin(async {
            let table = self.team().map_or_else(|| REDIS_TABLE.to_owned(), teams::redis_table);
            self.server.rdb_files.for_transfer(&table).await
        })
    }

    fn process_stats(&self) -> Option<ProcessStats> {
        crate::process::stats()
    }

    fn mode(&self) -> RedisMode {
        self.server.mode
    }

    fn info(&self) -> Vec<(&'static str, String)> {
        let seconds = self.server.started.elapsed().as_secs();
        let mut lines = vec![
            ("synod_version", env!("CARGO_PKG_VERSION").to_owned()),
            ("synod_node", self.server.name.clone()),
            ("process_id", std::process::id().to_string()),
            ("run_id", self.server.run_id.clone()),
            ("os", format!("{} {}", std::env::consts::OS, std::env::consts::ARCH)),
            ("arch_bits", usize::BITS.to_string()),
            ("tcp_port", self.port.to_string()),
            ("uptime_in_seconds", seconds.to_string()),
            ("uptime_in_days", (seconds / 86_400).to_string()),
        ];
        lines.extend(self.team.clone().map(|team| ("synod_team", team)));
        lines
    }
}

const WRONG: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const NOT_NEEDED: &str = "ERR AUTH <password> called without any password configured for the default user. \
    Are you sure your configuration is correct?";
