//! Three nodes, of which one at a time gets 2 s added to each sync, and the clients of the other two.
//!
//! Each node is the slow one once, so that every group's leader is hit. The table has the worst of the three.

mod clients;
mod nodes;
mod timeline;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::table::{Table, milliseconds};
use crate::targets::Target;
use crate::work_dir::WorkDir;
use clients::Api;
use nodes::Nodes;
use timeline::Timeline;

#[derive(clap::Parser)]
pub struct SlowNodeOptions {
    /// How long the clients run before each fault, and again from 15 s after it.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(5..=600))]
    seconds: u64,
    /// How many of the nodes are the slow one in turn.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=3))]
    rounds: u8,
}

/// The worst round of one API.
#[derive(Clone, Copy, Default)]
struct Worst {
    /// The usual and the late p99 of the round in which their ratio was highest.
    p99: [Duration; 2],
    longest_wait: Duration,
    back_after: Duration,
    late_wait: Duration,
}

/// Measures, prints a table, and returns the figures.
pub fn run(options: &SlowNodeOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let nodes = Nodes::start(synod, work)?;
    let apis = clients::prepare(&nodes)?;
    let (length, mut worst) =
        (Duration::from_secs(options.seconds), vec![Worst::default(); apis.len()]);
    for slow in 0..usize::from(options.rounds) {
        nodes.wait_until_balanced()?;
        for (worst, timeline) in worst.iter_mut().zip(measure(&nodes, &apis, slow, length)?) {
            worst.add(&timeline, length);
        }
    }
    let (mut table, mut figures) = (Table::new(1, &HEADINGS), json!({}));
    for (api, worst) in apis.iter().zip(worst) {
        let seconds = |time: Duration| format!("{:.1} s", time.as_secs_f64());
        let mut row =
            vec![api.name.to_owned(), seconds(worst.longest_wait), seconds(worst.back_after)];
        row.extend([worst.p99[0], worst.p99[1], worst.late_wait].map(milliseconds));
        row.push(Target::AtMost(MAX_RATIO.into()).verdict(worst.ratio()));
        table.row(row);
        figures[api.name] = json!({
            "longest_wait_s": worst.longest_wait.as_secs_f64(),
            "back_after_s": worst.back_after.as_secs_f64(),
            "usual_p99_ms": worst.p99[0].as_secs_f64() * 1e3,
            "late_p99_ms": worst.p99[1].as_secs_f64() * 1e3,
            "late_longest_wait_ms": worst.late_wait.as_secs_f64() * 1e3,
        });
    }
    print!(
        "\n{SYNC_DELAY:?} added to each sync of one node of three; clients of the other two\n\n{table}"
    );
    Ok(figures)
}

/// Returns the requests of each API. The fault begins after `length`.
fn measure(nodes: &Nodes, apis: &[Api], slow: usize, length: Duration) -> Result<Vec<Timeline>> {
    let mut clients = Vec::new();
    for api in apis {
        for node in [1, 2].map(|step| (slow + step) % 3) {
            clients.push(api.connect(nodes, node).context(api.name)?);
        }
    }
    let (started_at, total) = (Instant::now(), length + TARGET_TIME + length);
    std::thread::scope(|scope| {
        let run = |client| scope.spawn(move || Timeline::record(client, started_at, total));
        let threads = Vec::from_iter(clients.into_iter().map(run));
        std::thread::sleep(length);
        nodes.delay_syncs(slow, SYNC_DELAY)?;
        let timelines = Vec::from_iter(
            threads.into_iter().map(|thread| thread.join().expect("a client does not panic")),
        );
        nodes.delay_syncs(slow, Duration::ZERO)?;
        Ok(timelines.chunks(2).map(Timeline::merge).collect())
    })
}

impl Worst {
    fn add(&mut self, timeline: &Timeline, fault_at: Duration) {
        let late = fault_at + TARGET_TIME..Duration::MAX;
        let p99 = [timeline.p99(MARGIN..fault_at - MARGIN), timeline.p99(late.clone())];
        if self.p99[0].is_zero() || (Worst { p99, ..*self }).ratio() > self.ratio() {
            self.p99 = p99;
        }
        self.longest_wait =
            self.longest_wait.max(timeline.longest(fault_at - MARGIN..Duration::MAX));
        self.late_wait = self.late_wait.max(timeline.longest(late));
        self.back_after = self.back_after.max(timeline.back_after(fault_at, p99[0] * MAX_RATIO));
    }

    fn ratio(&self) -> f64 {
        self.p99[1].as_secs_f64() / self.p99[0].as_secs_f64()
    }
}

const HEADINGS: [&str; 7] =
    ["request", "longest wait", "back after", "usual p99", "p99 after 15 s", "longest then", ""];
const SYNC_DELAY: Duration = Duration::from_secs(2);
const TARGET_TIME: Duration = Duration::from_secs(15);
const MAX_RATIO: u32 = 2;

/// The usual p99 leaves out the first requests, and those that are in flight when the fault begins.
const MARGIN: Duration = Duration::from_secs(1);
