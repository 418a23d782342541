//! Tells the task selector which maps of a new job read files that this node stores.

use std::time::Duration;

use synod_client::Kv;
use synod_jobs::cluster::JobState;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::JobService;
use crate::stores::{is_file_url, local_maps};
use crate::threads::StoredPlan;

impl<K: Kv> JobService<K> {
    /// Looks at each job once.
    pub(super) async fn find_local_maps(&mut self) {
        let Some(data) = &self.data else { return };
        let new = self.records.view.active().filter(|(id, _, job)| {
            job.record.state == JobState::Running
                && !self.tasks.selector.knows_local_maps(id)
                && job.record.spec.inputs.iter().any(|url| is_file_url(url))
        });
        let plans = Vec::from_iter(new.map(|(id, job, _)| (id.clone(), StoredPlan::new(job))));
        for (id, plan) in plans {
            let files = data.files.clone();
            // Parsing a large plan must not delay the node.
            let search = spawn_blocking(move || {
                Handle::current()
                    .block_on(timeout(TIMEOUT, local_maps(&files, plan.get().ok()?)))
                    .ok()
            });
            self.tasks.selector.set_local_maps(id, search.await.ok().flatten().unwrap_or_default());
        }
    }
}

/// After this, the worker takes maps in the usual order.
const TIMEOUT: Duration = Duration::from_secs(1);
