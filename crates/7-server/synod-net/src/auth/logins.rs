//! Authenticates requests that carry a name and password (HTTP `Basic`). Correct passwords are cached for
//! a while, because verifying one takes longer than many requests.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::header::AUTHORIZATION;
use axum::http::{Extensions, HeaderMap};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest;
use synod_api::etcd::service::Sender;
use synod_base::lock;
use synod_request::{Identity, RequestError};
use synod_state::auth::AuthRevision;
use tokio::sync::OnceCell;

use super::Passwords;
use super::passwords::report_login;

/// Authenticates requests, with a cache of verified passwords. Cheap to clone.
#[derive(Clone)]
pub struct Logins {
    passwords: Arc<Passwords>,
    /// By the hash of name and password.
    known: Arc<Mutex<HashMap<[u8; 32], Login>>>,
}

/// What came of a comparison, when, and the revision before it. Requests that come together share one.
type Login = Arc<OnceCell<(Result<Identity, RequestError>, Instant, AuthRevision)>>;

impl Logins {
    /// Starts with an empty cache.
    pub fn new(passwords: Arc<Passwords>) -> Self {
        Logins { passwords, known: Arc::default() }
    }

    /// Who sends a request: by token or certificate, else by this name and password, else nobody.
    pub async fn who(
        &self,
        extensions: &Extensions,
        written: Option<(String, String)>,
    ) -> Result<Identity, RequestError> {
        // A sender is always attached if authentication is enabled.
        let Some(Sender(who)) = extensions.get().cloned() else { return Ok(Identity::Nobody) };
        match (who, written) {
            (Ok(Identity::Nobody), Some((name, password))) => self.log_in(name, password).await,
            (who, _) => Ok(who?),
        }
    }

    /// Verifies the password, and returns the identity of its user.
    pub async fn log_in(&self, name: String, password: String) -> Result<Identity, RequestError> {
        let written = format!("{}:{name}{password}", name.len());
        let hash = digest::digest(&digest::SHA256, written.as_bytes());
        let hash: [u8; 32] = hash.as_ref().try_into().unwrap_or_default();
        let login = {
            let mut known = lock(&self.known);
            if !known.get(&hash).is_some_and(|login| self.is_reusable(login)) {
                known.retain(|_, login| self.is_reusable(login));
            }
            known.entry(hash).or_default().clone()
        };
        let check = async {
            let revision = self.passwords.revision();
            (self.passwords.check(&name, &password).await, Instant::now(), revision)
        };
        let result = login.get_or_init(|| check).await.0.clone();
        report_login(&name, result)
    }

    /// Whether it was right a short while ago, or is being compared.
    fn is_reusable(&self, login: &Login) -> bool {
        match login.get() {
            // A login with the old password of a rotation never has a recent revision of its own.
            Some((Ok(who), since, revision)) => {
                since.elapsed() < CACHE_TTL
                    && (self.passwords.is_recent(who) || *revision == self.passwords.revision())
            }
            Some((Err(_), ..)) => false,
            None => Arc::strong_count(login) > 1,
        }
    }
}

/// Name and password, as browsers send them.
pub fn basic(headers: &HeaderMap) -> Option<(String, String)> {
    let value = headers.get(AUTHORIZATION)?.to_str().ok()?.strip_prefix("Basic ")?;
    let text = String::from_utf8(STANDARD.decode(value).ok()?).ok()?;
    let (name, password) = text.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

/// Then the password is compared again.
const CACHE_TTL: Duration = Duration::from_secs(300);
