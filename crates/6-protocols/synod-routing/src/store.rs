//! The versions of the route file in the store. A version is the file's text, with its comments.

use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_client::mirror::{Mirror, Records};
use synod_client::{ClientError, Kv};
use synod_request::kv::{Event, EventKind, KeyRange, KeyValue, TxnOp, TxnRequest};
use thiserror::Error;

use crate::compatibility::{for_schema_0, for_schema_1};
use crate::keys;
use crate::table::InvalidRoutes;

/// Reads and changes the routes.
#[derive(Clone, Debug)]
pub struct RouteStore<K>(K);

/// One applied route file. The default is version 0, which has no routes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Version {
    pub number: u64,
    /// Unix time, by the clock of the client that applied it.
    pub applied_at_ms: u64,
    /// A file name, or the version that was restored.
    pub source: String,
    pub text: String,
}

/// With `full_text`, the version's own text is only for gateways of schema 0.
#[derive(Serialize, Deserialize)]
struct Record {
    #[serde(flatten)]
    version: Version,
    #[serde(skip_serializing_if = "Option::is_none")]
    full_text: Option<String>,
    /// With it, `full_text` is only for gateways of schema 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_2_text: Option<String>,
}

/// Why the routes were not read or changed. Only with `Client` can a change have happened.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum StoreError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Invalid(#[from] InvalidRoutes),
    #[error("the route file exceeds the limit of {} KiB", MAX_FILE_BYTES / 1024)]
    TooLarge,
    #[error("a route file with `login` is limited to about {} KiB", MAX_FILE_BYTES / 2048)]
    TooLargeWithLogin,
    #[error("there is no version {number}; the last {MAX_VERSIONS} versions are kept")]
    UnknownVersion { number: u64 },
    #[error("another client changed the routes at the same time; review them and try again")]
    Conflict,
    #[error("a key under `synod/gateway/` does not contain routes; apply the route file again")]
    Corrupt,
}

impl<K: Kv> RouteStore<K> {
    /// Creates a client that uses `kv`.
    pub fn new(kv: &K) -> Self {
        RouteStore(kv.clone())
    }

    /// The version that gateways are to use.
    pub async fn current(&self) -> Result<Version, StoreError> {
        CurrentRoutes(self.0.get(keys::ROUTES.to_owned()).await?.1).version()
    }

    /// A version that is still kept.
    pub async fn version(&self, number: u64) -> Result<Version, StoreError> {
        match self.0.get(version_key(number)).await?.1 {
            None if number > 0 => Err(StoreError::UnknownVersion { number }),
            found => CurrentRoutes(found).version(),
        }
    }

    /// The kept versions, oldest first.
    pub async fn history(&self) -> Result<Vec<Version>, StoreError> {
        let (_, all) = keys::list(&self.0, keys::VERSIONS).await?;
        Ok(all.iter().filter_map(|found| decode(found).ok()).collect())
    }

    /// Validates `new` and stores it under the next number, unless its text is the current one. Returns the
    /// current number, and whether it has changed.
    pub async fn apply(&self, mut new: Version) -> Result<(u64, bool), StoreError> {
        if new.text.len() > MAX_FILE_BYTES {
            return Err(StoreError::TooLarge);
        }
        let reduced = for_schema_0(&new.text)?;
        let (_, found) = self.0.get(keys::ROUTES).await?;
        let last = match found.as_ref().map(decode) {
            Some(Ok(current)) if current.text == new.text => return Ok((current.number, false)),
            Some(Ok(current)) => current.number,
            _ => self.history().await?.last().map_or(0, |last| last.number),
        };
        new.number = last.saturating_add(1);
        let mut current = Record { version: new.clone(), full_text: None, schema_2_text: None };
        current.full_text = reduced.map(|text| std::mem::replace(&mut current.version.text, text));
        if let Some(text) = for_schema_1(&new.text) {
            if 2 * new.text.len() + text.len() + current.version.text.len() > 2 * MAX_FILE_BYTES {
                return Err(StoreError::TooLargeWithLogin);
            }
            current.schema_2_text = current.full_text.replace(text);
        }
        let success = vec![
            TxnOp::Put(keys::put(keys::ROUTES, &current)),
            TxnOp::Put(keys::put(version_key(new.number), &new)),
            keys::delete(version_key(new.number.saturating_sub(MAX_VERSIONS))),
        ];
        let compare = vec![keys::unchanged(keys::ROUTES, found.as_ref())];
        let (_, result) = self.0.txn(TxnRequest { compare, success, failure: Vec::new() }).await?;
        result.succeeded.then_some((new.number, true)).ok_or(StoreError::Conflict)
    }

    /// Follows the current version.
    pub async fn mirror(&self) -> Result<Mirror<CurrentRoutes>, ClientError> {
        Mirror::open(&self.0, CurrentRoutes::range()).await
    }
}

/// The record of the current version, not yet decoded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CurrentRoutes(Option<KeyValue>);

impl CurrentRoutes {
    /// The key of the record.
    pub fn range() -> KeyRange {
        KeyRange::one(keys::ROUTES)
    }

    /// Decodes the record.
    pub fn version(&self) -> Result<Version, StoreError> {
        self.0.as_ref().map_or_else(|| Ok(Version::default()), decode)
    }
}

impl Records for CurrentRoutes {
    fn load(_: Revision, mut keys: Vec<KeyValue>) -> Self {
        CurrentRoutes(keys.pop())
    }

    fn apply(&mut self, event: Event) {
        self.0 = (event.kind == EventKind::Put).then_some(event.kv);
    }
}

fn decode(found: &KeyValue) -> Result<Version, StoreError> {
    decode_value(&found.value)
}

pub(crate) fn decode_value(value: &[u8]) -> Result<Version, StoreError> {
    let Record { version, full_text, schema_2_text } =
        serde_json::from_slice(value).map_err(|_| StoreError::Corrupt)?;
    Ok(Version { text: schema_2_text.or(full_text).unwrap_or(version.text), ..version })
}

/// Whether gateways of schema 1 find the same routes in a record as later ones, apart from newer keys.
pub(crate) fn texts_agree(value: &[u8]) -> bool {
    let Ok(record) = serde_json::from_slice::<Record>(value) else { return false };
    let Some(text) = record.schema_2_text else { return true };
    let parse = |text: Option<String>| text?.parse::<toml::Table>().ok();
    parse(for_schema_1(&text)).is_some_and(|reduced| Some(reduced) == parse(record.full_text))
}

fn version_key(number: u64) -> String {
    format!("{}{number:020}", keys::VERSIONS)
}

/// About 5,000 routes. Two copies must fit into one transaction.
pub const MAX_FILE_BYTES: usize = 512 * 1024;
const MAX_VERSIONS: u64 = 20;
