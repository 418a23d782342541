//! The tiles of backups on the console's overview.

use std::sync::atomic::Ordering::Relaxed;

use synod_archive::{LAST_BACKUP_KEY, PARTIAL_BACKUP_KEY};
use synod_client::Kv;
use synod_console::widgets::{Severity, when};
use synod_console::{PageError, PageRequest, Summary};
use synod_recovery::{CHAIN_KEY, Chain};

use super::continuous::NewestMoment;
use super::status::time_in;

pub(super) async fn summary(request: &PageRequest) -> Result<Option<Summary>, PageError> {
    let complete_at = time_in(request.store().get(LAST_BACKUP_KEY).await?.1.as_ref());
    let is_partial = time_in(request.store().get(PARTIAL_BACKUP_KEY).await?.1.as_ref()) > 0;
    let figure =
        if complete_at == 0 { "none".into() } else { when(complete_at.saturating_mul(1000)) };
    let mut summary = Summary::new(figure, "last complete backup");
    if is_partial {
        summary.report(Severity::Warn, "The newest backup is partial".into(), "/console/placement");
    }
    Ok((complete_at > 0 || is_partial).then_some(summary))
}

/// Shows the range that can be restored, and its gaps.
pub(super) async fn continuous_summary(
    request: &PageRequest,
) -> Result<Option<Summary>, PageError> {
    let record = request.store().get(CHAIN_KEY).await?.1;
    let chain = record.and_then(|record| Chain::decode(&record.value)).unwrap_or_default();
    let newest_ms = request.extension::<NewestMoment>()?.0.load(Relaxed);
    let closed = chain.closed_ranges.iter().map(|range| (range.first_ms, range.last_ms));
    let open = chain.open_since_ms.map(|first_ms| (first_ms, newest_ms.max(first_ms)));
    let ranges = Vec::from_iter(closed.chain(open));
    let (Some((first_ms, _)), Some((_, last_ms))) = (ranges.first(), ranges.last()) else {
        return Ok(Some(Summary::new("none", "moment can be restored yet")));
    };
    let detail = format!("newest moment to restore; the oldest is from {}", when(*first_ms));
    let mut summary = Summary::new(when(*last_ms), detail);
    if let [.., (_, from_ms), (to_ms, _)] = ranges[..] {
        let (from, to) = (when(from_ms), when(to_ms));
        let what = format!("The continuous backup has a gap from {from} to {to}");
        summary.report(Severity::Warn, what, "/console/nodes");
    }
    Ok(Some(summary))
}
