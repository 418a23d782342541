//! Identifies the sender of each request, and attaches the identity to it.
//!
//! A token takes precedence over a certificate. Nothing is rejected here: each handler decides whether
//! the sender matters. While authentication is disabled, tokens are ignored.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, Request};
use synod_api::etcd::common_name::CommonName;
use synod_api::etcd::service::Sender;
use synod_base::lock;
use synod_client::ClusterClock;
use synod_request::Identity;
use synod_state::auth::{AuthRefusal, AuthRevision, TokenKey};
use tokio::sync::watch;

use super::AuthSnapshot;
use super::jwt::{self, Signer};
use super::tokens::{self, Claims};

/// A token is of a revision that this node has not seen yet: [`Authenticator::wait_for_revision`] it first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RevisionAhead(pub AuthRevision);

/// Issues and verifies tokens.
pub struct Authenticator {
    known: watch::Receiver<AuthSnapshot>,
    token_ttl: Duration,
    /// Signs users' tokens instead of the cluster's secret.
    jwt: Option<Signer>,
    clock: ClusterClock,
    cache: Mutex<TokenCache>,
    /// The last revision that was waited for and did not come.
    timed_out_revision: Mutex<AuthRevision>,
}

/// Tokens that were read here before: to check a signature may take longer than the whole request.
#[derive(Debug, Default)]
struct TokenCache {
    key: TokenKey,
    tokens: HashMap<String, (Identity, Validity)>,
}

/// How long a token that was read is good.
#[derive(Clone, Copy, Debug)]
enum Validity {
    /// For a while after this use.
    SinceUsed(Instant),
    /// Until then, in seconds since 1970.
    Until(u64),
}

impl Authenticator {
    /// A token is good for so long after it was last used here.
    pub fn new(
        known: watch::Receiver<AuthSnapshot>,
        token_ttl: Duration,
        jwt: Option<Signer>,
    ) -> Self {
        Authenticator {
            known,
            token_ttl,
            jwt,
            clock: ClusterClock::default(),
            cache: Mutex::default(),
            timed_out_revision: Mutex::default(),
        }
    }

    /// Dates tokens by this clock, so that all members accept each other's.
    #[must_use]
    pub fn with_clock(self, clock: ClusterClock) -> Self {
        Authenticator { clock, ..self }
    }

    /// Notes in a request who sends it.
    pub fn admit<B>(&self, request: &mut Request<B>) -> Result<(), RevisionAhead> {
        let revision = token(request.headers()).and_then(tokens::revision_of).unwrap_or_default();
        if revision > self.known.borrow().revision && revision > *lock(&self.timed_out_revision) {
            return Err(RevisionAhead(revision));
        }
        self.attach_sender(request);
        Ok(())
    }

    /// The same, once this node knows users as of that revision, or after a while: somebody may have made it
    /// up.
    pub async fn wait_for_revision<B>(&self, revision: AuthRevision, request: &mut Request<B>) {
        let mut known = self.known.clone();
        let reached = known.wait_for(|known| known.revision >= revision);
        if tokio::time::timeout(REVISION_TIMEOUT, reached).await.is_err() {
            // It may be from before a backup was restored: nobody else waits for it.
            let mut timed_out_revision = lock(&self.timed_out_revision);
            *timed_out_revision = revision.max(*timed_out_revision);
        }
        // Either way what is known now counts.
        self.attach_sender(request);
    }

    fn attach_sender<B>(&self, request: &mut Request<B>) {
        let known = self.known.borrow();
        let certified = request.extensions().get::<CommonName>();
        let who = match (token(request.headers()), certified) {
            (Some(token), _) if known.enabled => self.identity(&known, token),
            // Each connection proves it anew. It is noted before anybody is asked, too: a watch lasts.
            (_, Some(certified)) => Ok(certified.identity()),
            _ if known.enabled => Ok(Identity::Nobody),
            _ => return,
        };
        if let Ok(who) = &who {
            synod_client::audit::set_user(who);
        }
        request.extensions_mut().insert(Sender(who));
    }

