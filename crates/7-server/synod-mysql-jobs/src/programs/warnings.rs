//! Finds whether the primary shard may hide programs from the account, for the status.

use synod_mysql_shards::Cluster;
use synod_sql::Distribution;

use super::privileges;
use crate::error::{JobError, Result};
use crate::link::Link;

/// Why the account may overlook a program that uses a distributed table.
pub async fn hidden_programs(cluster: &Cluster, primary: &mut Link) -> Result<Option<String>> {
    let catalog = cluster.store.catalog();
    if catalog.tables.values().all(|table| table.distribution == Distribution::Unsharded) {
        return Ok(None);
    }
    match privileges::check(cluster, primary).await {
        Err(JobError::Permanent(error)) => Ok(Some(error.message)),
        result => result,
    }
}
