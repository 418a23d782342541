//! Planted bugs that the simulator must detect. A patch says which guarantees it may violate, and
//! within how many seeds:
//!
//! ```text
//! promise: lost-write, stale-read      one of these must be among what it breaks
//! seeds: 50                            within so many seeds
//! users: jobs                          or another workload in `CONTROL`; the default is keys
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use super::patch::Patch;
use super::{cargo, switch};
use crate::launch::{BUILD_OPTIMIZED_SIM, OPTIMIZED_SIM};
use crate::step::{self, target};

/// Seeds per workload in the control run. Jobs take longer, and exercise everything that keys do.
const CONTROL: [(&str, u64); 15] = [
    ("keys", 20),
    ("jobs", 5),
    ("programs", 5),
    ("tables", 5),
    ("redis", 5),
    ("topics", 5),
    ("files", 5),
    ("tasks", 5),
    ("shop", 2),
    ("workflows", 2),
    ("sql", 5),
    ("sites", 50),
    ("redis-sites", 2),
    ("redis-move", 2),
    ("redis-async", 2),
];

/// The parsed header of a patch.
#[derive(Debug, PartialEq)]
struct Expectation {
    guarantees: Vec<String>,
    seeds: u64,
    workload: &'static str,
}

/// Builds both simulators. With no bug switched on, the planted one must run exactly as the real one.
pub(super) fn control(copy: &Path) -> Result<()> {
    let built = cargo(copy, None).args(BUILD_OPTIMIZED_SIM).status();
    if !built.context("cannot run cargo")?.success() {
        bail!("the planted simulator does not compile");
    }
    // A build of the real workspace would replace it.
    fs::copy(target().join(OPTIMIZED_SIM), planted_simulator(copy))
        .context("cannot keep the planted simulator")?;
    step::build(&["synod-sim"])?;
    let real = target().join("debug/synod-sim");
    for (workload, seeds) in CONTROL {
        let expected = simulate(&real, None, workload, 1..=seeds)?;
        let traces: Vec<(u64, u32)> = expected.printed.lines().filter_map(trace).collect();
        if traces.len() as u64 != seeds {
            bail!("the real simulator failed on {workload}: {}", expected.printed);
        }
        compare(&simulate(&planted_simulator(copy), None, workload, 1..=seeds)?, &traces)
            .with_context(|| format!("{seeds} seeds of {workload}"))?;
    }
    Ok(())
}

pub(super) fn detect_bug(copy: &Path, patch: &Patch) -> Result<String> {
    let expectation = parse(patch)?;
    let Expectation { workload, seeds, .. } = expectation;
    let (binary, mut first) = (planted_simulator(copy), 1);
    loop {
        let simulated = simulate(&binary, Some(&patch.name), workload, first..=seeds)?;
        let last = simulated.printed.lines().rev().find_map(trace);
        match (detect(&simulated, &expectation), last) {
            // The simulator stopped at a seed that violates only other guarantees.
            (Err(_), Some((seed, _))) if simulated.code == Some(1) && seed < seeds => {
                first = seed + 1
            }
            (result, _) => return result,
        }
    }
}

fn planted_simulator(copy: &Path) -> PathBuf {
    copy.with_file_name("synod-sim")
}

/// The planted simulator's exit code and what it printed.
struct Simulated {
    code: Option<i32>,
    printed: String,
}

impl Simulated {
    /// The number of violations in the summary line.
    fn violations(&self) -> Result<&str> {
        let summary = self.printed.lines().rev().find_map(|line| line.rsplit_once("violations="));
        let code = self.code;
        let (_, count) = summary
            .with_context(|| format!("it did not come to its summary (exit code {code:?})"))?;
        Ok(count.trim())
    }
}

fn simulate(
    binary: &Path,
    bug: Option<&str>,
    workload: &str,
    seeds: RangeInclusive<u64>,
) -> Result<Simulated> {
    let mut simulator = Command::new(binary);
    switch::select_bug(&mut simulator, bug);
    let output = simulator
        .args(["--first", &seeds.start().to_string()])
        .args(["--seeds", &seeds.count().to_string(), "--verbose", "--until-failure"])
        .args((workload != "keys").then(|| format!("--{workload}")))
        .stderr(Stdio::inherit())
        .output()
        .with_context(|| format!("cannot run {}", binary.display()))?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    Ok(Simulated { code: output.status.code(), printed })
}

/// `ours`: seeds, and the trace of each as it should be.
fn compare(simulated: &Simulated, ours: &[(u64, u32)]) -> Result<()> {
    let count = simulated.violations()?;
    let Simulated { code, printed } = simulated;
    if *code != Some(0) || count != "0" {
        let words = printed.lines().filter(|line| !line.contains("violations 0")).take(5);
        let message = words.collect::<Vec<_>>().join("; ");
        bail!("the planted simulator is not clean (exit code {code:?}): {message}");
    }
    let theirs: Vec<(u64, u32)> = printed.lines().filter_map(trace).collect();
    let other = ours.iter().find(|seed| !theirs.contains(seed));
    if let Some((seed, ours)) = other {
        bail!(
            "seed {seed} does not run as in the product, where its trace is {ours:08x}: does a patch change \
             something outside of its switch?"
        );
    }
    Ok(())
}

/// The seed and its trace of a line such as `sim: seed 7 trace 8e5a0c17 operations ...`.
fn trace(line: &str) -> Option<(u64, u32)> {
    let (seed, rest) = line.strip_prefix("sim: seed ")?.split_once(" trace ")?;
    let (trace, _) = rest.split_once(' ')?;
    Some((seed.parse().ok()?, u32::from_str_radix(trace, 16).ok()?))
}

