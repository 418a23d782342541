//! Stores SCRAM credentials as rows of a table that only root can read.
//!
//! A row is found by its user's name and original bcrypt hash. So it admits nobody once the user is deleted
//! or its password is replaced, even before the row is removed. An auth revision would not do: a restore
//! changes it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ring::digest::{SHA256, digest};
use synod_base::Wire;
use synod_base::readable::hex;
use synod_base::secret_tables::KAFKA_SECRETS;
use synod_client::background::LoopStatus;
use synod_kafka::{Credential, CredentialChanges, Mechanism, ScramLogin};
use synod_kafka_wire::{ErrorCode, KafkaError};
use synod_net::auth::AuthSnapshot;
use synod_tables::{Expect, Key, Router, Settings, Span, TableError, Tables, Txn};

use crate::accounts::{Accounts, random_text, unavailable};

#[derive(Clone)]
pub(crate) struct CredentialTable {
    pub accounts: Accounts,
    pub tables: Router,
}

struct Row {
    key: Key,
    value: Bytes,
    /// `None` if the row is outdated.
    user: Option<String>,
}

impl CredentialTable {
    /// It takes the same steps for an unknown user. All its errors are retriable.
    pub async fn login(
        &self,
        user: String,
        mechanism: Mechanism,
    ) -> Result<ScramLogin, KafkaError> {
        self.accounts.catch_up().await?;
        let (owner, auth_revision) = {
            let known = self.accounts.users.borrow();
            (owner_id(&known, &user), known.revision().0)
        };
        let key = key_of(owner.as_deref().unwrap_or(""), mechanism);
        let row = match self.tables.get_row(KAFKA_SECRETS, key).await {
            Err(TableError::NoSuchTable(_)) => None,
            row => row.map_err(unavailable)?,
        };
        let purpose = format!("kafka login {user}");
        let secret = self.accounts.passwords.secret_for(&purpose).await.map_err(unavailable)?;
        let stored = owner.and(row).and_then(|row| Credential::from_bytes(row).ok());
        let credential = stored.unwrap_or(Credential::for_unknown_user(mechanism, &secret));
        Ok(ScramLogin { user, credential, auth_revision, nonce: random_text()? })
    }

    pub async fn list(&self) -> Result<BTreeMap<String, Vec<Credential>>, KafkaError> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for Row { value, user, .. } in self.rows().await? {
            if let (Some(user), Ok(credential)) = (user, Credential::from_bytes(value)) {
                all.entry(user).or_default().push(credential);
            }
        }
        Ok(all)
    }

    pub async fn change(&self, user: String, changes: CredentialChanges) -> Result<(), KafkaError> {
        let not_found = ErrorCode::RESOURCE_NOT_FOUND.because("the user has no such credential");
        let deletes = changes.values().any(Option::is_none);
        self.accounts.catch_up().await?;
        if !deletes {
            self.create_table().await.map_err(to_kafka_error)?;
            self.accounts.add_if_missing(&user).await?;
        }
        let owner = match owner_id(&self.accounts.users.borrow(), &user) {
            Some(owner) => owner,
            None if deletes => return Err(not_found),
            None => {
                let why = "this user was created without a password, and must use a certificate";
                return Err(ErrorCode::UNACCEPTABLE_CREDENTIAL.because(why));
            }
        };
        let txn = changes.into_iter().fold(Txn::default(), |txn, (mechanism, new)| {
            let key = key_of(&owner, mechanism);
            match new {
                Some(credential) => txn.put(key, credential.to_bytes()),
                None => txn.when(key.clone(), Expect::Present).delete(key),
            }
        });
        match self.tables.transact(KAFKA_SECRETS, txn).await {
            Ok(result) if result.succeeded => Ok(()),
            Ok(_) | Err(TableError::NoSuchTable(_)) => Err(not_found),
            Err(error) => Err(to_kafka_error(error)),
        }
    }

    /// Succeeds if it exists.
    async fn create_table(&self) -> Result<(), TableError> {
        match self.tables.describe_table(KAFKA_SECRETS).await {
            Err(TableError::NoSuchTable(_)) => {}
            found => return found.map(drop),
        }
        // An older node would let other users than root read it.
        self.tables.check_versions("cannot use SCRAM").await?;
        let settings = Settings { replicas: REPLICAS, ..Settings::default() };
        match self.tables.create_table(KAFKA_SECRETS, settings).await {
            Err(TableError::Exists(_)) => Ok(()),
            created => created.map(drop),
        }
    }

    /// Removes outdated rows whenever users change. Returns when the node stops.
    pub async fn keep_current(self) {
        let status = LoopStatus::new("kafka-credentials");
        let mut changes = self.accounts.users.clone();
        loop {
            let has_had_users = changes.borrow_and_update().revision().0 > 1;
            let attempt = status.long_attempt();
            let result = if has_had_users { self.remove_outdated().await } else { Ok(()) };
            drop(attempt);
            if status.record(result).is_some() && changes.changed().await.is_err() {
                return;
            }
            tokio::time::sleep(CLEANUP_DELAY).await;
        }
    }

    async fn remove_outdated(&self) -> Result<(), KafkaError> {
        for Row { key, user, .. } in self.rows().await? {
            if user.is_none() {
                self.tables.delete_row(KAFKA_SECRETS, key).await.map_err(unavailable)?;
            }
        }
        Ok(())
    }

    async fn rows(&self) -> Result<Vec<Row>, KafkaError> {
        let (mut rows, mut next) = (Vec::new(), Some(PREFIX.into()));
        while let Some(from) = next {
            let span = Span { from, to: Some(PREFIX_END.into()) };
            let page = match self.tables.scan(KAFKA_SECRETS, span, PAGE_ROWS).await {
                Err(TableError::NoSuchTable(_)) => return Ok(Vec::new()),
                page => page.map_err(unavailable)?,
            };
            rows.extend(page.rows);
            next = page.next;
        }
        // Users are read after the rows, so that the row of a new user does not look outdated.
        self.accounts.catch_up().await?;
        let known = self.accounts.users.borrow();
        let mut users = BTreeMap::new();
        users.extend(
            known.users.keys().filter_map(|own| Some((owner_id(&known, own)?, own.clone()))),
        );
        let user_of = |key: &Key| users.get(key.text()?.split('/').nth(1)?).cloned();
        Ok(rows.into_iter().map(|(key, value)| Row { user: user_of(&key), key, value }).collect())
    }
}

/// `None` unless the user exists and has a password.
fn owner_id(known: &AuthSnapshot, name: &str) -> Option<String> {
    let hash = known.users.get(name)?.original_password()?;
    Some(hex(digest(&SHA256, format!("{}\0{name}", hash.0).as_bytes()).as_ref()))
}

fn key_of(owner: &str, mechanism: Mechanism) -> String {
    format!("{PREFIX}{owner}/{}", mechanism as u8)
}

fn to_kafka_error(error: TableError) -> KafkaError {
    match error {
        TableError::Unavailable(_) | TableError::Unknown(_) => unavailable(error),
        _ => ErrorCode::POLICY_VIOLATION.because(error.to_string()),
    }
}

const PREFIX: &str = "scram/";
const PREFIX_END: &str = "scram0";
const PAGE_ROWS: u32 = 1000;
/// Limited by the number of nodes. A cluster of five must tolerate two failures here too.
const REPLICAS: u32 = 5;
/// Changes that come together share one scan.
const CLEANUP_DELAY: Duration = Duration::from_secs(1);
