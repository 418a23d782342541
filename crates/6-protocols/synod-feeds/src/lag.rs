//! How far a node's deliveries are behind, for metrics and `synod doctor`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_base::{GroupId, lock};
use synod_client::background::LoopStatus;
use synod_request::rows::Destination;
use synod_state::rows::OutboxView;
use tokio::time::Instant;

use crate::error::DeliveryError;

/// One destination, as one node sees it.
#[derive(Clone, Debug)]
pub struct Lag {
    pub destination: Destination,
    /// Since the node last had delivered everything, or became responsible for it.
    pub time: Duration,
    /// In all partitions that the node leads.
    pub messages: u64,
    /// In the partition that is closest to refusing writes.
    pub largest_backlog_bytes: u64,
    /// Of the last attempt.
    pub error: Option<String>,
}

#[derive(Default)]
pub(crate) struct Lags(Mutex<BTreeMap<Destination, Progress>>);

#[derive(Default)]
struct Progress {
    behind_since: Option<Instant>,
    error: Option<String>,
}

/// A worker's entry, which is removed when it is dropped.
pub(crate) struct LagEntry<'a> {
    lags: &'a Lags,
    status: LoopStatus,
    destination: Destination,
}

impl Lags {
    pub fn entry(&self, destination: Destination) -> LagEntry<'_> {
        LagEntry { lags: self, status: LoopStatus::new("deliveries"), destination }
    }

    pub fn report(&self, views: &[(GroupId, Arc<OutboxView>)]) -> Vec<Lag> {
        let lag = |(destination, progress): (&Destination, &Progress)| {
            let queues = views.iter().filter_map(|(_, view)| view.get(destination));
            Lag {
                destination: destination.clone(),
                time: progress.behind_since.map_or(Duration::ZERO, |since| since.elapsed()),
                messages: queues.clone().map(|own| own.tail.messages - own.head.messages).sum(),
                largest_backlog_bytes: queues
                    .fold(0, |max, own| max.max(own.tail.bytes - own.head.bytes)),
                error: progress.error.clone(),
            }
        };
        lock(&self.0).iter().map(lag).collect()
    }
}

impl LagEntry<'_> {
    pub fn start_round(&self) {
        let mut all = lock(&self.lags.0);
        all.entry(self.destination.clone()).or_default().behind_since.get_or_insert(Instant::now());
    }

    /// `Ok(true)` means that the round has delivered everything that there was at its start.
    pub fn end_round(&self, result: &Result<bool, DeliveryError>) {
        self.status
            .record(result.as_ref().map_err(|error| format!("{}: {error}", self.destination)));
        if let Some(progress) = lock(&self.lags.0).get_mut(&self.destination) {
            progress.behind_since.take_if(|_| matches!(result, Ok(true)));
            progress.error = result.as_ref().err().map(ToString::to_string);
        }
    }
}

impl Drop for LagEntry<'_> {
    fn drop(&mut self) {
        lock(&self.lags.0).remove(&self.destination);
    }
}
