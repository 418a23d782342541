//! Keeps the verifiers with which MySQL's login challenge is checked.
//!
//! A verifier is much faster to guess than a bcrypt hash, so it is stored only for users of the MySQL port.
//! But a password is set before its roles are granted: a node keeps the verifier of each password that it
//! sees in memory, and stores it once it is needed. Verifiers are found by the user's valid bcrypt hashes,
//! so that of an earlier password admits nobody.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use synod_base::lock;
use synod_client::background::LoopStatus;
use synod_mysql::Verifier;
use synod_net::auth::{AuthSnapshot, User};
use synod_protocol::Context;
use synod_protocol::sql::ACCESS_KEY;
use synod_state::auth::{Access, PasswordHash, ROOT};
use synod_state::kv::KeyRange;
use synod_tables::{Router, Span, TableError, Tables};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::secrets::{SECRETS_TABLE, create_table};
use crate::server::SqlServer;

pub(crate) struct Verifiers {
    tables: Router,
    known: Arc<Known>,
}

#[derive(Default)]
struct Known {
    /// By the key of their row.
    entries: Mutex<BTreeMap<String, Entry>>,
    changed: Notify,
}

struct Entry {
    verifier: Verifier,
    added_at: Instant,
    /// Its user has logged in at this node's MySQL port.
    is_used: bool,
}

impl Verifiers {
    pub fn new(context: &Context) -> Self {
        let (known, users) = (Arc::new(Known::default()), context.users.clone());
        let observer = known.clone();
        context.passwords.observe(move |hash, password| {
            observer.insert(hash, Verifier::of(password));
            observer.remove_outdated(&users.borrow());
        });
        Verifiers { tables: context.tables.clone(), known }
    }

    pub fn in_memory(&self, hash: &PasswordHash) -> Option<Verifier> {
        lock(&self.known.entries).get(&key_of(hash)).map(|entry| entry.verifier.clone())
    }

    /// `None` also while the table is unavailable, since the password itself can still be checked.
    pub async fn get(&self, hash: &PasswordHash) -> Option<Verifier> {
        if let Some(verifier) = self.in_memory(hash) {
            return Some(verifier);
        }
        let (_, verifier) = decode(&self.tables.get_row(SECRETS_TABLE, key_of(hash)).await.ok()??)?;
        self.known.insert(hash, verifier.clone());
        Some(verifier)
    }

    pub fn mark_used(&self, hash: &PasswordHash) {
        if let Some(entry) = lock(&self.known.entries).get_mut(&key_of(hash))
            && !std::mem::replace(&mut entry.is_used, true)
        {
            self.known.changed.notify_one();
        }
    }

