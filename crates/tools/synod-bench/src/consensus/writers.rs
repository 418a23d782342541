//! Clients that keep putting through faults, and record each acknowledgment.
//!
//! Every attempt puts a new key, so no later write hides a lost one. Unlike the SDK, a writer stays with
//! its node and does not back off, so a gap is the cluster's and not that of a retry policy.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use fastrand::Rng;
use synod_proto::etcdserverpb::{PutRequest, PutResponse};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::acknowledged::{Acknowledged, Put};
use crate::kv::generator::PUT;
use crate::kv::grpc::{CallError, Connection, Endpoint, frame};
use crate::kv::requests;
use crate::targets::TARGET_LOAD;

/// Running writers, each with its own connection and one put in flight. They end when this is dropped.
pub struct Writers {
    state: Arc<Mutex<State>>,
    tasks: JoinSet<()>,
}

/// What the writers have seen.
#[derive(Default)]
pub struct Written {
    pub acknowledged: Acknowledged,
    /// Occurrences of each message.
    pub errors: BTreeMap<String, u64>,
}

#[derive(Default)]
struct State {
    written: Written,
    attempts: u32,
    is_stopping: bool,
}

impl Writers {
    /// Spreads `count` writers over the endpoints. Each waits for `pause` after an acknowledgment.
    pub fn start(endpoints: &[Endpoint], count: usize, pause: Duration) -> Writers {
        let (state, mut tasks) = (Arc::<Mutex<State>>::default(), JoinSet::new());
        for &endpoint in endpoints.iter().cycle().take(count) {
            tasks.spawn(write(endpoint, pause, state.clone()));
        }
        Writers { state, tasks }
    }

    /// Waits for [`Acknowledged::outage`]. Returns `None` if it lasts longer than [`STALLED_AFTER`].
    pub async fn outage(&self, fault: Instant) -> Option<Duration> {
        loop {
            let outage = lock(&self.state).written.acknowledged.outage(fault);
            if outage.is_some() || fault.elapsed() > STALLED_AFTER {
                return outage;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the puts in flight.
    pub async fn stop(self) -> Result<Written> {
        lock(&self.state).is_stopping = true;
        timeout(STALLED_AFTER, self.tasks.join_all()).await.context("a put gets no response")?;
        Ok(std::mem::take(&mut lock(&self.state).written))
    }
}

/// The put with this number.
pub fn request(number: u32) -> PutRequest {
    requests::put(number, TARGET_LOAD.value_bytes as usize, &mut Rng::with_seed(number.into()))
}

async fn write(endpoint: Endpoint, pause: Duration, state: Arc<Mutex<State>>) {
    let mut connection = None;
    loop {
        let number = {
            let mut state = lock(&state);
            if state.is_stopping {
                return;
            }
            state.attempts += 1;
            state.attempts
        };
        let sent = Instant::now();
        match put(endpoint, &mut connection, number).await {
            Ok(term) => {
                let put = Put { number, sent, acknowledged: Instant::now(), term };
                lock(&state).written.acknowledged.0.push(put);
                if !pause.is_zero() {
                    sleep(pause).await;
                }
            }
            Err(error) => {
                *lock(&state).written.errors.entry(error.to_string()).or_default() += 1;
                if !matches!(error, CallError::Status { .. }) {
                    connection = None;
                }
                sleep(PAUSE_AFTER_ERROR).await;
            }
        }
    }
}

/// Connects if necessary, and returns the term of the response.
async fn put(
    endpoint: Endpoint,
    connection: &mut Option<Connection>,
    number: u32,
) -> Result<u64, CallError> {
    let connection = match connection {
        Some(connection) => connection,
        None => connection.insert(Connection::open(endpoint).await?),
    };
    let method = connection.method(PUT);
    let response: PutResponse = connection.call(&method, frame(&request(number))).await?;
    Ok(response.header.ok_or(CallError::NotOneMessage)?.raft_term)
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("no writer panics")
}

/// A cluster that takes no write for this long is reported as stalled.
pub const STALLED_AFTER: Duration = Duration::from_secs(10);

/// An outage is overstated by at most this much.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(5);

const POLL_INTERVAL: Duration = Duration::from_millis(10);
