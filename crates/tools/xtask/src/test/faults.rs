//! `cargo xtask faults`: repeats the trials in `crates/synod/tests/full/faults` with new seeds.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::configuration::Chooser;
use super::listing::{self, Test};
use super::queue::{self, MAX_TEST_MINUTES, Outcome};
use super::report;
use crate::step::target;

/// Which trials to run, and for how long.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  \
    cargo xtask faults --minutes 60                     an hour of new seeds\n  \
    cargo xtask faults damage power_loss                only these faults\n  \
    cargo xtask faults damage::one --seed 7 --once      one trial again\n  \
    cargo xtask faults --soak --minutes 120             one cluster for two hours\n\n\
    SYNOD_BIN selects another binary, and SYNOD_FAULTS_KEEP=1 keeps the data directories.")]
pub struct Arguments {
    /// Only the trials whose name contains one of these.
    filters: Vec<String>,
    /// No trial starts after this time.
    #[arg(long, default_value_t = 10)]
    minutes: u64,
    /// The first seed of each kind of trial [default: a new one].
    #[arg(long, env = "SYNOD_SEED")]
    seed: Option<u32>,
    /// Run each kind of trial once, however long that takes.
    #[arg(long)]
    once: bool,
    /// Instead, run all workloads with kills for the whole time, and check that nothing grows.
    #[arg(long, conflicts_with_all = ["filters", "once"])]
    soak: bool,
}

/// The results of one kind of trial.
#[derive(Default)]
struct Counts {
    started: u32,
    failed: usize,
    faults: usize,
    writes: usize,
}

/// Fails if any trial fails or is skipped.
pub fn faults(arguments: &Arguments) -> Result<()> {
    let mut trials = listing::build_and_list_binary("full")?;
    trials.retain(|test| arguments.selects(&test.name));
    ensure!(!trials.is_empty(), "no trial has such a name");
    let first_seed = arguments.seed.unwrap_or_else(|| RandomState::new().hash_one(0) as u32);
    let chooser = Chooser::load()?;
    let logs = target().join("faults");
    fs::create_dir_all(&logs).with_context(|| format!("cannot create {}", logs.display()))?;
    println!("xtask: seeds from {first_seed}; the output of each trial is in {}", logs.display());

    let deadline = Instant::now() + Duration::from_mins(arguments.minutes);
    let counts = Mutex::new(Vec::from_iter(trials.iter().map(|_| Counts::default())));
    let lock = || counts.lock().expect("counting cannot panic");
    let next = || {
        let mut counts = lock();
        let (index, own) = (counts.iter_mut().enumerate())
            .min_by_key(|(index, own)| own.started * 1000 / weight(&trials[*index].name))?;
        let is_once = arguments.once || arguments.soak;
        let is_due = if is_once { own.started == 0 } else { Instant::now() < deadline };
        let seed = first_seed.wrapping_add(own.started);
        own.started += u32::from(is_due);
        is_due.then_some((index, seed))
    };
    let work = || {
        while let Some((index, seed)) = next() {
            let outcome = arguments.run(&trials[index], seed, &chooser, &logs)?;
            lock()[index].add(&outcome);
        }
        anyhow::Ok(())
    };
    let workers = queue::concurrency(TRIALS_PER_CORE)?;
    thread::scope(|scope| {
        let workers = Vec::from_iter((0..workers).map(|_| scope.spawn(work)));
        workers.into_iter().try_for_each(|worker| worker.join().expect("a worker does not panic"))
    })?;

    println!("\n{:36} trials  failed  faults  acknowledged writes", "");
    for (trial, Counts { started, failed, faults, writes }) in trials.iter().zip(lock().iter()) {
        println!("{:36} {started:6} {failed:7} {faults:7} {writes:20}", trial.name);
    }
    ensure!(lock().iter().all(|own| own.failed == 0), "the search has found faults; see above");
    ensure!(lock().iter().all(|own| own.started > 0), "the time was too short for some trials");
    Ok(())
}

impl Arguments {
    fn selects(&self, name: &str) -> bool {
        name.starts_with("faults::")
            && !name.starts_with("faults::coverage::")
            && (name == "faults::age::soak") == self.soak
            && (self.filters.is_empty() || self.filters.iter().any(|own| name.contains(own)))
    }

    fn run(&self, trial: &Test, seed: u32, chooser: &Chooser, logs: &Path) -> Result<Outcome> {
        let (name, minutes) = (&trial.name, if self.soak { self.minutes } else { 0 });
        let switches = ["SYNOD_TEST_FULL", "SYNOD_TEST_REQUIRE_MOUNT", "RUST_TEST_NOCAPTURE"];
        let mut environment = Vec::from(switches.map(|name| (name, "1".to_owned())));
        environment.push(("SYNOD_SEED", seed.to_string()));
        environment.push(("SYNOD_SOAK_MINUTES", minutes.to_string()));
        let configuration = chooser.choose(Some(seed), &trial.id());
        let outcome =
            queue::run_one(trial, &environment, configuration, MAX_TEST_MINUTES + minutes)?;
        let log = logs.join(format!("{}-{seed}.log", name.replace("::", "-")));
        fs::write(&log, &outcome.output).with_context(|| format!("cannot write {log:?}"))?;
        if outcome.has_passed {
            println!(
                "ok {:4} s  {name} {seed}  {}",
                outcome.elapsed.as_secs(),
                outcome.configuration
            );
        } else {
            let selection = match self.soak {
                true => format!("--soak --minutes {minutes}"),
                false => format!("{name} --once"),
            };
            report::print_failure(
                &outcome,
                &format!("{}cargo xtask faults {selection} --seed {seed}", chooser.replay_prefix()),
            );
        }
        Ok(outcome)
    }
}

impl Counts {
    fn add(&mut self, outcome: &Outcome) {
        let lines = |prefix| outcome.output.lines().filter_map(move |own| own.strip_prefix(prefix));
        self.failed += usize::from(!outcome.has_passed);
        self.faults += lines("fault: ").count();
        self.writes += lines("acknowledged: ").flat_map(str::parse::<usize>).sum::<usize>();
    }
}

/// Trials with many combinations run more often.
fn weight(name: &str) -> u32 {
    match name.trim_start_matches("faults::") {
        "damage::one_node" | "damage::three_nodes" => 5,
        "exhaustion::bytes" | "exhaustion::quota" | "identity::directories" => 2,
        _ => 1,
    }
}

/// A trial waits for elections and timeouts for about half of its time.
const TRIALS_PER_CORE: usize = 2;
