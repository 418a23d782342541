//! `cargo xtask sim`: runs seeds, prints what broke and how to see it again, and one summary line.
//!
//! A seed runs on one thread and shares nothing with others, so each processor runs one at a time; what is
//! printed comes in the order of the seeds.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc;
use std::thread;

use crate::history::Violation;
use crate::run::{Consensus, Kind, Report, run};

/// What to run.
#[derive(Clone, Debug)]
pub struct SimArgs {
    /// Who uses the clusters.
    pub kind: Kind,
    pub consensus: Consensus,
    /// How many seeds.
    pub seeds: u64,
    /// The first of them; the others follow.
    pub first: u64,
    /// A line per seed.
    pub verbose: bool,
    /// Stop after the first seed that broke a promise.
    pub until_failure: bool,
}

/// Nanoseconds in an hour.
const HOUR: f64 = 3.6e12;

/// Violations printed per seed and guarantee.
const MAX_PRINTED_VIOLATIONS: usize = 5;

/// With this many seeds, every fault and every counted event must have occurred.
const FULL_COVERAGE_SEEDS: u64 = 100;

/// A run that has not yet seen some rare event continues up to this many seeds.
const MAX_COVERAGE_SEEDS: u64 = 500;

/// Runs the seeds; the exit code is 1 if any promise was broken.
#[must_use]
pub fn run_seeds(args: &SimArgs) -> i32 {
    let mut counters: BTreeMap<&'static str, u64> = BTreeMap::new();
    let mut simulated = 0.0;
    let mut violations = 0;
    let mut seeds = 0;
    let own = args.clone();
    let mut repeated = Some(thread::spawn(move || run_or_panic(&own, own.first)));
    let mut batch = args.clone();
    loop {
        in_order(&batch, |report| {
            if let Some(repeated) = repeated.take() {
                let repeated = repeated.join().expect("a panic in a seed is caught");
                violations += usize::from(!is_deterministic(&repeated, &report));
            }
            simulated += report.simulated as f64 / HOUR;
            for (name, count) in &report.counters {
                *counters.entry(name).or_default() += count;
            }
            violations += report.violations.len();
            show(args, &report);
            seeds += 1;
            !(args.until_failure && violations > 0)
        });
        let may_continue =
            !args.until_failure && (FULL_COVERAGE_SEEDS..MAX_COVERAGE_SEEDS).contains(&seeds);
        let missing = counters.iter().find(|(_, count)| **count == 0);
        let Some((name, _)) = missing.filter(|_| may_continue) else { break };
        println!("sim: no {name} in {seeds} seeds; running {FULL_COVERAGE_SEEDS} more");
        (batch.first, batch.seeds) = (args.first + seeds, FULL_COVERAGE_SEEDS);
    }
    if seeds >= FULL_COVERAGE_SEEDS {
        for (name, _) in counters.iter().filter(|(_, count)| **count == 0) {
            println!("sim: in {seeds} seeds there was not one {name}: nothing was learnt about it");
            violations += 1;
        }
    }
    let counters: Vec<String> = counters.iter().map(|(name, n)| format!("{name}={n}")).collect();
    println!(
        "sim: seeds={seeds} simulated_hours={simulated:.2} {} violations={violations}",
        counters.join(" ")
    );
    i32::from(violations > 0)
}

/// Runs one seed per core at a time, and passes the reports to `on_report` in seed order until it asks to
/// stop.
fn in_order(args: &SimArgs, mut on_report: impl FnMut(Report) -> bool) {
    let SimArgs { first, seeds, .. } = *args;
    let next = AtomicU64::new(first);
    let threads = thread::available_parallelism().map_or(1, |threads| threads.get() as u64);
    thread::scope(|scope| {
        let (ended, reports) = mpsc::channel();
        for _ in 0..threads.min(seeds) {
            let (next, ended) = (&next, ended.clone());
            scope.spawn(move || {
                let seeds =
                    || Some(next.fetch_add(1, Relaxed)).filter(|seed| *seed < first + seeds);
                while let Some(seed) = seeds() {
                    if ended.send(run_or_panic(args, seed)).is_err() {
                        break;
                    }
                }
            });
        }
        drop(ended);
        let mut early = BTreeMap::new();
        let mut due = first;
        for report in reports {
            early.insert(report.seed, report);
            while let Some(report) = early.remove(&due) {
                if !on_report(report) {
                    return;
                }
                due += 1;
            }
        }
    });
}

/// Runs a seed. A panic becomes a violation, so later seeds still run.
fn run_or_panic(args: &SimArgs, seed: u64) -> Report {
    std::panic::catch_unwind(|| run(args.kind, args.consensus, seed)).unwrap_or_else(|cause| {
        let words = cause.downcast_ref::<String>().map(String::as_str);
        let words = words.or_else(|| cause.downcast_ref::<&str>().copied());
        let what = words.unwrap_or("with a cause that is no text").to_owned();
        let violations = vec![Violation { promise: "panic", what }];
        Report { seed, trace: 0, simulated: 0, counters: BTreeMap::new(), violations }
    })
}

/// Compares two runs of one seed. Replaying a failure depends on their being equal.
fn is_deterministic(first: &Report, second: &Report) -> bool {
    let seed = first.seed;
    let same = first.trace == second.trace && first.counters == second.counters;
    if same {
        println!("sim: seed {seed} twice: same trace {:08x}", first.trace);
    } else {
        println!("sim: seed {seed} twice: traces {:08x} and {:08x}", first.trace, second.trace);
    }
    same
}

fn show(args: &SimArgs, report: &Report) {
    if args.verbose {
        println!(
            "sim: seed {} trace {:08x} operations {} revisions {} violations {}",
            report.seed,
            report.trace,
            report.counters.get("operations").unwrap_or(&0),
            report.counters.get("revisions").unwrap_or(&0),
            report.violations.len()
        );
    }
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for violation in &report.violations {
        let count = counts.entry(violation.promise).or_default();
        *count += 1;
        if *count > MAX_PRINTED_VIOLATIONS {
            continue;
        }
        println!("sim: seed {}: {}: {}", report.seed, violation.promise, violation.what);
    }
    if !report.violations.is_empty() {
        let users = match args.kind {
            Kind::Keys => "",
            Kind::Jobs => " --jobs",
            Kind::Programs => " --programs",
            Kind::Tables => " --tables",
            Kind::Redis => " --redis",
            Kind::Topics => " --topics",
            Kind::Files => " --files",
            Kind::Tasks => " --tasks",
            Kind::Shop => " --shop",
            Kind::Workflows => " --workflows",
            Kind::Sql => " --sql",
            Kind::Sites => " --sites",
            Kind::RedisSites => " --redis-sites",
            Kind::RedisMove => " --redis-move",
            Kind::RedisAsync => " --redis-async",
        };
        let consensus = match args.consensus {
            Consensus::Raft => "",
            Consensus::Paxos => " --consensus paxos",
            Consensus::Changing => " --consensus changing",
        };
        let seed = report.seed;
        println!(
            "sim: replay with: cargo xtask sim{users}{consensus} --seeds 1 --first {seed} --verbose"
        );
    }
}
