//! Fetch: reads the local files of the partitions that this node leads, and waits for their next records.
//! Partitions that it forwards are polled. There are no fetch sessions.

mod message_sets;
mod read_ahead;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Wake, Waker};
use std::time::Duration;

use synod_base::memory::{Reservation, SMALL_BYTES};
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::*;
use synod_topic_log::{Fetch, Fetched, LogReader, Query};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

pub(crate) use self::read_ahead::ReadAhead;
use super::respond;
use super::routing::{Route, check_leader_epoch};
use crate::host::Access;
use crate::session::Session;

/// One partition of a request.
struct Source {
    fetch: Fetch,
    route: Result<Route, ErrorCode>,
    /// The local replica, if it has the offset. Only the leader may say that there are no records yet.
    log: Option<Arc<LogReader>>,
}

/// The room in a response.
#[derive(Clone, Copy)]
struct Budget {
    max_bytes: usize,
    used_bytes: usize,
    /// False if the node has no memory for a batch above `max_bytes`.
    can_exceed: bool,
    /// A batch did not fit, and little room is left.
    is_full: bool,
}

impl Session<'_> {
    pub async fn fetch(&self, request: FetchRequest) -> FetchResponse {
        if request.session_id != 0 && request.session_epoch > 0 {
            return FetchResponse {
                error: ErrorCode::FETCH_SESSION_ID_NOT_FOUND,
                ..Default::default()
            };
        }
        let max_wait = Duration::from_millis(request.max_wait_ms.max(0) as u64).min(MAX_WAIT);
        let deadline = Instant::now() + max_wait;
        let sources = self.sources(&request).await;
        let watch = Watch::new(self.broker.last_watch_id.fetch_add(1, Relaxed), &sources);
        let max_bytes = (request.max_bytes.max(0) as usize).min(MAX_RESPONSE_BYTES);
        let results = loop {
            let reserved = self.reserve_response(&sources, max_bytes).await;
            let max_bytes =
                max_bytes.min(reserved.as_ref().map_or(SMALL_BYTES, Reservation::bytes));
            let mut budget = Budget::new(max_bytes, reserved.is_some());
            let results = match self.take_read_ahead(&sources, &mut budget).await {
                Some(results) => results,
                None => self.read(&sources, &mut budget).await,
            };
            let is_at_end =
                |own: &Fetched| own.next_offset >= own.bounds.limit(request.read_committed);
            let can_grow = results.iter().all(|result| result.as_ref().is_ok_and(is_at_end));
            let (has_enough, now) =
                (budget.used_bytes as i64 >= request.min_bytes.into(), Instant::now());
            if has_enough || !can_grow || now >= deadline {
                self.broker.counters.fetched_bytes.fetch_add(budget.used_bytes as u64, Relaxed);
                self.start_read_ahead(&sources, &results, budget);
                break results;
            }
            drop((results, reserved));
            // Reading the same records again after every append would take quadratic time.
            if budget.used_bytes > 0 || sources.iter().any(|source| source.log.is_none()) {
                sleep_until(deadline.min(now + POLL_INTERVAL)).await;
            } else {
                drop(timeout_at(deadline, watch.signal.0.notified()).await);
            }
        };
        for code in results
            .iter()
            .zip(&*sources)
            .filter_map(|(result, source)| result.as_ref().err().filter(|_| source.log.is_some()))
        {
            self.broker.topics.on_partition_error(*code);
        }
        let topics = respond(&request.topics, results, |asked, result| match result {
            Err(error) => FetchedPartition { index: asked.index, error, ..Default::default() },
            Ok(Fetched { bounds, batches, aborted, .. }) => FetchedPartition {
                index: asked.index,
                high_watermark: bounds.end,
                last_stable_offset: bounds.stable,
                log_start_offset: bounds.start,
                aborted_transactions: aborted,
                records: batches,
                ..Default::default()
            },
        });
        FetchResponse { topics, ..Default::default() }
    }

    /// The memory for reading; the connection counts the response from when it exists. Responses get smaller
    /// as memory runs out. `None` after a timeout, because this connection's own requests may hold it.
    async fn reserve_response(&self, sources: &[Source], max_bytes: usize) -> Option<Reservation> {
        let memory = self.broker.router.memory();
        let asked_bytes: usize = sources.iter().map(|own| own.fetch.max_bytes as usize).sum();
        let bytes = max_bytes.min(asked_bytes).min(memory.free_bytes() / 4).max(BATCH_BYTES);
        timeout(MEMORY_TIMEOUT, memory.reserve(bytes)).await.ok()
    }

    async fn sources(&self, request: &FetchRequest) -> Arc<[Source]> {
        let (asked, options) = (ByTopic::flatten(&request.topics), &self.broker.options);
        let names = asked.iter().map(|(name, own)| (*name, own.index)).collect();
        let routes = self.route(names, Access::Read, true).await;
        // Routing has refreshed the catalog if it lacked a topic's ID.
        let topics = self.broker.topics.cached();
        let names = request.topics.iter().flat_map(|topic| topics.resolve(&topic.name));
        names.for_each(|name| self.use_name(name));
        let sources = asked.iter().zip(routes).map(|((_, asked), route)| {
            let route = route
                .and_then(|route| check_leader_epoch(asked.current_leader_epoch).map(|()| route));
            let fetch = Fetch {
                offset: asked.fetch_offset,
                max_bytes: asked.max_bytes.max(0) as u32,
                needs_one_batch: false,
                read_committed: request.read_committed,
            };
            let log = route.as_ref().ok().and_then(|route| {
                let log = options.readers.get::<LogReader>(route.group)?;
                let is_usable = match route.leader == options.node {
                    true => fetch.offset <= log.bounds().end,
                    false => fetch.offset < log.bounds().limit(fetch.read_committed),
                };
                is_usable.then_some(log)
            });
            Source { fetch, route, log }
        });
        sources.collect()
    }

    /// The budget goes to the partitions in the order of the request.
    async fn read(
        &self,
        sources: &Arc<[Source]>,
        budget: &mut Budget,
    ) -> Vec<Result<Fetched, ErrorCode>> {
        let (broker, mut results) = (self.broker, Vec::with_capacity(sources.len()));
        while let Some(Source { fetch, route, log }) = sources.get(results.len()) {
            let result = match (route, log) {
                (Err(code), _) => Err(*code),
                (Ok(Route { topic, group, .. }), None) => {
                    broker.query(topic, *group, Query::Fetch(budget.limit(*fetch))).await
                }
                (_, Some(log))
                    if results.len() < MAX_INLINE_READS && log.is_near_end(fetch.offset) =>
                {
                    log.fetch(budget.limit(*fetch))
                }
                (_, Some(_)) => {
                    let (all, from, rest) = (sources.clone(), results.len(), *budget);
                    let read =
                        broker.blocking(&broker.file_reads, move || read_local(&all[from..], rest));
                    let some = read.await.unwrap_or_else(|code| vec![Err(code)]);
                    results.extend(some.into_iter().map(|result| budget.count(result)));
                    continue;
                }
            };
            results.push(budget.count(result));
        }
        results
    }
}

