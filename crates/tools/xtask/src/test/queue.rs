//! One queue for the tests of all binaries.
//!
//! Each test has a process of its own, so its CPU time includes the servers and clients that it started.

use std::io::{Read, Seek};
use std::process::Stdio;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use wait4::Wait4;

use super::configuration::Configuration;
use super::listing::Test;
use super::tiers::{Assignment, Tier};
use crate::step::program;

pub(super) struct Outcome {
    pub id: String,
    pub has_passed: bool,
    pub configuration: Configuration,
    pub elapsed: Duration,
    pub cpu_time: Duration,
    /// Its stdout and stderr.
    pub output: String,
}

type Environment<'a> = &'a [(&'a str, String)];

/// Runs all tests, also after a failure.
pub(super) fn run(
    assignments: &[Assignment],
    environment: Environment,
    configure: &(dyn Fn(&str) -> Configuration + Sync),
    on_outcome: &(dyn Fn(&Outcome) + Sync),
) -> Result<Vec<Outcome>> {
    let (exclusive, mut shared): (Vec<_>, Vec<_>) =
        assignments.iter().partition(|one| one.is_exclusive);
    // Long tests start first, and unit tests keep the cores busy while the last of them end.
    shared.sort_by_key(|one| (one.tier != Tier::Area, !one.test.suite.contains('/')));
    let is_area = shared.iter().any(|one| one.tier == Tier::Area);
    let per_core = if is_area { AREA_TESTS_PER_CORE } else { GATE_TESTS_PER_CORE };

    let mut outcomes = Vec::new();
    for (tests, workers) in [(shared, concurrency(per_core)?), (exclusive, 1)] {
        let queue = Mutex::new(tests.into_iter());
        let next = || queue.lock().expect("taking a test cannot panic").next();
        let run = |one: &Assignment| {
            run_one(&one.test, environment, configure(&one.test.id()), MAX_TEST_MINUTES)
                .inspect(on_outcome)
        };
        thread::scope(|scope| {
            let start = |_| scope.spawn(|| Vec::from_iter(std::iter::from_fn(next).map(run)));
            for worker in Vec::from_iter((0..workers).map(start)) {
                outcomes.extend(worker.join().expect("a worker does not panic"));
            }
        });
    }
    outcomes.into_iter().collect()
}

pub(super) fn concurrency(per_core: usize) -> Result<usize> {
    Ok((per_core * thread::available_parallelism()?.get()).min(MAX_CONCURRENCY))
}

pub(super) fn run_one(
    test: &Test,
    environment: Environment,
    configuration: Configuration,
    max_minutes: u64,
) -> Result<Outcome> {
    // A pipe would stay open as long as any process that the test left behind.
    let mut log = tempfile::tempfile().context("cannot create a file for a test's output")?;
    // It kills the test's whole process group, so also its servers.
    let mut command = program("timeout");
    command.args(["--verbose", "--signal=KILL", &format!("{max_minutes}m")]);
    command.arg(&test.executable).args(["--exact", &test.name]);
    command.current_dir(&test.package_dir).env("CARGO_MANIFEST_DIR", &test.package_dir);
    command.envs(environment.iter().cloned());
    for (variable, value) in &configuration.0 {
        match value {
            Some(value) => command.env(variable, value),
            None => command.env_remove(variable),
        };
    }
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log.try_clone()?);
    let started = Instant::now();
    let ended = command.spawn().and_then(|child| child.wait4());
    let ended = ended.with_context(|| format!("cannot run {command:?}"))?;

    let mut bytes = Vec::new();
    log.rewind()?;
    log.read_to_end(&mut bytes)?;
    let output = format!("{}{}\n", String::from_utf8_lossy(&bytes), ended.status);
    Ok(Outcome {
        id: test.id(),
        // The harness also succeeds if the test is ignored, or calls `exit(0)`.
        has_passed: ended.status.success() && output.contains("test result: ok. 1 passed"),
        configuration,
        elapsed: started.elapsed(),
        cpu_time: ended.rusage.utime + ended.rusage.stime,
        output,
    })
}

/// Most of the gate's tests wait for elections, leases or syncs.
const GATE_TESTS_PER_CORE: usize = 3;
/// Many of an area's tests keep several processes busy.
const AREA_TESTS_PER_CORE: usize = 2;
/// Memory and the disk do not grow with the number of cores.
const MAX_CONCURRENCY: usize = 16;
/// Only ends a hang that the test's own timeouts miss.
pub(super) const MAX_TEST_MINUTES: u64 = 20;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::root;

    #[test]
    fn a_test_passes_only_if_it_ran_and_succeeded() {
        if let Ok(verdict) = std::env::var("VERDICT_OF_CHILD") {
            return assert_eq!(verdict, "pass");
        }
        let passes = |name: &str, verdict: &str| {
            let (name, executable) = (name.into(), std::env::current_exe().unwrap());
            let test = Test { name, executable, package_dir: root(), ..Test::default() };
            let both = [false, true].map(|is_exclusive| Assignment {
                test: test.clone(),
                tier: Tier::Area,
                area: "a".into(),
                is_exclusive,
            });
            let configure =
                |_: &str| Configuration(vec![("VERDICT_OF_CHILD", Some(verdict.into()))]);
            let outcomes = run(&both, &[], &configure, &|_| ()).unwrap();
            Vec::from_iter(outcomes.iter().map(|outcome| outcome.has_passed))
        };
        let name = thread::current().name().unwrap().to_owned();
        assert_eq!(passes(&name, "pass"), [true; 2]);
        assert_eq!(passes(&name, "fail"), [false; 2]);
        assert_eq!(passes("no_such_test", "pass"), [false; 2]);
    }
}
