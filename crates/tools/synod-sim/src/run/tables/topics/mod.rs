//! The topics workload: Kafka clients run while partitions move and faults occur.
//!
//! Each process has the real [`Broker`]. The clients are outside the hosts, so they survive a crash and retry
//! on another broker. `history.rs` checks records and transactions, `group_history.rs` consumer groups, and
//! `files.rs` the segment files.

mod client;
mod consumers;
mod delayed;
mod files;
mod group_history;
mod history;
mod members;
mod mixed_group;
mod operator;
mod producers;
mod reassignments;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use synod_base::NodeId;
use synod_kafka::{Broker, BrokerOptions, Unrestricted};
use synod_tables::Router;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::checker::Shared;
use crate::host::Host;
use client::Client;
pub(super) use consumers::inspect;
pub(super) use operator::move_replicas;
pub(super) use reassignments::inspect_replicas;

/// Coverage counters: each event must occur in some seed.
pub(super) const COUNTED: &str = "batches resent_batches raised_epochs commits aborts \
    txn_timeouts fenced_producers txn_offsets fetches filtered_batches compacted_records \
    expired_tombstones deletions offset_resets added_partitions classic_assignments revocations \
    mixed_joins downgrades \
    offset_commits refused_commits file_syncs failed_file_syncs linked_segments moves alterations \
    delayed_batches delayed_ends reassignments cancelled_reassignments \
    backups replacements comparisons damaged_files unreadable_states";

/// A topic and an index.
type Partition = (&'static str, i32);

/// It grows, and its records are deleted.
const EVENTS: &str = "events";
const INITIAL_PARTITIONS: i32 = 2;
const COMPACTED: Partition = ("compacted", 0);

/// What the clients of a run share.
#[derive(Clone, Debug, Default)]
pub(super) struct Topics {
    listeners: BTreeMap<NodeId, mpsc::UnboundedSender<DuplexStream>>,
    added_partitions: i32,
    running_clients: usize,
    /// The brokers that a partition was assigned to after healing.
    last_assignment: Option<(Partition, Vec<i32>)>,
    history: history::History,
    groups: group_history::GroupHistory,
}

impl Topics {
    /// For a restored cluster, which places its replicas anew. Its only client is [`check_restored`].
    pub fn forget_clients(&mut self) {
        self.listeners.clear();
        (self.running_clients, self.last_assignment) = (1, None);
    }

    fn event_partitions(&self) -> i32 {
        INITIAL_PARTITIONS + self.added_partitions
    }

    fn partitions(&self) -> Vec<Partition> {
        (0..self.event_partitions()).map(|index| (EVENTS, index)).chain([COMPACTED]).collect()
    }
}

/// Starts the broker of a running host.
pub(super) fn start_broker(tasks: &mut JoinSet<()>, host: &Host, router: Router, checker: &Shared) {
    // The other members keep everything, so this node must not delete by its own flag.
    let retention = if host.id == NodeId(2) { "log.retention.bytes=0" } else { "" };
    let flags = format!("auto.create.topics.enable=false {retention}");
    let options = BrokerOptions {
        node: host.id,
        readers: host.process.as_ref().expect("the host is up").node.readers(),
        flags: flags.parse().expect("the flags are valid"),
        cleanup_interval: Duration::from_secs(1),
        run_blocking: |work| work(),
    };
    let broker = Broker::new(router, options);
    let (listener, mut incoming) = mpsc::unbounded_channel();
    checker.open().topics.listeners.insert(host.id, listener);
    let maintained = broker.clone();
    tasks.spawn(async move { maintained.maintain().await });
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                Some(ended) = connections.join_next() => ended.expect("a session does not panic"),
                Some(stream) = incoming.recv() => {
                    let broker = broker.clone();
                    connections.spawn(async move { _ = broker.serve(stream, &Unrestricted).await });
                }
            }
        }
    });
}

/// Creates the topics, and runs all clients until they have finished.
pub(super) async fn run_clients(checker: Shared, mut rng: Rng) {
    let mut client = || Client::new(checker.clone(), rng.fork());
    checker.open().topics.running_clients = 1;
    operator::create_topics(client()).await;
    let mut tasks = JoinSet::new();
    tasks.spawn(operator::administer(client()));
    tasks.spawn(reassignments::reassign_replicas(client()));
    for max_in_flight in [1, 1, 5] {
        tasks.spawn(producers::produce(client(), max_in_flight));
    }
    for id in transactions::IDS {
        tasks.spawn(transactions::transact(client(), id));
    }
    for read_committed in [false, true] {
        tasks.spawn(consumers::consume(client(), read_committed));
        tasks.spawn(members::classic_member(client()));
        tasks.spawn(members::consumer_member(client()));
    }
    for is_static in [false, false, true] {
        tasks.spawn(mixed_group::mixed_member(client(), is_static));
    }
    while let Some(ended) = tasks.join_next().await {
        ended.expect("a client does not panic");
        checker.open().topics.running_clients = tasks.len();
    }
}

/// Creates the topics that a restored cluster lacks, and checks the offsets of its transactions.
pub(super) async fn check_restored(checker: Shared, rng: Rng) {
    let mut client = Client::new(checker.clone(), rng);
    operator::create_topics(Client::new(checker.clone(), client.rng.fork())).await;
    for id in transactions::IDS {
        if let Ok(txn) = client.committed_offset(id, 0).await.try_into() {
            checker.open().on_outcome(txn, history::Outcome::Committed, "txn-offset");
        }
    }
    checker.open().topics.running_clients = 0;
}
