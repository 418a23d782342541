//! Runs each workload continuously through each node, and compares the replies with the data afterwards.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use synod_testkit::{TIMEOUT, wait_for};

use super::cluster::{Address, Cluster, NODES};
use super::workloads::{Kind, Outcome, Target, Workload};

/// One client for each combination of workload and node.
pub struct Writers {
    all: Vec<Writer>,
    writes_per_state: usize,
    started: Instant,
}

impl Writers {
    pub fn start(cluster: &Cluster, kinds: &[Kind], writes_per_state: usize) -> Writers {
        let mut all = Vec::new();
        for (kind, create) in kinds {
            for node in 0..NODES {
                let target =
                    Target { name: format!("{kind}-{node}"), address: cluster.address(node) };
                all.push(Writer::start(create(), target, kinds.len() as u32));
            }
        }
        Writers { all, writes_per_state, started: Instant::now() }
    }

    /// Waits until every client has had more writes acknowledged.
    pub fn require_progress(&self, state: &str) {
        let before: Vec<usize> = self.all.iter().map(Writer::acknowledged).collect();
        for (writer, before) in self.all.iter().zip(before) {
            for count in before..before + self.writes_per_state {
                wait_for(&format!("a write of {} {state}", writer.name), TIMEOUT, || {
                    (writer.acknowledged() > count).then_some(())
                });
            }
        }
        println!("{:.0?}: all clients write {state}", self.started.elapsed());
    }

    /// For each client, how many of its writes have ended.
    pub fn positions(&self) -> Vec<usize> {
        self.all.iter().map(|writer| writer.shared.ended.load(Ordering::SeqCst)).collect()
    }

    /// Compares what each node returns with the replies that the clients received.
    pub fn stop_and_verify(self, cluster: &Cluster) -> Vec<History> {
        self.all.iter().for_each(Writer::request_stop);
        let join = |mut writer: Writer| writer.thread.take().unwrap().join().unwrap();
        let histories: Vec<History> = self.all.into_iter().map(join).collect();
        for history in &histories {
            (0..NODES).for_each(|node| history.verify(cluster.address(node)));
            let count = |outcome| history.outcomes.iter().filter(|own| **own == outcome).count();
            let [acknowledged, unknown] = [Outcome::Acknowledged, Outcome::Unknown].map(count);
            println!("{}: {acknowledged} acknowledged, {unknown} unknown", history.name);
        }
        histories
    }
}

/// A running client. It stops when it is dropped.
struct Writer {
    name: String,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<History>>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    acknowledged: AtomicUsize,
    ended: AtomicUsize,
}

impl Writer {
    /// It pauses so that a node has about one write in progress, whatever the speed of the machine.
    fn start(mut workload: Box<dyn Workload>, target: Target, clients_per_node: u32) -> Writer {
        let (name, shared) = (target.name.clone(), Arc::new(Shared::default()));
        let state = Arc::clone(&shared);
        let thread = thread::spawn(move || {
            let mut outcomes = Vec::new();
            while !state.stop.load(Ordering::SeqCst) {
                let started = Instant::now();
                let outcome = workload.write(&target, outcomes.len());
                outcomes.push(outcome);
                state.ended.store(outcomes.len(), Ordering::SeqCst);
                if outcome == Outcome::Acknowledged {
                    state.acknowledged.fetch_add(1, Ordering::SeqCst);
                }
                let pause = started.elapsed().max(MIN_WRITE_TIME) * clients_per_node;
                thread::sleep(pause.min(MAX_PAUSE));
            }
            History { workload, name: target.name, outcomes }
        });
        Writer { name, shared, thread: Some(thread) }
    }

    fn acknowledged(&self) -> usize {
        assert!(!self.thread.as_ref().unwrap().is_finished(), "{} panicked", self.name);
        self.shared.acknowledged.load(Ordering::SeqCst)
    }

    fn request_stop(&self) {
        self.shared.stop.store(true, Ordering::SeqCst);
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.request_stop();
    }
}

/// The replies that one client received.
pub struct History {
    workload: Box<dyn Workload>,
    name: String,
    /// Indexed by the number of the write.
    outcomes: Vec<Outcome>,
}

impl History {
    /// Checks a node that was restored from a backup, which began at this position.
    pub fn verify_restored(mut self, address: Address, position: usize) {
        self.outcomes[position..].fill(Outcome::Unknown);
        self.verify(address);
    }

    /// Reads the data through one node, and checks that it agrees with every reply.
    fn verify(&self, address: Address) {
        let target = Target { name: self.name.clone(), address };
        let mut applied = vec![0; self.outcomes.len()];
        for number in self.workload.read(&target, self.outcomes.len()) {
            applied[number] += 1;
        }
        for (number, (outcome, times)) in self.outcomes.iter().zip(applied).enumerate() {
            let allowed = match outcome {
                Outcome::Acknowledged => 1..=1,
                Outcome::Rejected => 0..=0,
                Outcome::Unknown => 0..=1,
            };
            assert!(
                allowed.contains(&times),
                "write {number} was {outcome:?}, but applied {times} times: {target:?}"
            );
        }
    }
}

const MIN_WRITE_TIME: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(2);
