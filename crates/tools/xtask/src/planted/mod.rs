//! Bugs that are planted to see whether they are noticed: by the simulator (`simulator.rs`), or by unit
//! tests (`unit_tests.rs`). Each patch in a folder (`patch.rs`) plants one, behind a switch (`switch.rs`):
//!
//! ```text
//! if synod_base::planted("two-winners") { .. }
//! ```
//!
//! All bugs are planted in one copy of the workspace, which is built once and run with one bug switched on
//! at a time. A control run with no bug comes first: a failure there would say nothing about the bugs.

mod mirror;
mod patch;
mod simulator;
mod switch;
mod unit_tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::step::{self, root, target};
use patch::Patch;

/// What must detect a bug.
#[derive(Clone, Copy, PartialEq)]
enum Detector {
    Simulator,
    JobTests,
    ConsensusTests,
}

impl Detector {
    const ALL: [Detector; 3] = [Detector::Simulator, Detector::JobTests, Detector::ConsensusTests];

    fn patches(self) -> Result<Vec<Patch>> {
        Patch::all(&root().join(match self {
            Detector::Simulator => "crates/tools/synod-sim/planted",
            Detector::JobTests => "crates/5-services/synod-jobs/planted",
            Detector::ConsensusTests => "crates/2-replication/synod-consensus/planted",
        }))
    }

    /// Fails if anything is detected in the copy while no bug is switched on.
    fn control(self, copy: &Path, patches: &[&Patch]) -> Result<()> {
        match self {
            Detector::Simulator => simulator::control(copy),
            Detector::JobTests | Detector::ConsensusTests => unit_tests::control(copy, patches),
        }
    }

    /// Describes how the bug was detected, or fails.
    fn detect(self, copy: &Path, patch: &Patch) -> Result<String> {
        match self {
            Detector::Simulator => simulator::detect_bug(copy, patch),
            Detector::JobTests | Detector::ConsensusTests => unit_tests::detect_bug(copy, patch),
        }
    }
}

/// Plants all bugs, switches on each whose name contains `only`, and prints what was found.
pub fn planted(only: Option<&str>) -> Result<()> {
    let patches = Detector::ALL.into_iter().map(Detector::patches).collect::<Result<Vec<_>>>()?;
    let copy = plant(&target().join("planted"), patches.iter().flatten())?;
    let (mut tried, mut missed) = (0, Vec::new());
    for (detector, patches) in Detector::ALL.into_iter().zip(&patches) {
        let is_wanted = |patch: &&Patch| only.is_none_or(|only| patch.name.contains(only));
        let wanted: Vec<&Patch> = patches.iter().filter(is_wanted).collect();
        if !wanted.is_empty() {
            detector.control(&copy, &wanted).context("with no bug switched on")?;
        }
        for patch in wanted {
            let name = &patch.name;
            tried += 1;
            match detector.detect(&copy, patch) {
                Ok(found) => println!("{name:<36} found   {found}"),
                Err(error) => {
                    println!("{name:<36} MISSED  {error:#}");
                    missed.push(name.as_str());
                }
            }
        }
    }
    if tried == 0 {
        bail!("no planted bug has such a name");
    }
    println!("planted bugs: {} of {tried} found", tried - missed.len());
    if !missed.is_empty() {
        bail!("these planted bugs were not found: {}", missed.join(", "));
    }
    Ok(())
}

/// The folder's `src` becomes the workspace with all these bugs. They are planted beside it, so that what
/// has not changed since the last time is not written, and not built, again.
fn plant<'a>(folder: &Path, patches: impl IntoIterator<Item = &'a Patch>) -> Result<PathBuf> {
    let (patched, copy) = (folder.join("patched"), folder.join("src"));
    mirror::mirror(&root(), &mirror::tracked(&root())?, &patched)?;
    switch::install(&patched)?;
    // A bug that both detectors must find has the same patch in both directories.
    let mut names = BTreeSet::new();
    for patch in patches.into_iter().filter(|patch| names.insert(&patch.name)) {
        patch.apply(&patched)?;
    }
    mirror::mirror(&patched, &mirror::files(&patched)?, &copy)?;
    Ok(copy)
}

/// `cargo`, in the copy, with one bug or none switched on.
fn cargo(copy: &Path, bug: Option<&str>) -> Command {
    let mut cargo = step::cargo(&[]);
    // The shared target directory has the dependencies already.
    cargo.current_dir(copy).env("CARGO_TARGET_DIR", target());
    switch::select_bug(&mut cargo, bug);
    cargo
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn folder(name: &str) -> PathBuf {
        target().join(format!("planted/{name}-test-{}", std::process::id()))
    }

    #[test]
    fn the_patches_apply_one_after_another() {
        let folder = folder("plant");
        let patches = Detector::ALL.map(|detector| detector.patches().unwrap());
        assert!(patches.iter().all(|patches| patches.len() > 5));
        let copy = plant(&folder, patches.iter().flatten()).unwrap();
        let base = fs::read_to_string(copy.join("crates/1-base/synod-base/src/lib.rs")).unwrap();
        assert!(base.contains("pub fn planted("));
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn a_patch_that_does_not_apply_is_named() {
        let folder = folder("misfit");
        fs::create_dir_all(&folder).unwrap();
        let text = "diff --git a/LICENSE b/LICENSE\n--- a/LICENSE\n+++ b/LICENSE\n@@ -1 +1 @@\n\
                    -not in there\n+synod_base::planted(\"misfit\")\n";
        let path = folder.join("misfit.patch");
        fs::write(&path, text).unwrap();
        let error = plant(&folder, &[Patch::new(path, text.to_owned())]).unwrap_err();
        assert!(format!("{error:#}").starts_with("misfit.patch does not apply"), "{error:#}");
        fs::remove_dir_all(folder).unwrap();
    }
}
