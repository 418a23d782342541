//! Follows the secrets that routes name, and checks passwords against them. A gateway whose routes name none
//! needs no permission to read them.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use synod_base::lock;
use synod_client::Kv;
use synod_client::background::LoopStatus;
use synod_client::mirror::Mirror;
use synod_net::auth::max_concurrent_hashes;
use synod_routing::actions::passwords;
use synod_routing::secrets::{PREFIX, Secrets};
use tokio::sync::{Notify, SetOnce};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::password_queue::PasswordQueue;
use crate::proxy::Rejection;
use crate::state::State;

pub(crate) struct LiveSecrets {
    pub routes_changed: Notify,
    mirror: SetOnce<Mirror<Secrets>>,
    /// Digests of a hash together with its password, so that only a user's first request is slow.
    verified: Mutex<BTreeSet<[u8; 32]>>,
    queue: PasswordQueue,
}

impl Default for LiveSecrets {
    fn default() -> Self {
        LiveSecrets {
            routes_changed: Notify::new(),
            mirror: SetOnce::new(),
            verified: Mutex::default(),
            queue: PasswordQueue::new(max_concurrent_hashes()),
        }
    }
}

/// Never returns.
pub(crate) async fn follow<K: Kv>(state: &State, kv: &K) {
    let status = LoopStatus::periodic("gateway-secrets");
    loop {
        _ = timeout(RETRY_DELAY, state.secrets.routes_changed.notified()).await;
        status.record(open_if_needed(state, kv).await);
    }
}

pub(crate) async fn open_if_needed<K: Kv>(state: &State, kv: &K) -> Result<(), String> {
    if !state.secrets.mirror.initialized() && state.routes().needs_secrets() {
        match Secrets::mirror(kv).await {
            Ok(mirror) => drop(state.secrets.mirror.set(mirror)),
            Err(error) => return Err(format!("cannot read {PREFIX}: {error}")),
        }
    }
    Ok(())
}

/// For the requests that arrive just after the first route with a secret.
pub(crate) async fn wait_until_open(state: &State) {
    _ = timeout(OPEN_TIMEOUT, state.secrets.mirror.wait()).await;
}

pub(crate) fn get(state: &State, name: &str) -> Option<Bytes> {
    let value = state.secrets.mirror.get()?.read(|secrets| secrets.get(name));
    if value.is_none() {
        state.warn(format_args!("a route needs the key {PREFIX}{name}"));
    }
    value
}

/// `users` is the name of a secret.
pub(crate) async fn check_password(
    state: &State,
    users: &str,
    user: &[u8],
    password: Vec<u8>,
) -> Result<bool, Rejection> {
    let (file, own) = (get(state, users).ok_or(Rejection::NoSecret)?, &state.secrets);
    let found = passwords::entries(&file).find(|(name, _)| *name == user);
    // An unknown name takes as long as a known one.
    let Some((_, hash)) = found.or_else(|| passwords::entries(&file).next()) else {
        return Ok(false);
    };
    let digest: [u8; 32] = Sha256::digest([hash.as_bytes(), b":", &password].concat()).into();
    let is_verified = || found.is_some() && lock(&own.verified).contains(&digest);
    if is_verified() {
        return Ok(true);
    }
    if !passwords::is_supported(hash) {
        state.warn(format_args!("{PREFIX}{users} {}", passwords::UNSUPPORTED));
    }
    let name: [u8; 32] = Sha256::digest([users.as_bytes(), b":", user].concat()).into();
    let _turn = own.queue.turn(name).await.ok_or(Rejection::AuthUnavailable)?;
    if is_verified() {
        return Ok(true);
    }
    let permit = own.queue.thread(name).await.ok_or(Rejection::AuthUnavailable)?;
    let hash = hash.to_owned();
    let matches = spawn_blocking(move || {
        let _permit = permit;
        passwords::verify(&password, &hash)
    });
    let is_valid = matches.await.map_err(|_| Rejection::AuthUnavailable)? && found.is_some();
    if is_valid {
        own.queue.record_success(name);
        let mut verified = lock(&own.verified);
        if verified.len() == MAX_VERIFIED {
            verified.pop_first();
        }
        verified.insert(digest);
    }
    Ok(is_valid)
}

const MAX_VERIFIED: usize = 65_536;
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);
