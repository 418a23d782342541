//! Adapts the unit `maxmemory`, which the suite never runs against an external server.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

/// The unit's name.
pub const UNIT: &str = "maxmemory";

/// Groups with these words need Valkey's client buffers, replicas, hash tables or import mode, and stay
/// skipped.
const INTERNALS: [&str; 5] =
    ["maxmemory-clients", "slaveof", "rehash", "attach_to_replication_stream", "import-mode"];

/// Settings that Synod lacks. They only make Redis's memory use predictable.
const TUNING: [&str; 2] = ["latency-tracking", "maxmemory-eviction-tenacity"];

/// Copies the suite to `copy`, with the groups about eviction enabled.
pub fn adapt(source: &Path, copy: &Path) -> Result<()> {
    copy_directory(&source.join("tests"), &copy.join("tests")).context("cannot copy the suite")?;
    let file = copy.join(format!("tests/unit/{UNIT}.tcl"));
    let enable = |group: &str| match INTERNALS.iter().any(|word| group.contains(word)) {
        true => group.to_owned(),
        false => group.replacen("external:skip", "", 1),
    };
    // Each top-level block ends with a brace in the first column.
    let text = String::from_iter(fs::read_to_string(&file)?.split_inclusive("\n}").map(enable));
    let lines =
        text.split_inclusive('\n').filter(|line| !TUNING.iter().any(|name| line.contains(name)));
    // A case derives its limit from the size after a flush, which Synod frees in the background.
    let text = String::from_iter(lines).replace("r flushall", "r flushall; wait_lazyfree_done r");
    // One case expects the counters of a new server.
    let text = text.replace("set used [s ", "r config resetstat; set used [s ");
    Ok(fs::write(file, text)?)
}

fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    // Other units are writing to it.
    if from.ends_with("tmp") {
        return Ok(());
    }
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        let (from, to) = (from.join(&name), to.join(&name));
        match from.is_dir() {
            true => copy_directory(&from, &to)?,
            false => drop(fs::copy(from, to)?),
        }
    }
    Ok(())
}
