//! Secondary indexes: what clients ask and get. `index/record.rs` has their record in the catalog, and
//! `router/indexes.rs` builds and reads them. All of it came with format 6.

mod record;
mod scan;

use synod_base::wire;
use synod_request::rows::IndexDefinition;

use crate::ask::Reply;
use crate::error::TableError;
pub(crate) use record::{INDEX_PREFIX, TableIndexes, normalize, record_name};
pub use scan::{IndexPage, IndexScan};

/// A secondary index of a table.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Index {
    pub name: String,
    /// JSON Pointers, such as `/address/city`.
    pub fields: Vec<String>,
    /// It has been built for all rows.
    pub is_ready: bool,
    /// The quota that has stopped its build, as a message.
    pub obstacle: Option<String>,
}

/// A request about the indexes of a table. The reply to `Create` and `List` has all of them.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum IndexCall {
    /// Starts the build, and may be repeated.
    Create(IndexDefinition),
    Delete(String),
    List,
    Scan(Box<IndexScan>),
}

impl Index {
    /// Finds an index in the reply to `Create` or `List`.
    #[doc(hidden)]
    pub fn from_reply(reply: Reply, name: &str) -> Result<Index, TableError> {
        let Reply::Indexes(all) = reply else { return Err(TableError::unexpected()) };
        let found = all.into_iter().find(|index| index.name == name);
        found.ok_or_else(|| TableError::NoSuchIndex(name.into()))
    }
}

wire!(struct Index { name, fields, is_ready, obstacle });
wire!(enum IndexCall { 0 => Create(definition), 1 => Delete(name), 2 => List, 3 => Scan(scan) });