    /// A token for a user who has proved it; `None` where only others give them.
    pub fn issue_token(&self, name: String, proved_at: AuthRevision) -> Option<String> {
        let issued_at = self.clock.now_ms() / 1000;
        let claims = Claims { name, proved_at, issued_at };
        match &self.jwt {
            Some(Signer { keys, ttl }) => jwt::sign(keys, &claims, issued_at + ttl.as_secs()),
            None => Some(tokens::sign(&self.known.borrow().token_key, &claims)),
        }
    }

    /// Users and roles, for connections that follow their changes.
    pub fn known(&self) -> watch::Receiver<AuthSnapshot> {
        self.known.clone()
    }

    /// Of users and roles, as this node knows them.
    pub fn revision(&self) -> AuthRevision {
        self.known.borrow().revision
    }

    /// Whether authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.known.borrow().enabled
    }

    /// Whether users are asked for and there is nothing yet to sign their tokens with.
    pub fn lacks_key(&self) -> bool {
        let known = self.known.borrow();
        known.enabled && known.token_key.0.is_empty()
    }

    fn identity(&self, known: &AuthSnapshot, token: &str) -> Result<Identity, AuthRefusal> {
        let mut cache = lock(&self.cache);
        if cache.key != known.token_key {
            *cache = TokenCache { key: known.token_key.clone(), tokens: HashMap::new() };
        }
        if let Some((who, validity)) = cache.tokens.get_mut(token)
            && self.is_valid(*validity)
        {
            if let Validity::SinceUsed(used) = validity {
                *used = Instant::now();
            }
            return Ok(who.clone());
        }
        let Some((claims, validity)) = self.read(known, token) else {
            cache.tokens.remove(token);
            return Err(AuthRefusal::InvalidToken);
        };
        if cache.tokens.len() >= MAX_CACHED_TOKENS {
            cache.tokens.retain(|_, (_, validity)| self.is_valid(*validity));
        }
        let who = Identity::User { name: Arc::from(claims.name), proved_at: claims.proved_at };
        // One more than that is read anew each time, and ends by its age.
        if cache.tokens.len() < MAX_CACHED_TOKENS {
            cache.tokens.insert(token.to_owned(), (who.clone(), validity));
        }
        Ok(who)
    }

    fn is_valid(&self, validity: Validity) -> bool {
        match validity {
            Validity::SinceUsed(used) => used.elapsed() <= self.token_ttl,
            Validity::Until(end) => self.clock.now_ms() / 1000 < end,
        }
    }

    /// What a token says, if it is signed and its time is not over.
    fn read(&self, known: &AuthSnapshot, token: &str) -> Option<(Claims, Validity)> {
        let now = self.clock.now_ms() / 1000;
        if let Some(Signer { keys, .. }) = &self.jwt {
            let (claims, expires_at) = jwt::read(keys, token, now)?;
            return Some((claims, Validity::Until(expires_at)));
        }
        if known.token_key.0.is_empty() {
            return None;
        }
        let claims = tokens::read(&known.token_key, token)?;
        let is_young = now.saturating_sub(claims.issued_at) <= self.token_ttl.as_secs();
        is_young.then_some((claims, Validity::SinceUsed(Instant::now())))
    }
}

impl std::fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Gate").field("token_ttl", &self.token_ttl).finish_non_exhaustive()
    }
}

/// As etcd's clients send it: in the metadata `token`, or over HTTP as `Authorization`, bare or as a
/// bearer's. Consul's clients have a header of their own, which with a colon holds name and password.
fn token(headers: &HeaderMap) -> Option<&str> {
    let Some(value) = headers.get("token").or_else(|| headers.get(AUTHORIZATION)) else {
        let token = headers.get("x-consul-token")?.to_str().ok();
        return token.filter(|token| !token.is_empty() && !token.contains(':'));
    };
    let value = value.to_str().ok()?;
    // That is a password: pages take it (`pages.rs`).
    if value.starts_with("Basic ") {
        return None;
    }
    Some(value.strip_prefix("Bearer ").unwrap_or(value))
}

/// Tokens remembered at once.
const MAX_CACHED_TOKENS: usize = 100_000;
/// A node that is further behind than this answers as it can.
const REVISION_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests;
