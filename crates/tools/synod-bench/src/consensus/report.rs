//! The results by cluster size and protocol: their table, the ratios of Paxos to Raft, and the targets.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::Result;
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use synod_base::ConsensusProtocol::{self, Paxos, Raft};

use super::nodes::Setup;
use super::writers::STALLED_AFTER;
use crate::kv::generator::{Outcome, new_histogram};
use crate::statistics::Spread;
use crate::table::{Table, milliseconds};
use crate::targets::{PAXOS_GETS, PAXOS_HUB_BEHIND_SECONDS, PAXOS_PUTS, Target};

/// A rate per second, or an outage in seconds that is infinite if the cluster stalled.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Figure {
    Puts,
    Gets,
    Kill,
    HubCurrent,
    HubBehind,
}

impl Figure {
    const RATES: [Figure; 2] = [Figure::Puts, Figure::Gets];
    const OUTAGES: [Figure; 3] = [Figure::Kill, Figure::HubCurrent, Figure::HubBehind];

    /// The column's heading, and its key in JSON.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Figure::Puts => ("puts/s", "puts_per_s"),
            Figure::Gets => ("gets/s", "gets_per_s"),
            Figure::Kill => ("leader killed", "leader_killed_s"),
            Figure::HubCurrent => ("hub current", "hub_current_s"),
            Figure::HubBehind => ("hub behind", "hub_behind_s"),
        }
    }

    fn text(self, value: f64) -> String {
        match self {
            Figure::Puts | Figure::Gets => format!("{value:.0}"),
            _ if value.is_infinite() => "stalled".to_owned(),
            _ => format!("{value:.2}"),
        }
    }
}

/// The runs of one protocol with one cluster size.
#[derive(Default)]
struct Row {
    /// In the order of their measurement.
    runs: BTreeMap<Figure, Vec<f64>>,
    /// Of the puts of all rounds, in nanoseconds.
    put_latency: Option<Histogram<u64>>,
    /// Failed requests of the loads.
    errors: u64,
}

impl Row {
    fn spread(&self, figure: Figure) -> Option<Spread> {
        Spread::of(self.runs.get(&figure)?.iter().copied())
    }

    fn latency(&self, quantile: f64) -> Option<Duration> {
        Some(Duration::from_nanos(self.put_latency.as_ref()?.value_at_quantile(quantile)))
    }

    fn cell(&self, figure: Figure) -> Option<String> {
        let Spread { median, min, max } = self.spread(figure)?;
        let [median, min, max] = [median, min, max].map(|value| figure.text(value));
        Some(if min == max { median } else { format!("{median} ({min}..{max})") })
    }

    fn json(&self) -> Value {
        let [p50, p99] = QUANTILES.map(|at| self.latency(at).map(|took| took.as_secs_f64() * 1e3));
        let mut all = json!({ "put_p50_ms": p50, "put_p99_ms": p99, "errors": self.errors });
        for (&figure, runs) in &self.runs {
            // JSON has no infinity, so a stall is null.
            let mut one = self.spread(figure).map_or(Value::Null, Spread::json);
            one["runs"] = json!(runs);
            all[figure.names().1] = one;
        }
        all
    }
}

/// Everything except the changes of the protocol.
#[derive(Default)]
pub struct Report {
    by_nodes: BTreeMap<usize, Pair>,
}

impl Report {
    pub fn is_empty(&self) -> bool {
        self.by_nodes.is_empty()
    }

    /// Records one run, and shows it as progress.
    pub fn add(&mut self, setup: Setup<'_>, figure: Figure, value: f64) {
        eprintln!("bench: {setup}: {}: {}", figure.names().0, figure.text(value));
        self.row(setup).runs.entry(figure).or_default().push(value);
    }

    /// Like [`Report::add`], with latencies and errors.
    pub fn add_load(&mut self, setup: Setup<'_>, figure: Figure, outcome: &Outcome) -> Result<()> {
        self.add(setup, figure, outcome.rate());
        if let Some(error) = &outcome.first_error {
            eprintln!("bench: {setup}: {} errors, the first: {error}", outcome.errors);
        }
        let row = self.row(setup);
        row.errors += outcome.errors;
        if figure == Figure::Puts {
            row.put_latency.get_or_insert(new_histogram()?).add(&outcome.latency)?;
        }
        Ok(())
    }

    fn row(&mut self, setup: Setup<'_>) -> &mut Row {
        self.by_nodes.entry(setup.nodes).or_default().0.entry(setup.protocol).or_default()
    }

