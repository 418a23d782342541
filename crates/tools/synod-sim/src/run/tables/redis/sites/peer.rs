//! [`Peer`]: the second site. It commits at once and never fails, but calls to it are delayed and cut off.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use fastrand::Rng;
use synod_base::NodeId;
use synod_redis::sites::{Site, SiteError};
use synod_resp::partition::Answer;
use synod_resp::sites::{SiteRequest, SiteResponse};
use synod_resp::{Reply, slot};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::host::wall_clock;
use crate::run::tables::checker::Shared;
use crate::sites::Partition;

type Outcome<'a, T> = Pin<Box<dyn Future<Output = Result<T, SiteError>> + Send + 'a>>;

#[derive(Clone, Default)]
pub struct Peer(Arc<OnceLock<Mutex<PeerState>>>);

struct PeerState {
    partitions: Vec<Partition>,
    /// By partition and call number.
    callers: BTreeMap<(u32, u64), oneshot::Sender<Answer>>,
    started_at: Instant,
    start_ms: u64,
    cut_until: Instant,
    checker: Shared,
    rng: Rng,
}

impl Peer {
    /// Must precede all other calls. Only the first has an effect.
    pub(super) fn create(&self, count: u32, checker: Shared, mut rng: Rng) {
        self.0.get_or_init(|| {
            let start_ms = wall_clock(NodeId(0), 0).as_millis() as u64 - MAX_SKEW_MS
                + rng.u64(..2 * MAX_SKEW_MS);
            let new =
                |index| Partition::new((index, count), rng.usize(1..20), rng.fork(), start_ms);
            let (partitions, now) = ((0..count).map(new).collect(), Instant::now());
            let callers = Default::default();
            Mutex::new(PeerState {
                partitions,
                callers,
                started_at: now,
                start_ms,
                cut_until: now,
                checker,
                rng,
            })
        });
    }

    /// Runs a command whose first argument is its only key.
    pub(super) fn execute(&self, command: &str) -> Reply {
        let (mut state, key) = (self.lock(), command.split(' ').nth(1).expect("it has a key"));
        let index = slot::partition_of(key.as_bytes(), state.partitions.len() as u32);
        let answer = state.call(index, |partition| partition.send_commands(0, command)).try_recv();
        let reply = Partition::replies(answer.expect("commands do not wait")).remove(0);
        assert!(!matches!(reply, Reply::Error(_)), "{command} gave {reply:?}");
        reply
    }

    fn lock(&self) -> MutexGuard<'_, PeerState> {
        self.0.get().expect("it was created").lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn transmit(&self) -> Result<(), SiteError> {
        let delay = Duration::from_millis(self.lock().rng.u64(..MAX_DELAY_MS));
        sleep(delay).await;
        let (mut state, now) = (self.lock(), Instant::now());
        if !state.checker.open().is_healed && state.rng.u32(..MESSAGES_PER_CUT) == 0 {
            state.cut_until = now + Duration::from_millis(state.rng.u64(..MAX_CUT_MS));
            state.checker.open().count("site_cuts");
        }
        if now < state.cut_until {
            Err(SiteError::Unavailable("the link is cut".into()))
        } else {
            Ok(())
        }
    }
}

impl Site for Peer {
    fn partitions(&self) -> Outcome<'_, u32> {
        Box::pin(async { Ok(self.lock().partitions.len() as u32) })
    }

    fn call(&self, index: u32, request: SiteRequest) -> Outcome<'_, SiteResponse> {
        Box::pin(async move {
            self.transmit().await?;
            let mut pending = self.lock().call(index, |partition| partition.send(request));
            let answer = loop {
                match timeout(TIMER_INTERVAL, &mut pending).await {
                    Ok(answer) => break answer.expect("the peer answers every call"),
                    Err(_) => self.lock().turn(index),
                }
            };
            self.transmit().await?;
            Partition::response(answer)
        })
    }
}

impl PeerState {
    fn call(
        &mut self,
        index: u32,
        send: impl FnOnce(&mut Partition) -> u64,
    ) -> oneshot::Receiver<Answer> {
        let (caller, answer) = oneshot::channel();
        self.callers.insert((index, send(&mut self.partitions[index as usize])), caller);
        self.turn(index);
        answer
    }

    fn turn(&mut self, index: u32) {
        let partition = &mut self.partitions[index as usize];
        let turn = partition.turn(self.start_ms + self.started_at.elapsed().as_millis() as u64);
        partition.commit(&turn.patch);
        for (call, answer) in turn.answers {
            drop(self.callers.remove(&(index, call)).expect("one answer per call").send(answer));
        }
    }
}

const MAX_SKEW_MS: u64 = 5 * 3_600_000;
const MAX_DELAY_MS: u64 = 40;
const MAX_CUT_MS: u64 = 3_000;
const MESSAGES_PER_CUT: u32 = 1_500;
const TIMER_INTERVAL: Duration = Duration::from_millis(250);
