//! [`World`]: the sites of one seed with their clocks, the state of the network, and the oracle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use synod_base::checksum::crc32c_append;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

use super::oracle::{Command, KEYS, Oracle, State};
use super::site::SimSite;

pub struct World {
    pub rng: Rng,
    pub oracle: Oracle,
    pub sites: Vec<SimSite>,
    /// What each site's clock would have shown at the start.
    pub clock_origins_ms: Vec<u64>,
    /// The directions in which all messages are lost.
    pub cuts: BTreeSet<(usize, usize)>,
    /// The site whose batches are lost if they have changes, as over a slow uplink. It still receives all.
    pub stalled: Option<usize>,
    /// How many messages are lost, and how many requests are duplicated.
    pub fault_percent: u32,
    pub max_delay_ms: u64,
    /// The oracle's state of the sender, by encoded batch.
    pub sent: BTreeMap<Bytes, Box<State>>,
    /// The directions whose last attempt to replicate was refused.
    pub refused: BTreeSet<(usize, usize)>,
    pub trace: u32,
    pub tasks: JoinSet<()>,
    pub started_at: Instant,
    /// For each site, the number of turns that its next commit covers.
    proposed: Vec<usize>,
    commit_percent: u32,
}

#[derive(Clone)]
pub struct Shared(Arc<Mutex<World>>);

impl Shared {
    pub fn new(mut rng: Rng) -> Self {
        let count = pick(&mut rng, &[2, 2, 3, 3, 3, 4, 4, 5]);
        let max_skew_ms = pick(&mut rng, &[0, 30, 1_000, 10 * HOUR_MS]);
        let clock_origins_ms =
            Vec::from_iter((0..count).map(|_| EPOCH_MS + rng.u64(..=max_skew_ms)));
        let mut oracle = Oracle::default();
        let new_site = |(index, now_ms): (usize, &u64)| {
            let batch_rows = pick(&mut rng, &[1, 2, 3, 8, 4096, 4096]);
            SimSite::new(&mut oracle, format!("site{index}"), batch_rows, rng.fork(), *now_ms)
        };
        let sites = clock_origins_ms.iter().enumerate().map(new_site).collect();
        Shared(Arc::new(Mutex::new(World {
            oracle,
            sites,
            clock_origins_ms,
            cuts: BTreeSet::new(),
            stalled: None,
            fault_percent: 0,
            max_delay_ms: pick(&mut rng, &[5, 40, 150]),
            sent: BTreeMap::new(),
            refused: BTreeSet::new(),
            trace: 0,
            tasks: JoinSet::new(),
            started_at: Instant::now(),
            proposed: vec![0; count],
            commit_percent: pick(&mut rng, &[40, 100]),
            rng,
        })))
    }

    pub fn lock(&self) -> MutexGuard<'_, World> {
        // The first panic is the one to report.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.lock().tasks.spawn(task)
    }

    pub async fn pause(&self, max_ms: u64) {
        let pause_ms = self.lock().rng.u64(..=max_ms);
        sleep(Duration::from_millis(pause_ms)).await;
    }

    /// Runs the sites' timers and logs. It returns at the first violation, after which the model is wrong.
    pub async fn run_sites(&self) {
        while self.lock().oracle.violations.is_empty() {
            sleep(Duration::from_millis(TICK_MS)).await;
            self.lock().tick();
        }
    }
}

impl World {
    /// A site with its clock set, and the oracle.
    pub fn site(&mut self, index: usize) -> (&mut SimSite, &mut Oracle) {
        let elapsed_ms = self.started_at.elapsed().as_millis() as u64 / TICK_MS * TICK_MS;
        self.sites[index].set_clock(self.clock_origins_ms[index] + elapsed_ms);
        (&mut self.sites[index], &mut self.oracle)
    }

    pub fn random_site(&mut self) -> usize {
        self.rng.usize(..self.sites.len())
    }

    /// A site whose uncommitted turns are about to be discarded.
    pub fn stop_leader(&mut self, index: usize) -> (&mut SimSite, &mut Oracle) {
        self.proposed[index] = 0;
        self.site(index)
    }

    pub fn execute(&mut self, index: usize, key: usize, command: Command) -> String {
        let (site, oracle) = self.site(index);
        let reply = site.execute(oracle, key, command);
        self.oracle.count("operations");
        self.record(reply.as_bytes());
        reply
    }

    pub fn read_all(&mut self, index: usize) -> Vec<String> {
        (0..KEYS.len()).map(|key| self.execute(index, key, Command::Read)).collect()
    }

    /// Checks what `SYNOD.AWAIT` and `SYNOD.SYNC` would rely on at this site.
    pub fn check_progress(&mut self, index: usize) {
        let other = self.random_site();
        let origin = self.sites[other].model.id;
        let (site, oracle) = self.site(index);
        let progress = site.progress(oracle, origin);
        oracle.on_token_accepted(&mut site.model, origin, progress.seen);
        for peer in &self.sites {
            // A peer that has returned to an older state has lost what it acknowledged.
            if self.sites[index].model.peer(&peer.name) == Some(peer.model.id)
                && !peer.is_rolled_back
            {
                let acknowledged = progress.acknowledged[&peer.name];
                self.oracle.check_vector(&peer.committed, progress.site, acknowledged);
            }
        }
    }

    pub fn record(&mut self, bytes: &[u8]) {
        self.trace = crc32c_append(self.trace, bytes);
    }

    fn tick(&mut self) {
        while let Some(ended) = self.tasks.try_join_next() {
            if let Some(panic) = ended.err().and_then(|error| error.try_into_panic().ok()) {
                std::panic::resume_unwind(panic);
            }
        }
        for index in 0..self.sites.len() {
            let (commits, turns) =
                (self.rng.u32(..100) < self.commit_percent, self.proposed[index]);
            let (site, oracle) = self.site(index);
            if commits {
                site.commit(oracle, turns);
                self.proposed[index] = site.uncommitted_turns();
            }
            // Late timers leave expired keys for commands and merges to find.
            if self.rng.u32(..8) == 0 {
                self.sites[index].tick(&mut self.oracle);
            }
        }
    }
}

pub fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

/// Clocks move in multiples of the leader's sweep interval, so a key expires in the first turn after its
/// deadline.
pub const TICK_MS: u64 = 10;
pub const HOUR_MS: u64 = 3_600_000;
const EPOCH_MS: u64 = 500_000 * HOUR_MS;
