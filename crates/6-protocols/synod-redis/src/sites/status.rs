//! [`SiteStatus`]: the replication state of all partitions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_resp::sites::{LinkStatus, PartitionStatus, SiteRequest, SiteResponse};

use super::{Site, SiteError, call_all};

/// What the partition leaders of a site report.
#[derive(Clone, Debug, Default)]
pub struct SiteStatus {
    pub partitions: Vec<PartitionStatus>,
}

impl SiteStatus {
    /// Asks every partition.
    pub async fn read(site: &dyn Site) -> Result<Self, SiteError> {
        let status = |response| match response {
            SiteResponse::Status(status) => Ok(status),
            _ => Err(SiteError::unexpected()),
        };
        let responses = call_all(site, |_| SiteRequest::Status).await?;
        Ok(SiteStatus { partitions: responses.into_iter().map(status).collect::<Result<_, _>>()? })
    }

    /// Empty unless all partitions have been named.
    #[must_use]
    pub fn name(&self) -> &str {
        self.partitions.iter().map(|own| own.name.as_str()).min().unwrap_or_default()
    }

    /// The merging prefixes.
    #[must_use]
    pub fn prefixes(&self) -> BTreeSet<Bytes> {
        self.partitions.iter().flat_map(|own| own.prefixes.clone()).collect()
    }

    /// The tombstones of all partitions.
    #[must_use]
    pub fn tombstones(&self) -> u64 {
        self.partitions.iter().map(|own| own.tombstones).sum()
    }

    /// The links in order of name, with the sums of the partitions' counts and their largest lag.
    #[must_use]
    pub fn links(&self) -> Vec<LinkStatus> {
        let mut links = BTreeMap::<&str, LinkStatus>::new();
        for end in self.partitions.iter().flat_map(|own| &own.links) {
            let add = |all: &mut LinkStatus| {
                all.unsent += end.unsent;
                all.held_tombstones += end.held_tombstones;
                all.lag_ms = all.lag_ms.max(end.lag_ms);
            };
            links.entry(&end.name).and_modify(add).or_insert_with(|| end.clone());
        }
        links.into_values().collect()
    }
}

/// Whether every partition that has taken a change number has an acknowledgement from the linked site. It
/// gets one only after that site has received all its keys, and has returned the deletions that it has
/// missed.
pub async fn has_finished_first_exchange(site: &dyn Site, other: &str) -> Result<bool, SiteError> {
    let mut has_finished = true;
    for response in call_all(site, |_| SiteRequest::Progress(0)).await? {
        let SiteResponse::Progress(own) = response else { return Err(SiteError::unexpected()) };
        has_finished &= own.last_number == 0 || own.acknowledged.get(other) != Some(&0);
    }
    Ok(has_finished)
}
