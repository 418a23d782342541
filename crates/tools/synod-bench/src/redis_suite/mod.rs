//! `cargo xtask redis-suite`: Valkey's own tests judge Synod.
//!
//! The suite is `tests` of the source of Valkey 9.1.2 that the developer names; nothing of it is kept here.
//! Each unit gets a fresh server, as an external one. It is measured by the cases that run with these
//! flags, so a case that is never reached has failed.

mod eviction;
mod known;
mod outcome;

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use crate::redis::servers::Servers;
use crate::work_dir::{WorkDir, target};
use known::Known;
use outcome::Outcome;

/// The units, and how many of their cases run against an external Valkey; `--port` counts them again.
const UNITS: [(&str, usize); 31] = [
    ("type/hash", 84),
    ("type/incr", 31),
    ("type/list", 254),
    ("type/list-2", 2),
    ("type/list-3", 11),
    ("type/set", 114),
    ("type/stream", 73),
    ("type/stream-cgroups", 59),
    // One more is there only for a server that allocates with jemalloc.
    ("type/string", 104),
    ("type/zset", 318),
    ("keyspace", 59),
    ("scan", 21),
    ("expire", 67),
    ("hashexpire", 211),
    ("sort", 54),
    ("multi", 41),
    ("scripting", 404),
    ("functions", 89),
    ("acl", 1),
    ("pubsub", 35),
    // Valkey runs none of these against an external server.
    ("pubsubshard", 0),
    ("bitops", 50),
    ("bitfield", 18),
    ("geo", 73),
    ("hyperloglog", 19),
    ("dump", 11),
    ("protocol", 29),
    ("quit", 3),
    ("other", 20),
    ("tracking", 59),
    (eviction::UNIT, 18),
];

/// Randomized cases that together take half of the suite's time.
const SLOW_CASES: [(&str, &str); 8] = [
    ("type/list-2", "LTRIM stress testing - linkedlist"),
    ("type/list-2", "LTRIM stress testing - ziplist"),
    ("type/list-3", "ziplist implementation: encoding stress testing"),
    ("type/set", "SDIFF fuzzing"),
    ("type/set", "intsets implementation stress testing"),
    ("type/zset", "ZDIFF fuzzing - listpack"),
    ("hyperloglog", "PFCOUNT multiple-keys merge returns cardinality of union #1"),
    ("hyperloglog", "PFCOUNT multiple-keys merge returns cardinality of union #2"),
];

/// Cases that look into Valkey's replication, files and memory.
const TAGS: &str = "-needs:repl -needs:debug -needs:pfdebug -needs:save -needs:config-maxmemory";

/// Of all units together, except those about caching, which are judged only by the list of known failures.
const TARGET_PERCENT: usize = 98;
const CACHING_UNITS: [&str; 2] = ["tracking", eviction::UNIT];

/// A unit mostly waits for timeouts and syncs, so more of them run at a time than there are cores.
const PARALLEL_UNITS: u16 = 3;

/// The Tcl runner listens for its own test client on one of the 32 ports below its `--baseport`.
const RUNNER_BASE_PORT: u16 = 21111;
const RUNNER_PORTS: u16 = 32;

/// Which source, which units, against whom.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  \
    .ci/install redis                                     once: Debian's source of Valkey\n  \
    cargo xtask redis-suite --source target/valkey-9.1.2  all core units\n  \
    cargo xtask redis-suite --source target/valkey-9.1.2 --unit type/zset --nodes 3")]
pub struct Arguments {
    /// The source of Valkey 9.1.2.
    #[arg(long, value_name = "DIR")]
    source: PathBuf,
    /// Only this unit; then the share that passes is not judged.
    #[arg(long, value_parser = UNITS.map(|(unit, _)| unit))]
    unit: Vec<String>,
    /// Leave out the eight slowest randomized cases.
    #[arg(long)]
    quick: bool,
    /// Size of the cluster. Of several nodes the suite talks to one that does not lead.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// The binary to test, instead of the `synod` that was built with this program.
    #[arg(long, value_name = "PATH")]
    synod_bin: Option<PathBuf>,
    /// A server that runs already on 127.0.0.1. All its keys are deleted.
    #[arg(long, conflicts_with_all = ["nodes", "synod_bin"])]
    port: Option<u16>,
    /// A unit is given up when one case takes this long.
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    timeout: u32,
}

