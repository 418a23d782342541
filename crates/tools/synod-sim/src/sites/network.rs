//! [`Connection`]: calls from one site to another, which are delayed, lost, cut off and duplicated.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::time::Duration;

use synod_base::Wire;
use synod_redis::sites::{Site, SiteError};
use synod_resp::sites::{SiteRequest, SiteResponse};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::oracle::{Command, KEYS};
use super::site::Response;
use super::world::{Shared, World};

type Outcome<'a, T> = Pin<Box<dyn Future<Output = Result<T, SiteError>> + Send + 'a>>;

#[derive(Clone)]
pub struct Connection {
    pub world: Shared,
    pub from: usize,
    pub to: usize,
}

impl Site for Connection {
    fn partitions(&self) -> Outcome<'_, u32> {
        Box::pin(async { Ok(1) })
    }

    fn call(&self, _: u32, request: SiteRequest) -> Outcome<'_, SiteResponse> {
        Box::pin(async move {
            self.transmit(self.from, self.to).await?;
            self.maybe_duplicate(&request);
            let response = deliver(&mut self.world.lock(), self.to, &request);
            let Ok(Ok((response, state))) = timeout(CALL_TIMEOUT, response).await else {
                return Err(SiteError::Unavailable("the leader has not answered".into()));
            };
            if let (Ok(SiteResponse::Batch(batch)), Some(state)) = (&response, state) {
                let (mut world, bytes) = (self.world.lock(), batch.to_bytes());
                if world.stalled == Some(self.to) && !batch.changes.is_empty() {
                    world.oracle.count("batches_stalled");
                    return Err(SiteError::Unavailable("the batch took too long".into()));
                }
                world.record(&bytes);
                world.sent.entry(bytes).or_insert(state);
            }
            self.transmit(self.to, self.from).await?;
            response
        })
    }
}

impl Connection {
    async fn transmit(&self, from: usize, to: usize) -> Result<(), SiteError> {
        if from == to {
            return Ok(());
        }
        let max_delay_ms = self.world.lock().max_delay_ms;
        self.world.pause(max_delay_ms).await;
        let mut world = self.world.lock();
        let fault = if world.cuts.contains(&(from, to)) {
            "messages_cut"
        } else if world.rng.u32(..100) < world.fault_percent {
            "messages_lost"
        } else {
            return Ok(());
        };
        world.oracle.count(fault);
        Err(SiteError::Unavailable("the connection broke".into()))
    }

    fn maybe_duplicate(&self, request: &SiteRequest) {
        let mut world = self.world.lock();
        if matches!(request, SiteRequest::Merge(_) | SiteRequest::Read { .. })
            && world.rng.u32(..100) < world.fault_percent
        {
            let (Connection { world: shared, to, .. }, request) = (self.clone(), request.clone());
            world.oracle.count("requests_duplicated");
            world.tasks.spawn(async move {
                shared.pause(MAX_DUPLICATE_DELAY_MS).await;
                drop(deliver(&mut shared.lock(), to, &request));
            });
        }
    }
}

/// Hands a request to a leader. After some merges, checks what they have changed.
fn deliver(world: &mut World, to: usize, request: &SiteRequest) -> oneshot::Receiver<Response> {
    let (caller, response) = oneshot::channel();
    let batch = if let SiteRequest::Merge(batch) = request { Some(batch) } else { None };
    let sent = batch.map(|batch| *world.sent[&batch.to_bytes()]);
    let (site, oracle) = world.site(to);
    site.on_request(oracle, request, sent.as_ref(), caller);
    if let Some(batch) = batch.filter(|_| world.rng.bool()) {
        let changed = BTreeSet::from_iter(batch.changes.iter().map(|one| (one.db, &one.key[..])));
        for (key, (db, name)) in KEYS.iter().enumerate() {
            if changed.contains(&(*db, name.as_bytes())) {
                world.execute(to, key, Command::Read);
            }
        }
        world.check_progress(to);
    }
    response
}

const CALL_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_DUPLICATE_DELAY_MS: u64 = 2_000;