    /// Keeps the stored verifiers in step with the users. Returns when the node stops.
    pub async fn run(&self, server: &SqlServer) {
        let status = LoopStatus::new("sql-logins");
        let (store, mut changes, mut has_rows) =
            (&server.cluster.store, server.users.clone(), true);
        loop {
            let (users, catalog) = (changes.borrow_and_update().clone(), store.catalog());
            let has_shards = !catalog.shards.is_empty();
            let wanted = self.wanted(&users, has_shards);
            let has_had_users = users.revision().0 > 1;
            if has_had_users && (has_rows || has_shards || !wanted.is_empty()) {
                let _attempt = status.long_attempt();
                match self.update_rows(&users, wanted).await {
                    Ok(count) => has_rows = count > 0,
                    Err(error) => {
                        status.fail(error);
                        sleep(RETRY_DELAY).await;
                        continue;
                    }
                }
            }
            status.succeed();
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = self.known.changed.notified() => {}
                _ = store.wait_for_newer(catalog.version), if !has_shards => {}
            }
        }
    }

    /// Those in memory that should be stored. A wide range is no sign of a MySQL user without shards.
    fn wanted(&self, users: &AuthSnapshot, has_shards: bool) -> BTreeMap<String, Verifier> {
        let (entries, exact) = (lock(&self.known.entries), KeyRange::one(ACCESS_KEY));
        let mut wanted = BTreeMap::new();
        for user in users.users.values().filter(|user| may_connect(users, user)) {
            let is_granted = grants(users, user).any(|range| has_shards || *range == exact);
            for key in keys_of(std::iter::once(user)) {
                if let Some(entry) = entries.get(&key).filter(|entry| is_granted || entry.is_used) {
                    wanted.insert(key, entry.verifier.clone());
                }
            }
        }
        wanted
    }

    /// Returns the number of rows that remain.
    async fn update_rows(
        &self,
        users: &AuthSnapshot,
        mut missing: BTreeMap<String, Verifier>,
    ) -> Result<usize, TableError> {
        let allowed = keys_of(users.users.values().filter(|user| may_connect(users, user)));
        let (revision, mut next, mut count) = (users.revision().0, Some(PREFIX.into()), 0);
        while let Some(from) = next {
            let span = Span { from, to: Some(PREFIX_END.into()) };
            let page = match self.tables.scan(SECRETS_TABLE, span, PAGE_ROWS).await {
                Err(TableError::NoSuchTable(_)) => break,
                page => page?,
            };
            for (key, value) in &page.rows {
                let key = key.text().unwrap_or_default();
                missing.remove(key);
                // The node that wrote the row may know later changes than this one.
                if !allowed.contains(key) && decode(value).is_some_and(|(at, _)| at < revision) {
                    self.tables.delete_row(SECRETS_TABLE, key).await?;
                } else {
                    count += 1;
                }
            }
            next = page.next;
        }
        for (key, verifier) in missing {
            create_table(&self.tables).await?;
            let value = serde_json::json!([revision, &verifier.0[..]]).to_string();
            self.tables.put_row(SECRETS_TABLE, key, value).await?;
            count += 1;
        }
        Ok(count)
    }
}

impl Known {
    fn insert(&self, hash: &PasswordHash, verifier: Verifier) {
        lock(&self.entries).entry(key_of(hash)).or_insert_with(|| {
            self.changed.notify_one();
            Entry { verifier, added_at: Instant::now(), is_used: false }
        });
    }

    fn remove_outdated(&self, users: &AuthSnapshot) {
        let current = keys_of(users.users.values());
        lock(&self.entries).retain(|key, entry| {
            current.contains(key) || entry.added_at.elapsed() < MAX_COMMIT_DELAY
        });
    }
}

fn may_connect(users: &AuthSnapshot, user: &User) -> bool {
    user.roles.contains(ROOT) || grants(users, user).next().is_some()
}

/// The ranges by which the user's roles let it write the access key.
fn grants<'a>(users: &'a AuthSnapshot, user: &'a User) -> impl Iterator<Item = &'a KeyRange> {
    let all = user.roles.iter().filter_map(|role| users.roles.get(role)).flatten();
    let ranges = all.filter(|granted| granted.access != Access::Read).map(|granted| &granted.range);
    ranges.filter(|range| range.contains(ACCESS_KEY.as_bytes()))
}

fn keys_of<'a>(users: impl Iterator<Item = &'a User>) -> BTreeSet<String> {
    users.flat_map(|user| user.password.iter().chain(user.old_password())).map(key_of).collect()
}

/// The random salt identifies a bcrypt hash, and says nothing about the password.
fn key_of(hash: &PasswordHash) -> String {
    format!("{PREFIX}{:.SALT_END$}", hash.0)
}

/// The auth revision of the row's writer, and the verifier.
fn decode(value: &[u8]) -> Option<(u64, Verifier)> {
    let (revision, bytes): (u64, Vec<u8>) = serde_json::from_slice(value).ok()?;
    Some((revision, Verifier(bytes.try_into().ok()?)))
}

const PREFIX: &str = "login/";
const PREFIX_END: &str = "login0";
const SALT_END: usize = 29;
const PAGE_ROWS: u32 = 100;
/// From hashing a password until it is the user's.
const MAX_COMMIT_DELAY: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_secs(1);
