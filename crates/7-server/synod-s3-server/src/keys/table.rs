//! Stores access keys as rows of a table that only root can read. A signature needs the secret itself.
//!
//! As with Kafka's credentials, a key is bound to its user's password hash. So it ends with that password,
//! never passes to a later user of the same name, and survives a restore and a rotation.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use ring::digest::{SHA256, digest};
use ring::rand::{SystemRandom, generate};
use serde::{Deserialize, Serialize};
use serde_json::json;
use synod_base::readable::hex;
use synod_base::secret_tables::S3_KEYS;
use synod_base::{FormatVersion, lock};
use synod_client::NodeHandle;
use synod_net::auth::AuthSnapshot;
use synod_node::{Identity, Request};
use synod_protocol::Context;
use synod_protocol::objects::ObjectError;
use synod_state::auth::AuthQuestion;
use synod_tables::{Router, Settings, Span, TableError, Tables};
use tokio::sync::watch;

pub(crate) struct AccessKeys {
    pub(super) node: NodeHandle,
    tables: Router,
    users: watch::Receiver<AuthSnapshot>,
    /// Only keys that exist, each with the time at which its read began.
    cache: Mutex<HashMap<String, (Arc<AccessKey>, Instant)>>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct AccessKey {
    pub id: String,
    pub secret: String,
    pub user: String,
    pub created_ms: u64,
    /// Whether it is the key of `--s3-access-key`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_from_settings: bool,
    password_id: String,
}

/// The ID and the secret of a new key.
#[derive(Clone)]
pub(crate) struct KeyPair {
    pub(super) id: String,
    pub(super) secret: String,
}

impl KeyPair {
    /// The shortest ID and secret are MinIO's.
    pub fn new(id: String, secret: String) -> Result<Self, &'static str> {
        if !is_valid_id(&id) {
            Err("an access key's ID must have 3 to 128 ASCII characters, without spaces or commas")
        } else if !(8..=256).contains(&secret.len()) || secret.contains(char::is_control) {
            Err("an access key's secret must be one line of 8 to 256 bytes")
        } else {
            Ok(KeyPair { id, secret })
        }
    }
}

impl AccessKeys {
    pub fn new(context: &Context) -> Self {
        let Context { node, tables, users, .. } = context;
        AccessKeys {
            node: node.clone(),
            tables: tables.clone(),
            users: users.clone(),
            cache: Mutex::default(),
        }
    }

    pub fn are_required(&self) -> bool {
        self.users.borrow().enabled
    }

    /// The user and the secret of a valid key.
    pub async fn find(&self, id: &str) -> Result<Option<(Identity, String)>, ObjectError> {
        let cached = lock(&self.cache).get(id).cloned();
        let key = match cached.filter(|(_, read_at)| read_at.elapsed() < CACHE_TIME) {
            Some((key, _)) => key,
            None => {
                let read_at = Instant::now();
                let Some(key) = self.read(id).await?.map(Arc::new) else { return Ok(None) };
                self.catch_up().await?;
                let mut cache = lock(&self.cache);
                if cache.len() >= MAX_CACHED_KEYS {
                    cache.clear();
                }
                cache.insert(id.to_owned(), (key.clone(), read_at));
                key
            }
        };
        Ok(self.owner(&key).map(|who| (who, key.secret.clone())))
    }

    /// `None` if the user was deleted or has a new password.
    pub(super) fn owner(&self, key: &AccessKey) -> Option<Identity> {
        let known = self.users.borrow();
        (password_id(&known, &key.user)? == key.password_id)
            .then(|| Identity::User { name: key.user.as_str().into(), proved_at: known.revision() })
    }