/// Runs the units, and compares what failed with the list.
pub fn redis_suite(arguments: &Arguments) -> Result<()> {
    let source = &arguments.source;
    ensure!(
        source.join(RUNNER).is_file(),
        "{} has no {RUNNER}; is it Valkey's source?",
        source.display()
    );
    let list =
        fs::read_to_string(crate::work_dir::root().join(known::FILE)).context(known::FILE)?;
    let known = known::parse(&list)?;
    let tested = match (arguments.port, &arguments.synod_bin) {
        (Some(port), _) => Tested::Running(port),
        (None, Some(path)) => Tested::Synod(path.clone()),
        (None, None) => Tested::Synod(std::env::current_exe()?.with_file_name("synod")),
    };
    let suite = Suite { arguments, known, tested, logs: target().join("redis-suite") };
    let is_whole = arguments.unit.is_empty();
    let is_wanted = |unit: &str| is_whole || arguments.unit.iter().any(|wanted| wanted == unit);
    let units: Vec<_> = UNITS.into_iter().filter(|(unit, _)| is_wanted(unit)).collect();
    let (mut all, mut all_due, mut unexpected_results) = (Outcome::default(), 0, 0);
    let (mut core_passed, mut core_due) = (0, 0);
    for UnitResult { unit, due, outcome, seconds } in suite.run(&units)? {
        let known = suite.known_in(unit);
        println!("{unit:20} {:3} of {due:3} pass {seconds:4} s", outcome.passed);
        suite.left_out_of(unit).for_each(|name| println!("  left out by --quick: {name}"));
        for Known { name, reason, .. } in &known {
            if outcome.failed.iter().any(|failed| failed == name) {
                println!("  known: {name}: {reason}");
            } else {
                println!("  listed, but did not fail: {name}");
            }
        }
        for surprise in outcome.unexpected_results(due, &known) {
            println!("  FAILED: {surprise}");
            unexpected_results += 1;
        }
        if !CACHING_UNITS.contains(&unit) {
            (core_passed, core_due) = (core_passed + outcome.passed, core_due + due);
        }
        all_due += due;
        all.passed += outcome.passed;
        all.cases_left_out += outcome.cases_left_out;
        all.groups_left_out += outcome.groups_left_out;
    }
    let Outcome { passed, cases_left_out, groups_left_out, .. } = all;
    let percent = 100.0 * passed as f64 / all_due as f64;
    println!("redis-suite: {passed} of the {all_due} cases pass: {percent:.2} %");
    println!(
        "redis-suite: tags leave out {cases_left_out} cases and {groups_left_out} whole groups"
    );
    ensure!(
        unexpected_results == 0,
        "{unexpected_results} failures are not in {}; see {}",
        known::FILE,
        suite.logs.display()
    );
    if is_whole {
        let is_met = 100 * core_passed >= TARGET_PERCENT * core_due;
        let verdict = if is_met { "met" } else { "NOT MET" };
        println!("redis-suite: target {TARGET_PERCENT} % without the caching units: {verdict}");
        ensure!(is_met, "less than {TARGET_PERCENT} % pass");
    }
    Ok(())
}

enum Tested {
    Running(u16),
    Synod(PathBuf),
}

struct UnitResult {
    unit: &'static str,
    /// The number of its cases.
    due: usize,
    outcome: Outcome,
    seconds: u64,
}

struct Suite<'a> {
    arguments: &'a Arguments,
    known: Vec<Known<'a>>,
    tested: Tested,
    logs: PathBuf,
}

