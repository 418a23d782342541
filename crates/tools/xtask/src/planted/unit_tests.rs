//! Planted bugs that a crate's unit tests must detect. A patch says which tests must fail with it:
//!
//! ```text
//! package: synod-jobs
//! tests: cluster::tests::speculation::two_ends_in_the_same_moment_are_one_win_and_one_loss, ..
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, bail};

use super::cargo;
use super::patch::Patch;

/// With no bug switched on every test passes that the patches name.
pub(super) fn control(copy: &Path, patches: &[&Patch]) -> Result<()> {
    let mut packages: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for patch in patches {
        packages.entry(patch.value("package")?).or_default().extend(patch.list("tests")?);
    }
    for (package, tests) in packages {
        let tests: Vec<String> = tests.into_iter().collect();
        expect_status(&run(copy, None, package, &tests)?, &tests, "ok")?;
    }
    Ok(())
}

pub(super) fn detect_bug(copy: &Path, patch: &Patch) -> Result<String> {
    let tests = patch.list("tests")?;
    let printed = run(copy, Some(&patch.name), patch.value("package")?, &tests)?;
    expect_status(&printed, &tests, "FAILED")?;
    Ok(format!("by {} tests", tests.len()))
}

/// What these tests print.
fn run(copy: &Path, bug: Option<&str>, package: &str, tests: &[String]) -> Result<String> {
    let output = cargo(copy, bug)
        .args(["test", "--quiet", "--package", package, "--lib", "--"])
        .args(["--exact", "--format=pretty"])
        .args(tests)
        .stderr(Stdio::inherit())
        .output()
        .context("cannot run cargo")?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Fails unless each test ended with `status`, which is `ok` or `FAILED`.
fn expect_status(printed: &str, tests: &[String], status: &str) -> Result<()> {
    if !printed.lines().any(|line| line.starts_with("test result: ")) {
        bail!("the tests did not come to their end; does it compile?");
    }
    let ended =
        |test: &&String| printed.lines().any(|line| line == format!("test {test} ... {status}"));
    let others: Vec<&String> = tests.iter().filter(|test| !ended(test)).collect();
    if !others.is_empty() {
        bail!("these did not end with {status}: {others:?}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bug_counts_as_found_if_every_test_that_is_named_fails() {
        let printed = "test a::b ... FAILED\ntest a::c ... ok\ntest result: FAILED. 1 passed\n";
        let detect = |printed: &str, names: &[&str], status: &str| {
            let tests: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            expect_status(printed, &tests, status)
        };
        detect(printed, &["a::b"], "FAILED").unwrap();
        detect(printed, &["a::c"], "ok").unwrap();
        assert!(detect(printed, &["a::b", "a::c"], "FAILED").is_err());
        assert!(detect(printed, &["a::b", "a::c"], "ok").is_err(), "the control fails");
        for status in ["FAILED", "ok"] {
            assert!(detect(printed, &["a::d"], status).is_err(), "there is no such test");
            assert!(detect("", &["a::b"], status).is_err(), "it does not compile");
        }
        assert!(detect("test a::b ... FAILED\n", &["a::b"], "FAILED").is_err(), "it was killed");
    }
}
