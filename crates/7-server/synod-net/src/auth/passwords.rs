//! Checks passwords against the node's users, and reports the results to the audit log.

use std::sync::{Arc, OnceLock};

use synod_api::etcd::Rejection;
use synod_api::etcd::service::Credentials;
use synod_client::{NodeHandle, audit};
use synod_request::{Identity, Request, RequestError};
use synod_state::auth::{
    AuthCommand, AuthQuestion, AuthRefusal, AuthRevision, PasswordHash, ROOT, TokenKey,
};
use tokio::sync::watch;

use super::hasher::{FAILURE_DELAY, Hasher};
use super::{Authenticator, tokens};

/// Hashes and verifies passwords.
pub struct Passwords {
    node: NodeHandle,
    authenticator: Arc<Authenticator>,
    hasher: Hasher,
    is_mandatory: bool,
    has_leader: watch::Receiver<bool>,
    observer: OnceLock<Box<Observer>>,
}

type Observer = dyn Fn(&PasswordHash, &str) + Send + Sync;

impl Passwords {
    /// Calls `observer` with each password that is hashed or found correct. It is for a protocol whose
    /// challenge cannot be checked with a bcrypt hash. Only the first observer is kept.
    #[doc(hidden)]
    pub fn observe(&self, observer: impl Fn(&PasswordHash, &str) + Send + Sync + 'static) {
        self.observer.get_or_init(|| Box::new(observer));
    }

    fn notify_observer(&self, hash: &PasswordHash, password: &str) {
        if let Some(observer) = self.observer.get() {
            observer(hash, password);
        }
    }

    /// Whether users are switched on.
    pub fn is_auth_enabled(&self) -> bool {
        self.authenticator.is_enabled()
    }

    /// Whether no user or role has changed since this one proved who it is.
    pub fn is_recent(&self, who: &Identity) -> bool {
        let revision = self.authenticator.revision();
        matches!(who, Identity::User { proved_at, .. } if *proved_at >= revision)
    }

    /// For the users of this node.
    pub fn new(node: NodeHandle, authenticator: Arc<Authenticator>, cost: u32) -> Self {
        Passwords {
            node,
            authenticator,
            hasher: Hasher::new(cost),
            is_mandatory: false,
            has_leader: watch::channel(true).1,
            observer: OnceLock::new(),
        }
    }

    /// With `--secure`, authentication cannot be disabled: anyone could then become root, create a join token
    /// and keep the authority's key.
    #[doc(hidden)]
    #[must_use]
    pub fn with_mandatory(self, is_mandatory: bool) -> Self {
        Passwords { is_mandatory, ..self }
    }

    /// Lets root log in while this node has no leader, so that an operator can find out why.
    #[doc(hidden)]
    #[must_use]
    pub fn with_leader_status(self, has_leader: watch::Receiver<bool>) -> Self {
        Passwords { has_leader, ..self }
    }

    pub(super) fn revision(&self) -> AuthRevision {
        self.authenticator.revision()
    }
}

#[tonic::async_trait]
impl Credentials for Passwords {
    fn is_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn new_token_key(&self) -> Result<TokenKey, Rejection> {
        let mut key = vec![0; TOKEN_KEY_BYTES];
        let rng = ring::rand::SystemRandom::new();
        ring::rand::SecureRandom::fill(&rng, &mut key).map_err(|_| RequestError::Overloaded)?;
        Ok(TokenKey(key.into()))
    }

    async fn hash(&self, password: String) -> Result<PasswordHash, Rejection> {
        if password.len() > MAX_PASSWORD_BYTES {
            return Err(Rejection::PasswordTooLong);
        }
        let hash = self.hasher.hash(password.clone()).await?;
        self.notify_observer(&hash, &password);
        Ok(hash)
    }

    async fn authenticate(&self, name: String, password: String) -> Result<String, Rejection> {
        let who = report_login(&name, self.check(&name, &password).await)?;
        if self.authenticator.lacks_key() {
            let enable = AuthCommand::Enable { token_key: self.new_token_key()? };
            self.node.request(Request::ChangeAuth(enable)).await?;
        }
        match who {
            Identity::User { name, proved_at } => {
                self.authenticator.issue_token(name.to_string(), proved_at).ok_or(CANNOT_SIGN)
            }
            _ => Err(Rejection::UnexpectedAnswer),
        }
    }
}