impl Suite<'_> {
    /// Runs the units in parallel if each gets its own server. The results are sorted by name.
    fn run(&self, units: &[(&'static str, usize)]) -> Result<Vec<UnitResult>> {
        let next = AtomicUsize::new(0);
        let run_worker = |worker: u16| -> Result<Vec<UnitResult>> {
            let work = WorkDir::new(Some(&self.logs.join(format!("worker-{worker}"))))?;
            let mut results = Vec::new();
            while let Some(&(unit, due)) = units.get(next.fetch_add(1, Ordering::Relaxed)) {
                let due = due - self.left_out_of(unit).count();
                let began = Instant::now();
                let mut outcome = self.run_unit(unit, worker, &work)?;
                outcome.failed.retain(|name| self.left_out_of(unit).all(|slow| slow != name));
                results.push(UnitResult { unit, due, outcome, seconds: began.elapsed().as_secs() });
            }
            Ok(results)
        };
        let is_single_node = matches!(self.tested, Tested::Synod(_)) && self.arguments.nodes == 1;
        let workers = if is_single_node { PARALLEL_UNITS } else { 1 };
        thread::scope(|scope| {
            let threads: Vec<_> =
                (0..workers).map(|worker| scope.spawn(move || run_worker(worker))).collect();
            let mut results = Vec::new();
            for thread in threads {
                results.extend(thread.join().expect("a worker does not panic")?);
            }
            results.sort_by_key(|result| result.unit);
            Ok(results)
        })
    }

    fn left_out_of(&self, unit: &str) -> impl Iterator<Item = &'static str> {
        let cases =
            SLOW_CASES.into_iter().filter(move |case| self.arguments.quick && case.0 == unit);
        cases.map(|(_, name)| name)
    }

    fn known_in(&self, unit: &str) -> Vec<&Known<'_>> {
        self.known.iter().filter(|known| known.unit == unit).collect()
    }

    fn run_unit(&self, unit: &str, worker: u16, work: &WorkDir) -> Result<Outcome> {
        /// Held from choosing free ports until they are bound, so that no two servers get the same.
        static STARTING: Mutex<()> = Mutex::new(());
        match &self.tested {
            Tested::Running(port) => self.run_tcl(unit, *port, worker),
            Tested::Synod(synod) => {
                let starting = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
                let mut servers = Servers::synod(synod, self.arguments.nodes.into(), work)?;
                drop(starting);
                let mut outcome = self.run_tcl(unit, servers.port_beside_leader()?, worker)?;
                outcome.suite_errors.extend(servers.check().err().map(|error| error.to_string()));
                Ok(outcome)
            }
        }
    }

    fn run_tcl(&self, unit: &str, port: u16, worker: u16) -> Result<Outcome> {
        let Arguments { source, timeout, .. } = self.arguments;
        let copy = self.logs.join("adapted");
        let source = match unit {
            eviction::UNIT => eviction::adapt(source, &copy).map(|()| &copy)?,
            _ => source,
        };
        let mut tcl = Command::new("tclsh");
        tcl.current_dir(source).env("TERM", "dumb").arg(RUNNER);
        // The suite checks that the program exists, even for an external server.
        let valkey = crate::peers::valkey().context("the suite needs valkey-server")?;
        tcl.env("VALKEY_BIN_DIR", valkey.with_file_name(""));
        tcl.args(["--host", "127.0.0.1", "--port", &port.to_string(), "--tags", TAGS]);
        tcl.args(["--baseport", &(RUNNER_BASE_PORT + worker * RUNNER_PORTS).to_string()]);
        tcl.args(["--durable", "--ignore-encoding", "--ignore-digest"]);
        tcl.args(["--single", &format!("unit/{unit}"), "--timeout", &timeout.to_string()]);
        for known in self.known_in(unit).iter().filter(|known| known.is_skipped) {
            tcl.args(["--skiptest", known.name]);
        }
        tcl.args(self.left_out_of(unit).flat_map(|name| ["--skiptest", name]));
        let log = self.logs.join(format!("{}.log", unit.replace('/', "-")));
        let file = File::create(&log).with_context(|| log.display().to_string())?;
        tcl.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        // Its exit code does not tell known failures from new ones.
        tcl.status().context("cannot start tclsh (Debian package tcl)")?;
        Ok(Outcome::read(&String::from_utf8_lossy(&fs::read(log)?)))
    }
}

const RUNNER: &str = "tests/test_helper.tcl";
