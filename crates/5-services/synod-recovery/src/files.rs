//! The contents of log files and bases, and [`LogStore`], where a cluster keeps them.

use synod_base::{GroupId, LogStart, wire};
use synod_request::logs::{LogPage, PartitionPosition};

use crate::error::ShipError;
use crate::listing::Listing;
use crate::names::LogName;

/// The entries of all groups since the file before it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogFile {
    pub header: LogHeader,
    /// Those of one group are in order.
    pub pages: Vec<LogPage>,
}

/// Where the logs end with a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogHeader {
    /// Of the coordination group.
    pub store: LogStart,
    /// All that the catalog lists, sorted by group.
    pub partitions: Vec<PartitionPosition>,
    /// A group up to this one that is not listed is gone for good.
    pub highest: GroupId,
}

/// The states in a base and its backup. The key-value store has its position among its keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BaseHeader {
    pub partitions: Vec<PartitionPosition>,
}

wire!(struct LogHeader { store, partitions, highest });
wire!(struct BaseHeader { partitions });

impl LogHeader {
    /// The entry of this partition.
    #[must_use]
    pub fn partition(&self, group: GroupId) -> Option<&PartitionPosition> {
        let found = self.partitions.binary_search_by_key(&group, |partition| partition.group);
        found.ok().map(|index| &self.partitions[index])
    }
}

/// A backup location, with the key of one node.
pub trait LogStore: Sync {
    /// Identifies the key. All files of a chain have the same.
    fn key_id(&self) -> String;

    /// Lists the bases whose backups exist, and the log files whose names sort after `after`.
    fn list(&self, after: String) -> impl Future<Output = Result<Listing, ShipError>> + Send;

    /// Reads a whole file, and returns its header. `None` if it is missing or damaged.
    fn header(
        &self,
        name: LogName,
    ) -> impl Future<Output = Result<Option<LogHeader>, ShipError>> + Send;

    /// Stores a file durably, or not at all. Returns its size.
    fn put(
        &self,
        name: LogName,
        file: LogFile,
    ) -> impl Future<Output = Result<u64, ShipError>> + Send;
}
