//! Builds every test binary of the workspace, and asks each for its tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::step::{cargo, output};

/// One test function.
#[derive(Clone, Debug, Default)]
pub(super) struct Test {
    /// `synod-node` for a package's unit tests, and `synod/store` for a binary in its `tests`.
    pub suite: String,
    pub name: String,
    pub executable: PathBuf,
    pub package_dir: PathBuf,
    /// Whether plain `cargo test` runs it.
    pub is_default: bool,
}

impl Test {
    /// Its name in `.ci/tiers.toml` and in reports.
    pub fn id(&self) -> String {
        format!("{}::{}", self.suite, self.name)
    }
}

pub(super) fn build_and_list() -> Result<Vec<Test>> {
    let mut binaries = build(&["--workspace"])?;
    // Cargo builds a binary with `test = false` only if it is named.
    binaries.extend(build(&["--workspace", "--test=*"])?);
    let default = build(&[])?;
    ensure!(
        default.keys().all(|executable| binaries.contains_key(executable)),
        "`cargo test` builds with other features than `cargo test --workspace`; see synod-features"
    );
    list(binaries, &default)
}

/// Only the tests of one binary in `crates/synod/tests`.
pub(super) fn build_and_list_binary(name: &str) -> Result<Vec<Test>> {
    list(build(&["--test", name])?, &Binaries::new())
}

type Binaries = BTreeMap<PathBuf, Test>;

fn list(binaries: Binaries, default: &Binaries) -> Result<Vec<Test>> {
    let mut tests = Vec::new();
    for (executable, binary) in binaries {
        let listed = String::from_utf8(output(Command::new(&executable).arg("--list"))?)?;
        let is_default = default.contains_key(&executable);
        let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        tests.extend(names.map(|name| Test { name: name.into(), is_default, ..binary.clone() }));
    }
    tests.sort_by_cached_key(Test::id);
    Ok(tests)
}

/// The binaries that `cargo test` runs with these arguments, each with what its tests have in common.
fn build(arguments: &[&str]) -> Result<Binaries> {
    let mut build = cargo(&["test", "--no-run", "--message-format=json-render-diagnostics"]);
    let built = build.args(arguments).stderr(Stdio::inherit()).output();
    let built = built.context("cannot run cargo")?;
    ensure!(built.status.success(), "cannot build the tests; see the errors above");
    let mut binaries = BTreeMap::new();
    for line in String::from_utf8(built.stdout)?.lines() {
        let message: Value = serde_json::from_str(line)?;
        if message["profile"]["test"] == true {
            let binary = parse(&message).with_context(|| format!("cargo printed {line}"))?;
            binaries.insert(binary.executable.clone(), binary);
        }
    }
    Ok(binaries)
}

fn parse(artifact: &Value) -> Option<Test> {
    let package_dir = Path::new(artifact["manifest_path"].as_str()?).parent()?.to_owned();
    let mut suite = package_dir.file_name()?.to_str()?.to_owned();
    if artifact["target"]["kind"][0] == "test" {
        suite = format!("{suite}/{}", artifact["target"]["name"].as_str()?);
    }
    let executable = artifact["executable"].as_str()?.into();
    Some(Test { suite, executable, package_dir, ..Test::default() })
}