/// Reads up to the first partition that is not local.
fn read_local(sources: &[Source], mut budget: Budget) -> Vec<Result<Fetched, ErrorCode>> {
    let read = |own: &Source| Some(budget.count(own.log.as_ref()?.fetch(budget.limit(own.fetch))));
    sources.iter().map_while(read).collect()
}

impl Budget {
    fn new(max_bytes: usize, can_exceed: bool) -> Self {
        Budget { max_bytes, used_bytes: 0, can_exceed, is_full: false }
    }

    /// The first batch of a response is not left out, or a large one would stop its consumer.
    fn limit(self, fetch: Fetch) -> Fetch {
        let room = if self.is_full { 0 } else { self.max_bytes.saturating_sub(self.used_bytes) };
        let max_bytes = fetch.max_bytes.min(room as u32);
        Fetch { max_bytes, needs_one_batch: self.can_exceed && self.used_bytes == 0, ..fetch }
    }

    fn count(&mut self, result: Result<Fetched, ErrorCode>) -> Result<Fetched, ErrorCode> {
        result.inspect(|Fetched { batches, next_offset, bounds, .. }| {
            self.used_bytes += batches.len();
            // Each further partition would fill the room with a part of a batch, and discard it.
            let was_left_out = batches.is_empty() && *next_offset < bounds.stable;
            self.is_full |= was_left_out && self.used_bytes > self.max_bytes / 2;
        })
    }
}

/// Is signaled when one of the local partitions changes.
struct Watch<'a> {
    id: u64,
    sources: &'a [Source],
    signal: Arc<Signal>,
}

struct Signal(Notify);

impl<'a> Watch<'a> {
    fn new(id: u64, sources: &'a [Source]) -> Self {
        let watch = Watch { id, sources, signal: Arc::new(Signal(Notify::new())) };
        watch.set(Some(watch.signal.clone().into()));
        watch
    }

    fn set(&self, waker: Option<Waker>) {
        let logs = self.sources.iter().flat_map(|source| &source.log);
        logs.for_each(|log| log.watch(self.id, waker.clone()));
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.set(None);
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Only a single batch can exceed it.
const MAX_RESPONSE_BYTES: usize = 8 * 1024 * 1024;
/// The usual limit of a batch, which a response has even if less was requested.
const BATCH_BYTES: usize = 1024 * 1024;
const MEMORY_TIMEOUT: Duration = Duration::from_secs(5);
/// Rights and leaders are checked again with the next request.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// On the connection's thread, which saves waking another.
const MAX_INLINE_READS: usize = 128;
const POLL_INTERVAL: Duration = Duration::from_millis(25);