impl Passwords {
    /// Creates root unless it exists, and enables authentication. Several nodes may do so at once.
    #[doc(hidden)]
    pub async fn enable_with_root(&self, password: String) -> Result<(), Rejection> {
        let (hash, token_key) = (self.hash(password).await?, self.new_token_key()?);
        for command in [
            AuthCommand::UserAdd { name: ROOT.into(), password: Some(hash) },
            AuthCommand::UserGrantRole { name: ROOT.into(), role: ROOT.into() },
            AuthCommand::Enable { token_key },
        ] {
            match self.node.request(Request::ChangeAuth(command)).await {
                Ok(_) | Err(RequestError::Forbidden(AuthRefusal::UserExists)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Does nothing unless root has the old password.
    #[doc(hidden)]
    pub async fn replace_root_password(&self, old: &str, new: &str) -> Result<(), Rejection> {
        if old != new && self.matches(ROOT, old).await? {
            let password = self.hash(new.to_owned()).await?;
            let change = AuthCommand::UserChangePassword { name: ROOT.into(), password };
            self.node.request(Request::ChangeAuth(change)).await?;
        }
        Ok(())
    }

    /// A secret that all nodes compute alike. It is empty while authentication is disabled.
    pub async fn secret_for(&self, purpose: &str) -> Result<String, RequestError> {
        if self.authenticator.lacks_key() {
            let token_key = self.new_token_key().or(Err(RequestError::Overloaded))?;
            self.node.request(Request::ChangeAuth(AuthCommand::Enable { token_key })).await?;
        }
        let mut users = self.authenticator.known();
        let known = users.wait_for(|known| !known.enabled || !known.token_key.0.is_empty()).await;
        let known = known.map_err(|_| RequestError::Stopped)?;
        Ok(if known.enabled { tokens::derive(&known.token_key, purpose) } else { String::new() })
    }

    /// Verifies the password, and returns the identity of its user. The audit log does not see it.
    #[doc(hidden)]
    pub async fn check(&self, name: &str, password: &str) -> Result<Identity, RequestError> {
        let has_leader = *self.has_leader.borrow();
        if name == ROOT
            && !has_leader
            && self.is_auth_enabled()
            && let Some(root) = Box::pin(self.check_root_locally(password)).await?
        {
            return Ok(root);
        }
        // After this linearizable read, the snapshot has every completed change.
        let question = AuthQuestion::Password { name: name.into() };
        match self.node.request(Request::AskAuth(question)).await {
            Ok(_) | Err(RequestError::Forbidden(AuthRefusal::Failed)) => {}
            Err(error) => return Err(error),
        }
        self.verify_any(name, password, self.hashes_of(name)).await
    }

    /// Verifies root's password by this node's copy of the users. `None` if it is another one, which only a
    /// leader can refuse, because it may be newer.
    ///
    /// The identity has the copy's revision. If the password has changed since, it can therefore do only what
    /// a token from before the change can: read the stale state of nodes that have missed the change.
    async fn check_root_locally(&self, password: &str) -> Result<Option<Identity>, RequestError> {
        // After a restart, this read waits until the node has all the users that it had before.
        self.node.request(Request::AskAuth(AuthQuestion::IsRoot)).await?;
        match self.verify_any(ROOT, password, self.hashes_of(ROOT)).await {
            Err(RequestError::Forbidden(_)) => {
                audit::login_failed(ROOT, "the password is not the last that this node knows of");
                Ok(None)
            }
            verified => verified.map(Some),
        }
    }

    /// A login by this node's copy of the users, also while authentication is disabled.
    #[doc(hidden)]
    pub async fn log_in_locally(
        &self,
        name: &str,
        password: &str,
    ) -> Result<Identity, RequestError> {
        report_login(name, self.verify_any(name, password, self.hashes_of(name)).await)
    }

    /// Whether the user has this password, by this node's copy of the users. It is not a login.
    #[doc(hidden)]
    pub async fn matches(&self, name: &str, password: &str) -> Result<bool, RequestError> {
        match self.verify_any(name, password, self.hashes_of(name)).await {
            Err(RequestError::Forbidden(_)) => Ok(false),
            other => other.map(|_| true),
        }
    }

    /// The hash of Redis's ACLs: SHA-256 in hexadecimal.
    #[doc(hidden)]
    pub fn sha256(password: &[u8]) -> String {
        let digest = ring::digest::digest(&ring::digest::SHA256, password);
        String::from_iter(digest.as_ref().iter().map(|byte| format!("{byte:02x}")))
    }

    /// The user's valid hashes, each with the `proved_at` of a login with it.
    #[doc(hidden)]
    pub fn hashes_of(&self, name: &str) -> Vec<(PasswordHash, AuthRevision)> {
        let users = self.authenticator.known();
        let known = users.borrow();
        known.users.get(name).map(|user| user.passwords(known.revision)).unwrap_or_default()
    }

    /// Reports and delays a login that has failed a protocol's own challenge.
    #[doc(hidden)]
    pub async fn refuse(&self, name: &str) -> RequestError {
        audit::login_failed(name, WRONG_PASSWORD);
        tokio::time::sleep(FAILURE_DELAY).await;
        AuthRefusal::Failed.into()
    }

    /// Verifies the password by the hash that this user had at that revision.
    pub async fn verify(
        &self,
        name: String,
        password: String,
        hash: PasswordHash,
        revision: AuthRevision,
    ) -> Result<Identity, RequestError> {
        report_login(&name, self.verify_any(&name, &password, vec![(hash, revision)]).await)
    }

    async fn verify_any(
        &self,
        name: &str,
        password: &str,
        valid: Vec<(PasswordHash, AuthRevision)>,
    ) -> Result<Identity, RequestError> {
        let hashes = Vec::from_iter(valid.iter().map(|(hash, _)| hash.0.as_str()));
        let found = Box::pin(self.hasher.find(name, password, &hashes)).await?;
        let (hash, proved_at) = &valid[found.ok_or(AuthRefusal::Failed)?];
        // bcrypt also accepts some longer texts that start with the password.
        if password.len() <= MAX_PASSWORD_BYTES && !password.contains('\0') {
            self.notify_observer(hash, password);
        }
        Ok(Identity::User { name: name.into(), proved_at: *proved_at })
    }
}

/// Passes the result of a login to the audit log, and returns it.
pub(super) fn report_login(
    name: &str,
    result: Result<Identity, RequestError>,
) -> Result<Identity, RequestError> {
    match &result {
        Ok(who) => audit::set_user(who),
        // With an empty name, a client asks whether authentication is enabled.
        Err(RequestError::Forbidden(AuthRefusal::Failed)) if !name.is_empty() => {
            audit::login_failed(name, WRONG_PASSWORD)
        }
        Err(_) => {}
    }
    result
}

const WRONG_PASSWORD: &str = "invalid user name or password";
/// Its operator has given it only the public key.
const CANNOT_SIGN: Rejection =
    Rejection::Unsupported("synod: this node has no private key to sign tokens with");
/// bcrypt leaves out what is behind them.
const MAX_PASSWORD_BYTES: usize = 72;
const TOKEN_KEY_BYTES: usize = 32;
