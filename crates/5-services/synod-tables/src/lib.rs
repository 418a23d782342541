//! Tables: rows under keys, spread over partitions, each a group of replicas on some of the nodes.
//!
//! [`Tables`] is what a program uses. On a node a [`Router`] does the work, by the [`Catalog`] that
//! coordination holds; [`keep`] makes the cluster look as the catalog says, and [`placement`] says where
//! partitions belong.

mod ask;
mod catalog;
mod client;
mod error;
mod keeper;
mod overview;
pub mod placement;
mod remote;
pub mod ring;
mod router;
mod table;

pub use ask::{Ask, Reply};
pub use catalog::{CATALOG_PREFIX, Catalog, Ledger, MAX_PARTITIONS, Removed, Site, SiteChange};
pub use client::Tables;
pub use error::TableError;
pub use keeper::keep;
pub use overview::{Move, Overview, Standing};
pub use remote::{ASK_PATH, MAX_ASK_BYTES};
pub use router::Router;
pub use synod_base::GroupId;
pub use synod_request::groups::{Report, Survey};
pub use synod_request::rows::{
    Expect, Key, MAX_KEY_BYTES, MAX_PAGE_ROWS, MAX_TXN_BYTES, MAX_TXN_STEPS, MAX_VALUE_BYTES, Page,
    Span, Summary, Txn, TxnResult,
};
pub use table::{Handover, Partition, REDIS_TABLE, Scheme, Settings, Splitting, Table, hash_of};
