//! Advances the index's uptime by this node's monotonic clock. Files and multipart uploads age by it.

use std::time::Duration;

use synod_base::FormatVersion;
use synod_file_store::{IndexActivity, IndexCommand};
use synod_files::FileError;
use tokio::time::Instant;

use crate::FileService;

impl FileService {
    /// Proposes a tick if one is due. `seen` has an uptime, and a moment after it was committed.
    pub(crate) async fn count_uptime(
        &self,
        activity: &IndexActivity,
        seen: &mut Option<(u64, Instant)>,
    ) -> Result<(), FileError> {
        let from_ms = activity.uptime_ms();
        let Some((_, since)) = seen.filter(|(seen_ms, _)| *seen_ms == from_ms) else {
            *seen = Some((from_ms, Instant::now()));
            return Ok(());
        };
        let is_idle = activity.expiries().is_empty() && !activity.has_multipart_before(u64::MAX);
        let interval = Duration::from_millis(self.options.expiry_day_ms / TICKS_PER_DAY);
        let interval = if is_idle { IDLE_INTERVAL } else { interval };
        if since.elapsed() >= interval
            && self.router.has_format(FormatVersion::V5).await
            && let Some(all) = self.partitions().await?
        {
            let to_ms = from_ms + since.elapsed().as_millis() as u64;
            if all.write_index::<bool>(IndexCommand::Tick { from_ms, to_ms }).await? {
                *seen = Some((to_ms, Instant::now()));
            }
        }
        Ok(())
    }
}

/// One every ten minutes.
const TICKS_PER_DAY: u64 = 144;
/// Files also age while nothing can expire, because their bucket may get rules later.
const IDLE_INTERVAL: Duration = Duration::from_hours(1);