    pub(super) async fn create(&self, user: String) -> Result<AccessKey, ObjectError> {
        let random = generate::<[u8; 32]>(&SystemRandom::new())
            .map_err(|_| {
                ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, "no random numbers are available")
            })?
            .expose();
        let (id, secret) = (format!("SY{}", hex(&random[..9]).to_uppercase()), hex(&random[12..]));
        self.store(user, KeyPair { id, secret }, false).await
    }

    /// It can be repeated, and replaces only a key that is no longer valid.
    pub(super) async fn import(
        &self,
        user: String,
        pair: KeyPair,
    ) -> Result<AccessKey, ObjectError> {
        self.allow_chosen_ids().await?;
        self.catch_up().await?;
        match self.read(&pair.id).await?.filter(|key| self.owner(key).is_some()) {
            Some(key) if key.user == user && key.secret == pair.secret => Ok(key),
            Some(AccessKey { id, .. }) => Err(ObjectError::conflict(format!(
                "the access key {id:?} exists with another user or secret; delete it first"
            ))),
            None => self.store(user, pair, false).await,
        }
    }

    /// An older node would neither accept nor list such a key.
    pub(super) async fn allow_chosen_ids(&self) -> Result<(), ObjectError> {
        self.tables.require_format(FormatVersion::V5, "imported access keys").await.map_err(failed)
    }

    pub(super) async fn store(
        &self,
        user: String,
        KeyPair { id, secret }: KeyPair,
        is_from_settings: bool,
    ) -> Result<AccessKey, ObjectError> {
        if self.list().await?.iter().filter(|key| key.user == user).count() >= MAX_KEYS_OF_USER {
            return Err(ObjectError::conflict(format!(
                "a user can have {MAX_KEYS_OF_USER} access keys; delete one first"
            )));
        }
        let Some(password_id) = password_id(&self.users.borrow(), &user) else {
            let why = format!("the user {user:?} does not exist, or has no password");
            return Err(ObjectError::new(StatusCode::NOT_FOUND, why));
        };
        self.create_table().await.map_err(failed)?;
        let created_ms = self.node.clock().now_ms();
        let key = AccessKey { id, secret, user, created_ms, is_from_settings, password_id };
        self.tables
            .put_row(S3_KEYS, key.id.as_str(), json!(key).to_string())
            .await
            .map_err(failed)?;
        lock(&self.cache).remove(&key.id);
        Ok(key)
    }

    /// When it returns, no node accepts the key.
    pub(super) async fn delete(&self, id: &str) -> Result<(), ObjectError> {
        self.tables.delete_row(S3_KEYS, id).await.map_err(failed)?;
        tokio::time::sleep(CACHE_TIME).await;
        Ok(())
    }

    /// Includes the keys that are no longer valid.
    pub(super) async fn list(&self) -> Result<Vec<AccessKey>, ObjectError> {
        let (mut keys, mut next) = (Vec::new(), Some("!".into()));
        while let Some(from) = next {
            let page = match self.tables.scan(S3_KEYS, Span { from, to: None }, PAGE_ROWS).await {
                Err(TableError::NoSuchTable(_)) => break,
                page => page.map_err(failed)?,
            };
            keys.extend(page.rows.iter().filter_map(|(_, row)| decode(row)));
            next = page.next;
        }
        self.catch_up().await?;
        Ok(keys)
    }

    pub(super) async fn read(&self, id: &str) -> Result<Option<AccessKey>, ObjectError> {
        if !is_valid_id(id) {
            return Ok(None);
        }
        match self.tables.get_row(S3_KEYS, id).await {
            Err(TableError::NoSuchTable(_)) => Ok(None),
            row => Ok(row.map_err(failed)?.and_then(|row| decode(&row))),
        }
    }

    /// Waits until `users` has every change that has completed.
    pub(super) async fn catch_up(&self) -> Result<(), ObjectError> {
        Ok(self.node.request(Request::AskAuth(AuthQuestion::Status)).await.map(drop)?)
    }

    async fn create_table(&self) -> Result<(), TableError> {
        // An older node would let other users than root read it.
        self.tables.require_format(FormatVersion::V4, "access keys").await?;
        match self
            .tables
            .create_table(S3_KEYS, Settings { replicas: REPLICAS, ..Settings::default() })
            .await
        {
            Err(TableError::Exists(_)) => Ok(()),
            created => created.map(drop),
        }
    }
}

fn is_valid_id(id: &str) -> bool {
    (3..=128).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_graphic() && byte != b',')
}

fn decode(row: &[u8]) -> Option<AccessKey> {
    serde_json::from_slice(row).ok()
}

fn password_id(known: &AuthSnapshot, user: &str) -> Option<String> {
    let hash = known.users.get(user)?.original_password()?;
    Some(hex(digest(&SHA256, hash.0.as_bytes()).as_ref()))
}

fn failed(error: TableError) -> ObjectError {
    let status = match error {
        TableError::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
        TableError::Invalid(_) => StatusCode::CONFLICT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    ObjectError::new(status, error.to_string())
}

/// Of a generated key.
pub(crate) const ID_BYTES: usize = 20;
const CACHE_TIME: Duration = Duration::from_secs(1);
const MAX_CACHED_KEYS: usize = 10_000;
const MAX_KEYS_OF_USER: usize = 1000;
const PAGE_ROWS: u32 = 1000;
/// Limited by the number of nodes. A cluster of five must tolerate two failures here too.
const REPLICAS: u32 = 5;
