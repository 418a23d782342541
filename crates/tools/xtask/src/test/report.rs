//! What a run of tests prints, and the file with each test's time.

use std::cmp::Reverse;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::queue::Outcome;
use super::tiers::{Assignment, Tier};

pub(super) fn print_list(assignments: &[Assignment]) -> Result<()> {
    for Assignment { test, tier, area, .. } in assignments {
        let tier = match tier {
            Tier::CargoTest => "cargo-test",
            Tier::Gate => "gate",
            Tier::Area => "area",
        };
        writeln!(std::io::stdout(), "{tier}\t{area}\t{}", test.id())?;
    }
    Ok(())
}

/// Prints a test that failed or was slow, as soon as it ends.
pub(super) fn print_progress(outcome: &Outcome) {
    let Outcome { id, output, configuration, .. } = outcome;
    let [elapsed, cpu] = [outcome.elapsed, outcome.cpu_time].map(|time| time.as_secs_f64());
    if !outcome.has_passed {
        println!("FAILED {elapsed:5.1} s, CPU {cpu:5.1} s  {id}  {configuration}\n{output}");
    } else if outcome.elapsed.max(outcome.cpu_time) >= SLOW {
        println!("ok     {elapsed:5.1} s, CPU {cpu:5.1} s  {id}");
    }
}

/// Writes one line per test, the most expensive first.
pub(super) fn save_times(outcomes: &[Outcome], path: &Path) -> Result<()> {
    let mut sorted = Vec::from_iter(outcomes);
    sorted.sort_by_key(|outcome| Reverse(outcome.cpu_time));
    let mut text = String::from("cpu_seconds\tseconds\ttest\n");
    for Outcome { id, elapsed, cpu_time, .. } in sorted {
        text += &format!("{:.2}\t{:.2}\t{id}\n", cpu_time.as_secs_f64(), elapsed.as_secs_f64());
    }
    fs::create_dir_all(path.parent().expect("a file has a directory"))
        .and_then(|()| fs::write(path, text))
        .with_context(|| format!("cannot write {}", path.display()))?;
    let total: Duration = outcomes.iter().map(|outcome| outcome.cpu_time).sum();
    println!("xtask: {total:.0?} of CPU time; each test's time is in {}", path.display());
    Ok(())
}

/// Repeats what was skipped and why tests failed, so that the end of a long log is enough.
pub(super) fn summarize(outcomes: &[Outcome], replay: &str) -> Result<()> {
    let (passed, failed): (Vec<_>, Vec<_>) = outcomes.iter().partition(|one| one.has_passed);
    let mut skipped = 0;
    for Outcome { id, output, .. } in &passed {
        // The prefix of `synod_testkit::print_uncaptured`.
        let notices = Vec::from_iter(output.lines().filter_map(|line| line.strip_prefix("*** ")));
        notices.iter().for_each(|notice| println!("{id}: {notice}"));
        skipped += usize::from(notices.iter().any(|notice| notice.starts_with("SKIPPED")));
    }
    failed.iter().for_each(|one| print_failure(one, &format!("{replay} {}", one.id)));
    println!(
        "tests: {} passed, {} failed, {skipped} skipped",
        passed.len() - skipped,
        failed.len()
    );
    ensure!(failed.is_empty(), "some tests failed; their whole output is above");
    Ok(())
}

pub(super) fn print_failure(outcome: &Outcome, replay: &str) {
    println!("\nFAILED; replay with: {replay}");
    let configuration = outcome.configuration.to_string();
    if !configuration.is_empty() {
        println!("    configuration: {configuration}");
    }
    let panic = outcome.output.lines().skip_while(|line| !line.contains(" panicked at "));
    panic.take(PANIC_LINES).for_each(|line| println!("    {line:.400}"));
}

const SLOW: Duration = Duration::from_secs(5);
const PANIC_LINES: usize = 12;
