//! Checks that the binary, the Helm chart and the Python package have the workspace's version.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::read;
use crate::step::{output, program, root};

pub const VERSION: &str = env!("CARGO_PKG_VERSION");
const CHART: &str = "packaging/helm/synod/Chart.yaml";
const PYPROJECT: &str = "sdk/python/pyproject.toml";

pub fn check_manifests() -> Result<()> {
    compare(VERSION, &read(&root().join(CHART))?, &read(&root().join(PYPROJECT))?)
}

pub fn check_binary(binary: &Path) -> Result<()> {
    let printed = String::from_utf8(output(program(binary).arg("--version"))?)?;
    ensure!(
        names_version(&printed, VERSION),
        "the binary is not synod {VERSION}: it prints {:?}",
        printed.trim()
    );
    Ok(())
}

fn names_version(printed: &str, version: &str) -> bool {
    printed.split_whitespace().take(2).eq(["synod", version])
}

fn compare(version: &str, chart: &str, pyproject: &str) -> Result<()> {
    let pyproject: toml::Table = pyproject.parse().context(PYPROJECT)?;
    let of_wheel = pyproject.get("project").and_then(|project| project.get("version")?.as_str());
    let of_chart = |key: &str| {
        let value = chart.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'))?;
        Some(value.split_whitespace().next()?.trim_matches(['"', '\'']))
    };
    let found = [
        (CHART, "version", of_chart("version")),
        (CHART, "appVersion", of_chart("appVersion")),
        (PYPROJECT, "version", of_wheel),
    ];
    let different: Vec<_> = found
        .iter()
        .filter(|(_, _, value)| *value != Some(version))
        .map(|(file, key, value)| format!("{key} in {file} is {}", value.unwrap_or("missing")))
        .collect();
    ensure!(different.is_empty(), "Cargo.toml has {version}, but {}", different.join(", and "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manifests_of_this_repository_agree() {
        check_manifests().unwrap();
    }

    #[test]
    fn every_different_or_missing_version_is_named() {
        let error = compare("1.2.3", "version: 1.2.30\n", "[project]\nversion = '1.2'");
        let expected = format!(
            "Cargo.toml has 1.2.3, but version in {CHART} is 1.2.30, and appVersion in {CHART} is \
             missing, and version in {PYPROJECT} is 1.2"
        );
        assert_eq!(error.unwrap_err().to_string(), expected);
    }

    #[test]
    fn a_binary_may_print_details_after_its_version() {
        assert!(names_version("synod 1.2.3\n", "1.2.3"));
        assert!(names_version("synod 1.2.3 (commit abc1234, format 5)\n", "1.2.3"));
        for other in ["synod 1.2.30", "etcd 1.2.3", "synod", ""] {
            assert!(!names_version(other, "1.2.3"), "{other}");
        }
    }
}
