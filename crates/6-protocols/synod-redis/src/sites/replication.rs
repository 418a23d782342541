//! Copies one partition's changes over a link in one direction.

use std::convert::Infallible;
use std::time::Duration;

use synod_base::Backoff;
use synod_resp::sites::{LinkId, SiteRequest, SiteResponse};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Site, SiteError};

/// Runs until it is dropped, and reports the outcome of every batch. Several nodes may run it at once,
/// because the receiver ignores a batch that does not start at its cursor.
pub async fn replicate(
    from: &dyn Site,
    to: &dyn Site,
    link: LinkId,
    partition: u32,
    mut report: impl FnMut(Result<(), SiteError>) + Send,
) -> Infallible {
    let mut backoff = BACKOFF.with_jitter(partition.into());
    loop {
        let mut on_merged = || {
            backoff.reset();
            report(Ok(()));
        };
        let Err(error) = copy(from, to, link, partition, &mut on_merged).await;
        report(Err(error));
        sleep(backoff.next_delay()).await;
    }
}

async fn copy(
    from: &dyn Site,
    to: &dyn Site,
    link: LinkId,
    partition: u32,
    on_merged: &mut (dyn FnMut() + Send),
) -> Result<Infallible, SiteError> {
    let cursor = to.call(partition, SiteRequest::Cursor(link)).await?;
    let SiteResponse::Cursor(mut after) = cursor else { return Err(SiteError::unexpected()) };
    let mut version = None;
    loop {
        let read = from.call(partition, SiteRequest::Read { link, after, version }).await?;
        let SiteResponse::Batch(batch) = read else { return Err(SiteError::unexpected()) };
        if batch.link != link {
            return Err(SiteError::unexpected());
        }
        let (up_to, sent_version) = (batch.up_to, batch.version);
        let next_read = batch.is_complete.then(|| Instant::now() + MIN_INTERVAL);
        (after, version) = match to.call(partition, SiteRequest::Merge(batch)).await? {
            SiteResponse::Cursor(cursor) => (cursor, (cursor == up_to).then_some(sent_version)),
            SiteResponse::Pending => (after, None),
            _ => return Err(SiteError::unexpected()),
        };
        on_merged();
        if let Some(at) = next_read {
            sleep_until(at).await;
        }
    }
}

/// Each batch costs both sites a log sync, so a busy link collects changes for this long.
const MIN_INTERVAL: Duration = Duration::from_millis(8);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
