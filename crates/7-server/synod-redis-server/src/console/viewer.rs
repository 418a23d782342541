//! [`Viewer`]: reads one database within the keys and commands that the console's user may use.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_base::readable::{about, size};
use synod_console::widgets::text;
use synod_console::{Link, PageError, PageRequest};
use synod_net::html::Html;
use synod_redis::{Access, InspectError, Inspector};
use synod_resp::acl::Need;
use synod_resp::limits::DATABASES;
use synod_resp::partition::Permissions;
use synod_resp::{Reply, commands, number};

use crate::permissions;

pub(super) struct Viewer {
    pub db: u32,
    inspector: Arc<Inspector>,
    /// `None`: everything is allowed.
    permissions: Option<Permissions>,
}

/// What can be read of a key without counting as a use for eviction.
pub(super) struct KeyMetadata {
    pub kind: String,
    /// Estimated from the first elements.
    pub size_bytes: u64,
    ttl_ms: Option<u64>,
}

impl Viewer {
    pub async fn of(request: &PageRequest) -> Result<Viewer, PageError> {
        let (access, team) = request.rights(&|known, who| {
            (permissions::own_access(known, who), known.team_of(who).map(str::to_owned))
        });
        let permissions = match access {
            Access::All => None,
            Access::Some(own) if own.has_some_key(Need::Read) => Some(own),
            _ => return Err(PageError::denied()),
        };
        let db = request.fields.number("db")?.unwrap_or(0);
        if db >= DATABASES {
            return Err(PageError::invalid(format!("The databases are 0 to {}.", DATABASES - 1)));
        }
        let mut inspector: Arc<Inspector> = request.extension()?;
        if let Some(team) = team {
            inspector = Arc::new(inspector.of_team(&team).await.map_err(PageError::unavailable)?);
        }
        let viewer = Viewer { db, inspector, permissions };
        if db != 0 {
            viewer.require_any(&["select"], None)?;
        }
        Ok(viewer)
    }

    /// Fails unless the user's rules allow one of these commands, and on this key if there is one.
    pub fn require_any(&self, names: &[&str], key: Option<&[u8]>) -> Result<(), PageError> {
        let mut specs = names.iter().filter_map(|name| commands::named(name.as_bytes()));
        let is_allowed = self
            .permissions
            .as_ref()
            .is_none_or(|own| specs.any(|spec| own.may_read_with(self.db, spec, key)));
        if is_allowed { Ok(()) } else { Err(PageError::denied()) }
    }

    pub async fn read(
        &self,
        command: &'static str,
        key: &Bytes,
        arguments: &[&str],
    ) -> Result<Reply, PageError> {
        if !self.may_read(key) {
            return Err(PageError::denied());
        }
        self.inspector.read(self.db, command, key, arguments).await.map_err(|error| match error {
            InspectError::NoTable => not_found(),
            error => PageError::unavailable(error),
        })
    }

    /// `None` for a negative reply or none.
    pub async fn number(
        &self,
        command: &'static str,
        key: &Bytes,
    ) -> Result<Option<u64>, PageError> {
        let Reply::Int(number) = self.read(command, key, &[]).await? else { return Ok(None) };
        Ok(number.try_into().ok())
    }

    pub async fn metadata(&self, key: &Bytes) -> Result<Option<KeyMetadata>, PageError> {
        let Some(size_bytes) = self.number("memory usage", key).await? else { return Ok(None) };
        let kind =
            String::from_utf8_lossy(bytes_of(&self.read("type", key, &[]).await?)).into_owned();
        let ttl_ms = self.number("pttl", key).await?;
        Ok((kind != "none").then_some(KeyMetadata { kind, size_bytes, ttl_ms }))
    }

    /// The readable keys that match among about `count`, and the next cursor.
    pub async fn scan(
        &self,
        cursor: u64,
        pattern: &str,
        count: usize,
    ) -> Result<(Vec<Bytes>, Option<u64>), PageError> {
        let reply = match self.inspector.scan(self.db, cursor, pattern, count).await {
            Err(InspectError::NoTable) => return Ok((Vec::new(), None)),
            other => other.map_err(PageError::unavailable)?,
        };
        let (names, next) = scanned(&reply);
        let names = names.iter().map(bytes_of).filter(|name| self.may_read(name));
        Ok((names.map(Bytes::copy_from_slice).collect(), next))
    }

    pub fn link(&self, path: &'static str) -> Link {
        if self.db == 0 { Link::to(path) } else { Link::to(path).with("db", self.db) }
    }

    fn may_read(&self, key: &[u8]) -> bool {
        self.permissions.as_ref().is_none_or(|own| own.has_key(self.db, key, Need::Read))
    }
}

impl KeyMetadata {
    /// The type, the size and the expiry.
    pub fn cells(&self) -> [Html; 3] {
        let expires = self.ttl_ms.map(|ms| format!("in {}", about(Duration::from_millis(ms))));
        [text(&self.kind), text(size(self.size_bytes)), text(expires.as_deref().unwrap_or("never"))]
    }
}

pub(super) fn not_found() -> PageError {
    PageError::absent("Key not found.")
}

/// The items and the next cursor in a reply to `SCAN`, `HSCAN` or `SSCAN`.
pub(super) fn scanned(reply: &Reply) -> (&[Reply], Option<u64>) {
    let [cursor, items] = items_of(reply) else { return (&[], None) };
    (
        items_of(items),
        number::int(bytes_of(cursor)).map(i64::unsigned_abs).filter(|next| *next != 0),
    )
}

pub(super) fn items_of(reply: &Reply) -> &[Reply] {
    if let Reply::Array(items) = reply { items } else { &[] }
}

pub(super) fn bytes_of(reply: &Reply) -> &[u8] {
    if let Reply::Bulk(bytes) | Reply::Status(bytes) = reply { bytes } else { &[] }
}