fn detect(simulated: &Simulated, expectation: &Expectation) -> Result<String> {
    let count = simulated.violations()?;
    let Simulated { code, printed } = simulated;
    if *code != Some(1) || count == "0" {
        bail!("{} seeds passed (exit code {code:?})", expectation.seeds);
    }
    let (seeds, broken) = violated_guarantees(printed);
    let named = |guarantee: &String| broken.contains(guarantee.as_str());
    let list = |words: BTreeSet<&str>| words.into_iter().collect::<Vec<_>>().join(", ");
    if !expectation.guarantees.iter().any(named) {
        bail!("it broke {}, but not what it says: {:?}", list(broken), expectation.guarantees);
    }
    let (seeds, most) = (list(seeds), expectation.seeds);
    Ok(format!("{count} violations in seed {seeds}, of {most} at most: {}", list(broken)))
}

/// The seeds and the guarantees of lines such as `sim: seed 7: stale-read: ...`.
fn violated_guarantees(printed: &str) -> (BTreeSet<&str>, BTreeSet<&str>) {
    let broken = |line| -> Option<(&str, &str)> {
        let (seed, rest) = str::strip_prefix(line, "sim: seed ")?.split_once(": ")?;
        let (guarantee, _) = rest.split_once(": ")?;
        let is_seed = seed.bytes().all(|byte| byte.is_ascii_digit());
        (is_seed && !guarantee.contains(' ')).then_some((seed, guarantee))
    };
    printed.lines().filter_map(broken).unzip()
}

fn parse(patch: &Patch) -> Result<Expectation> {
    let seeds = patch.value("seeds")?.parse().context("'seeds:' is not a number")?;
    let users = patch.value("users").unwrap_or("keys");
    let known = CONTROL.into_iter().find(|(workload, _)| *workload == users);
    let (workload, _) = known.with_context(|| format!("'users: {users}' is not a workload"))?;
    Ok(Expectation { guarantees: patch.list("promise")?, seeds, workload })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn simulated(code: i32, printed: &str) -> Simulated {
        Simulated { code: Some(code), printed: printed.to_owned() }
    }

    fn expected() -> Expectation {
        let guarantees = vec!["lost-write".into(), "stale-read".into()];
        Expectation { guarantees, seeds: 9, workload: "keys" }
    }

    #[test]
    fn the_header_names_guarantees_and_a_seed_count() {
        let patch = "The leader answers early.\npromise: lost-write, stale-read\nseeds: 9\n\
                     diff --git a/x b/x\n";
        let parse = |text: &str| parse(&Patch::new("late.patch".into(), text.to_owned()));
        let bad = |text| parse(text).is_err();
        assert_eq!(parse(patch).unwrap(), expected());
        assert_eq!(parse("promise: x\nseeds: 1\nusers: jobs\n").unwrap().workload, "jobs");
        assert!(bad("promise: x\nseeds: 1\nusers: all\n"));
        assert!(bad("promise: x\ndiff --git a/x b/x\nseeds: 9\n"));
        assert!(bad("promise: x\nseeds: many\n"));
    }

    #[test]
    fn a_bug_must_violate_an_expected_guarantee() {
        let found = "sim: seed 3: stale-read: old\nsim: seeds=9 violations=4\n";
        let found = detect(&simulated(1, found), &expected()).unwrap();
        assert_eq!(found, "4 violations in seed 3, of 9 at most: stale-read");
        let other = "sim: seed 3: watch-gap: hole\nsim: seeds=9 violations=1\n";
        assert!(detect(&simulated(1, other), &expected()).is_err());
    }

    #[test]
    fn a_clean_run_and_a_failed_build_are_misses() {
        assert!(detect(&simulated(0, "sim: seeds=9 violations=0\n"), &expected()).is_err());
        assert!(detect(&simulated(101, ""), &expected()).is_err());
        let crashed = "sim: seed 3: stale-read: old\n";
        assert!(detect(&simulated(101, crashed), &expected()).is_err());
    }

    #[test]
    fn the_control_is_clean_and_runs_as_the_product() {
        let printed = "sim: seed 1 twice: same trace 00000aaa\n\
                       sim: seed 1 trace 00000aaa operations 9 revisions 8 violations 0\n\
                       sim: seed 2 trace 00000bbb operations 9 revisions 8 violations 0\n\
                       sim: seeds=2 violations=0\n";
        let ours = [(1, 0xaaa), (2, 0xbbb)];
        compare(&simulated(0, printed), &ours).unwrap();
        let message = |code, printed, ours: &[(u64, u32)]| {
            compare(&simulated(code, printed), ours).unwrap_err().to_string()
        };
        assert!(message(0, printed, &[(1, 0xaaa), (2, 0xccc)]).contains("seed 2 does not run"));
        assert!(
            message(0, printed, &[(1, 0xaaa), (2, 0xbbb), (3, 0)]).contains("seed 3"),
            "not run"
        );
        assert!(message(0, "sim: seeds=2 violations=0\n", &ours).contains("seed 1"));
        let broken = "sim: seed 1: lost-write: gone\nsim: seeds=1 violations=1\n";
        assert!(message(1, broken, &ours).contains("lost-write: gone"));
        assert!(
            message(101, "", &ours).contains("did not come to its summary (exit code Some(101))")
        );
    }
}
