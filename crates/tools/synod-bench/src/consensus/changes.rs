//! Changes between Raft and Paxos under a full load of puts, and whether clients notice them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use synod_base::ConsensusProtocol;
use synod_client::{Consistency, Kv, Remote};
use synod_request::kv::{KeyRange, RangeRequest};
use synod_tables::Tables;
use tokio::time::sleep;

use super::acknowledged::Put;
use super::nodes::{Setup, check_protocol};
use super::writers::{Writers, Written, request};
use crate::kv::requests::key;
use crate::table::{Table, milliseconds};
use crate::targets::{PROTOCOL_CHANGE_GAP_SECONDS, TARGET_LOAD};

/// What the clients saw.
pub struct Changes {
    nodes: usize,
    changes: u32,
    written: Written,
    longest_gap: Duration,
    /// Acknowledged puts that at least one node does not return with their value.
    pub lost: usize,
}

/// Changes to the other protocol `changes` times, and then reads every acknowledged put from every node.
pub async fn measure(setup: Setup<'_>, changes: u32) -> Result<Changes> {
    let mut nodes = setup.start().await?;
    let writers =
        Writers::start(&nodes.cluster.endpoints, TARGET_LOAD.clients as usize, Duration::ZERO);
    let measured = async {
        let protocols = ConsensusProtocol::ALL.into_iter().cycle();
        let protocols = protocols.skip_while(|&protocol| protocol != setup.protocol).skip(1);
        sleep(INTERVAL).await;
        // The nodes take turns, so that both the leader and the followers receive requests.
        for ((number, protocol), client) in
            (1..=changes).zip(protocols).zip(nodes.clients.iter().cycle())
        {
            let changed = client.set_consensus(protocol).await;
            changed.with_context(|| format!("change {number}, to {protocol}"))?;
            check_protocol(client, protocol).await?;
            sleep(INTERVAL).await;
        }
        let end = Instant::now();
        let written = writers.stop().await?;
        let longest_gap = written.acknowledged.longest_gap(end).context("no put succeeded")?;
        let mut lost = BTreeSet::new();
        for client in &nodes.clients {
            lost.extend(missing(client, &written.acknowledged.0).await.context("reading back")?);
        }
        Ok(Changes { nodes: setup.nodes, changes, written, longest_gap, lost: lost.len() })
    };
    let measured = Box::pin(measured).await;
    // A node's exit explains more than the errors that follow from it.
    nodes.cluster.check().and(measured)
}

/// The numbers of the puts that a linearizable read from this node does not return with their value.
async fn missing(node: &Remote, puts: &[Put]) -> Result<Vec<u32>> {
    let mut numbers: Vec<u32> = puts.iter().map(|put| put.number).collect();
    numbers.sort_unstable();
    let mut missing = Vec::new();
    for page in numbers.chunks(KEYS_PER_READ) {
        let range = KeyRange { key: key(page[0]), range_end: key(page[page.len() - 1] + 1) };
        let read = RangeRequest { range, ..RangeRequest::default() };
        let (_, found) = node.range(read, Consistency::Linearizable).await?;
        let found: BTreeMap<_, _> = found.kvs.into_iter().map(|kv| (kv.key, kv.value)).collect();
        missing.extend(page.iter().filter(|&&number| {
            let put = request(number);
            found.get(&put.key) != Some(&put.value)
        }));
    }
    Ok(missing)
}

impl Changes {
    pub fn json(&self) -> Value {
        let (puts, gap) = (&self.written.acknowledged, self.longest_gap.as_secs_f64());
        json!({
            "nodes": self.nodes, "changes": self.changes, "acknowledged": puts.0.len(),
            "lost": self.lost, "longest_gap_s": gap,
            "longest_gap_target": PROTOCOL_CHANGE_GAP_SECONDS.json(gap),
            "longest_put_s": puts.longest_put().as_secs_f64(), "errors": self.written.errors,
            "term_fell": puts.term_fell(),
        })
    }
}

impl fmt::Display for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Written { acknowledged: puts, errors } = &self.written;
        let mut table = Table::new(0, &HEADINGS);
        table.row(vec![
            self.nodes.to_string(),
            self.changes.to_string(),
            puts.0.len().to_string(),
            self.lost.to_string(),
            errors.values().sum::<u64>().to_string(),
            milliseconds(self.longest_gap),
            milliseconds(puts.longest_put()),
            if puts.term_fell() { "YES" } else { "never" }.to_owned(),
        ]);
        write!(f, "{table}")?;
        for (message, count) in errors {
            writeln!(f, "failed: {count} x {message}")?;
        }
        let gap = self.longest_gap.as_secs_f64();
        let verdict = PROTOCOL_CHANGE_GAP_SECONDS.verdict(gap);
        writeln!(f, "longest gap between acknowledged puts: {gap:.3} s, {verdict}")
    }
}

const HEADINGS: [&str; 8] = [
    "nodes",
    "protocol changes",
    "acknowledged puts",
    "lost",
    "failed",
    "longest gap",
    "longest put",
    "raft_term fell",
];

/// From the end of one change to the start of the next, so that each protocol commits writes of its own.
const INTERVAL: Duration = Duration::from_millis(200);

const KEYS_PER_READ: usize = 5_000;
