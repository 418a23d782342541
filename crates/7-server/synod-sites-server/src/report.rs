//! Combines the partitions' status with the records of the links that this site dials.

use futures_util::future::BoxFuture;
use synod_client::Kv;
use synod_protocol::objects::ObjectError;
use synod_protocol::sites::{LinkReport, SITE_KEY, SiteReport, SiteSource};
use synod_redis::sites::{SiteError, SiteStatus};

use crate::admin::http_error;
use crate::server::SitesServer;

impl SiteSource for SitesServer {
    fn report(&self) -> BoxFuture<'_, Result<SiteReport, ObjectError>> {
        Box::pin(async {
            if self.kv.get(SITE_KEY).await?.1.is_none() {
                return Ok(SiteReport::default());
            }
            self.read_report().await.map_err(http_error)
        })
    }
}

impl SitesServer {
    pub async fn read_report(&self) -> Result<SiteReport, SiteError> {
        let mut records = self.records.all().await?;
        let status = SiteStatus::read(&self.local).await?;
        let links = status.links().into_iter().map(|end| {
            let record = records.remove(&end.name).filter(|record| record.link == end.link);
            let (urls, error) = record.map(|own| (own.peer.urls, own.error)).unwrap_or_default();
            LinkReport {
                name: end.name,
                urls,
                lag_ms: end.lag_ms,
                unsent: end.unsent,
                held_tombstones: end.held_tombstones,
                clock_offset_ms: end.clock_offset_ms,
                error,
            }
        });
        let prefixes = status.prefixes().into_iter();
        Ok(SiteReport {
            name: status.name().to_owned(),
            partitions: status.partitions.len(),
            prefixes: prefixes.map(|prefix| String::from_utf8_lossy(&prefix).into()).collect(),
            tombstones: status.tombstones(),
            links: links.collect(),
            lost_links: records.into_keys().collect(),
        })
    }
}
