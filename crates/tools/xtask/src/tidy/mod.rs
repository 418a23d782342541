//! Project rules that rustc, rustfmt and clippy cannot check.
//!
//! `source` reads the files and identifies test code. `rules` checks lines, `docs` doc comments, `exports`
//! the library's names, `dependencies` the manifests, `architecture` ARCHITECTURE.md, and `links` and
//! `manual` the manual. Long files only cause a warning.

mod architecture;
mod dependencies;
mod docs;
mod exports;
mod links;
mod manual;
mod rules;
mod source;

use std::path::Path;

use anyhow::{Result, bail};

/// Checks the whole workspace, and prints all violations and long files.
pub fn tidy(root: &Path) -> Result<()> {
    let files = source::read_all(root)?;
    let mut violations = rules::violations(&files);
    violations.extend(docs::violations(&files));
    violations.extend(exports::violations(&files));
    let manifests = dependencies::read_manifests(root)?;
    violations.extend(dependencies::violations(&manifests));
    violations.extend(dependencies::feature_violations(&manifests));
    let architecture = std::fs::read_to_string(root.join("ARCHITECTURE.md"))?;
    let crates = manifests.iter().map(|manifest| manifest.folder.as_str());
    violations.extend(architecture::violations(&architecture, crates));
    let all_files = links::read_all(root)?;
    violations.extend(links::violations(&all_files));
    violations.extend(manual::violations(&all_files));
    for file in &files {
        let lines = file.code_lines();
        if lines > LONG_FILE {
            println!("tidy: {} has {lines} lines of code; consider splitting it", file.path);
        }
    }
    violations.iter().for_each(|violation| eprintln!("tidy: {violation}"));
    if !violations.is_empty() {
        bail!("{} violations of the project rules; see above", violations.len());
    }
    println!("xtask: tidy: {} files follow the project rules", files.len());
    Ok(())
}

/// Lines of code from which a file is reported.
const LONG_FILE: usize = 400;
