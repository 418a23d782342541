//! Reads one page of an index from all partitions that may have its rows.
//!
//! Each partition is told which keys and which definition the router expects of it, and refuses if either is
//! wrong. So a stale catalog cannot leave rows out, or mix two indexes that had one name.

use std::collections::BTreeMap;

use synod_client::Consistency;
use synod_request::rows::{Answer, IndexQuery, Query};

use super::RetryContext;
use super::scan::{check_limit, check_span, partitions_of};
use crate::error::TableError;
use crate::index::{IndexPage, IndexScan, TableIndexes};
use crate::scan::Order;
use crate::table::Table;

impl RetryContext<'_> {
    pub(super) async fn scan_index(self, scan: &IndexScan) -> Result<IndexPage, TableError> {
        let (max_rows, keys, order) = (check_limit(scan.limit)?, scan.keys()?, scan.order());
        check_span(&keys)?;
        let mut is_fresh = false;
        loop {
            let table = self.table().await?;
            let record = self
                .router
                .catalog_copy(Consistency::Serializable)
                .await?
                .records
                .indexes_of(&table);
            let plan =
                record.find(&scan.index).and_then(|index| Ok((index, scan.positions(index)?)));
            let (index, positions) = match plan {
                Ok(plan) => plan,
                Err(error) if is_fresh => return Err(error),
                // A request must not be rejected because this node is behind.
                Err(_) => {
                    self.router.refresh(self.name).await?;
                    is_fresh = true;
                    continue;
                }
            };
            let shares = partitions_of(&table, &keys)?.into_iter();
            let shares = BTreeMap::from_iter(
                shares.map(|(place, rows)| (table.partitions[place].group, rows)),
            );
            let query = |group, positions, limit| {
                let (index, rows) = (index.clone(), shares[&group].clone());
                let is_reverse = order == Order::Descending;
                Query::ScanIndex(Box::new(IndexQuery { index, rows, positions, is_reverse, limit }))
            };
            let groups = Vec::from_iter(shares.keys().copied());
            match self.merge_pages(&groups, positions, max_rows, order, &query).await? {
                Answer::Page(page) => return Ok(scan.page(index, page)),
                Answer::NotIndexed => Box::pin(self.wait_for_index(&record, &index.name)).await?,
                other => Box::pin(self.prepare_retry(other)).await?,
            }
        }
    }

    /// A partition has lacked this index after the catalog had this record.
    async fn wait_for_index(self, known: &TableIndexes, index: &str) -> Result<(), TableError> {
        if known.ready.contains(index) {
            // Unless the record has changed since, the partition was restored without its data.
            let restart = |_: &Table, record: &mut TableIndexes| {
                if record == known {
                    record.restart();
                }
                Ok(())
            };
            self.router.change_indexes(self.name, &restart).await?;
        }
        self.backoff(&format!("index {index} is still being built")).await?;
        self.router.refresh(self.name).await.map(drop)
    }
}