    /// Each target whose figure was measured: its label, that figure, and the bound.
    fn targets(&self) -> Vec<(&'static str, f64, Target)> {
        let ratio = |figure| Some(self.by_nodes.get(&3)?.rate_ratio(figure)?.median);
        let behind =
            || Some(self.by_nodes.get(&5)?.0.get(&Paxos)?.spread(Figure::HubBehind)?.median);
        let all = [
            ("3 nodes, Paxos's puts/s over Raft's", ratio(Figure::Puts), PAXOS_PUTS),
            ("3 nodes, Paxos's gets/s over Raft's", ratio(Figure::Gets), PAXOS_GETS),
            ("5 nodes, hub behind, Paxos's outage in seconds", behind(), PAXOS_HUB_BEHIND_SECONDS),
        ];
        all.into_iter().filter_map(|(label, found, target)| Some((label, found?, target))).collect()
    }

    pub fn json(&self) -> Value {
        let sizes = self.by_nodes.iter().map(|(nodes, pair)| {
            let mut size = json!({ "nodes": nodes });
            for (protocol, row) in &pair.0 {
                size[protocol.name()] = row.json();
            }
            for figure in Figure::RATES {
                size["ratios"][figure.names().1] = json!(pair.rate_ratio(figure).map(Spread::json));
            }
            for figure in Figure::OUTAGES {
                size["ratios"][figure.names().1] = json!(pair.outage_ratio(figure));
            }
            size
        });
        let targets = self.targets().into_iter().map(|(label, found, target)| {
            json!({ "of": label, "figure": found, "target": target.json(found) })
        });
        json!({ "sizes": Value::from_iter(sizes), "targets": Value::from_iter(targets) })
    }
}

/// Both protocols with one cluster size.
#[derive(Default)]
struct Pair(BTreeMap<ConsensusProtocol, Row>);

impl Pair {
    /// Paxos over Raft, round by round.
    fn rate_ratio(&self, figure: Figure) -> Option<Spread> {
        let runs = |protocol| self.0.get(&protocol)?.runs.get(&figure);
        Spread::of(runs(Paxos)?.iter().zip(runs(Raft)?).map(|(paxos, raft)| paxos / raft))
    }

    /// Paxos's median over Raft's. Election timeouts are random, so pairs of runs have nothing in common.
    fn outage_ratio(&self, figure: Figure) -> Option<f64> {
        let median = |protocol| {
            Some(self.0.get(&protocol)?.spread(figure)?.median).filter(|median| median.is_finite())
        };
        Some(median(Paxos)? / median(Raft)?)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut headings = vec!["nodes", "protocol"];
        headings.extend(Figure::RATES.map(|figure| figure.names().0));
        headings.extend(["put p50", "put p99", "errors"]);
        headings.extend(Figure::OUTAGES.map(|figure| figure.names().0));
        let mut table = Table::new(2, &headings);
        let filled = |cells: Vec<Option<String>>| {
            cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect()
        };
        for (nodes, pair) in &self.by_nodes {
            for (protocol, row) in &pair.0 {
                let mut cells = vec![Some(nodes.to_string()), Some(protocol.to_string())];
                cells.extend(Figure::RATES.map(|figure| row.cell(figure)));
                cells.extend(QUANTILES.map(|at| row.latency(at).map(milliseconds)));
                cells.push(row.put_latency.is_some().then(|| row.errors.to_string()));
                cells.extend(Figure::OUTAGES.map(|figure| row.cell(figure)));
                table.row(filled(cells));
            }
            let mut cells = vec![Some(nodes.to_string()), Some("paxos/raft".to_owned())];
            cells.extend(Figure::RATES.map(|figure| Some(pair.rate_ratio(figure)?.to_string())));
            cells.extend([None, None, None]);
            let ratio = |figure| Some(format!("{:.2}", pair.outage_ratio(figure)?));
            cells.extend(Figure::OUTAGES.map(ratio));
            table.row(filled(cells));
        }
        write!(f, "{table}")?;
        writeln!(
            f,
            "median (min..max); the last three columns are outages in seconds; stalled: no write \
             within {STALLED_AFTER:?}"
        )?;
        for (label, found, target) in self.targets() {
            writeln!(f, "{label}: {found:.3}, {}", target.verdict(found))?;
        }
        Ok(())
    }
}

const QUANTILES: [f64; 2] = [0.5, 0.99];
