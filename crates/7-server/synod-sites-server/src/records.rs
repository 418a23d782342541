//! Stores the links that this site dials as rows of a table (`docs/formats/site-links.md`).
//!
//! They contain secrets. No range read, watch or key input of a job reaches rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::Wire;
use synod_redis::sites::SiteError;
use synod_resp::sites::LinkId;
use synod_tables::{Expect, MAX_PAGE_ROWS, Router, Settings, Span, TableError, Tables, Txn};

use crate::message::{refused, unavailable};
use crate::peer::Peer;

/// The server lets only root access this table, whatever other roles grant.
pub const LINKS_TABLE: &str = synod_base::secret_tables::SITE_LINKS;

/// A link that this site dials.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub link: LinkId,
    pub peer: Peer,
    /// Why replication fails, so that every node can show it.
    pub error: Option<String>,
    /// The row as it was read.
    #[serde(skip)]
    stored: Bytes,
}

pub(crate) struct Records(pub Router);

impl Records {
    /// By the name of the other site.
    pub async fn all(&self) -> Result<BTreeMap<String, Record>, SiteError> {
        let (mut records, mut next) = (BTreeMap::new(), Some(DIAL.into()));
        while let Some(from) = next {
            let span = Span { from, to: Some(PENDING.into()) };
            let page = match self.0.scan(LINKS_TABLE, span, MAX_PAGE_ROWS as u32).await {
                Err(TableError::NoSuchTable(_)) => break,
                page => page.map_err(table_error)?,
            };
            for (key, stored) in page.rows {
                let name = key.text().and_then(|key| key.strip_prefix(DIAL));
                let (Some(name), Ok(record)) = (name, serde_json::from_slice(&stored)) else {
                    return Err(refused(format!(
                        "row {key} of {LINKS_TABLE} is invalid; delete it"
                    )));
                };
                records.insert(name.to_owned(), Record { stored, ..record });
            }
            next = page.next;
        }
        Ok(records)
    }

    /// A random ID for a new link. It stays the same until [`Records::put`], so that this site can prove
    /// that it owns what an interrupted attempt has created.
    pub async fn reserve_id(&self, name: &str) -> Result<LinkId, SiteError> {
        let settings = Settings { replicas: REPLICAS, ..Settings::default() };
        match self.0.create_table(LINKS_TABLE, settings).await {
            Ok(_) | Err(TableError::Exists(_)) => {}
            Err(error) => return Err(table_error(error)),
        }
        let key = format!("{PENDING}{name}");
        if let Some(id) = self.0.get_row(LINKS_TABLE, &*key).await.map_err(table_error)? {
            return LinkId::from_bytes(id).map_err(refused);
        }
        let id = getrandom::u64().map_err(unavailable)?.max(1);
        self.commit(Txn::default().put(key, id.to_bytes())).await.map(|()| id)
    }

    pub async fn put(&self, name: &str, link: LinkId, peer: Peer) -> Result<(), SiteError> {
        let record = Record { link, peer, error: None, stored: Bytes::new() };
        self.commit(put(name, &record).delete(format!("{PENDING}{name}"))).await
    }

    /// Does nothing if the row has changed since it was read.
    pub async fn update(&self, name: &str, record: &Record) -> Result<(), SiteError> {
        let unchanged = Expect::Value(record.stored.clone());
        self.commit(put(name, record).when(format!("{DIAL}{name}"), unchanged)).await
    }

    pub async fn delete(&self, name: &str) -> Result<(), SiteError> {
        let txn = Txn::default().delete(format!("{DIAL}{name}")).delete(format!("{PENDING}{name}"));
        match self.0.transact(LINKS_TABLE, txn).await {
            Ok(_) | Err(TableError::NoSuchTable(_)) => Ok(()),
            Err(error) => Err(table_error(error)),
        }
    }

    async fn commit(&self, txn: Txn) -> Result<(), SiteError> {
        self.0.transact(LINKS_TABLE, txn).await.map(drop).map_err(table_error)
    }
}

fn put(name: &str, record: &Record) -> Txn {
    Txn::default().put(format!("{DIAL}{name}"), serde_json::json!(record).to_string())
}

pub(crate) fn table_error(error: TableError) -> SiteError {
    match error {
        TableError::Unavailable(why) | TableError::Unknown(why) => unavailable(why),
        error => refused(error),
    }
}

const DIAL: &str = "dial/";
const PENDING: &str = "pending/";
/// Limited by the number of nodes. A cluster of five must tolerate two failures here too.
const REPLICAS: u32 = 5;
