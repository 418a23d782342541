//! The third-party crates of this machine's build, and the license files in their sources.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{Text, read};
use crate::step::{cargo, output};

pub struct Crate {
    pub name: String,
    pub version: String,
    /// The expression in its manifest.
    pub license: String,
    pub directory: PathBuf,
    pub links_library: bool,
    /// False for a crate that only build scripts, tests or tools use.
    pub is_shipped: bool,
}

/// Sorted by name. `cargo tree` decides what is shipped, because `cargo metadata` unifies the features of the
/// whole workspace.
pub fn resolve(features: &[String]) -> Result<Vec<Crate>> {
    let features: Vec<_> = features.iter().map(|name| format!("--features=synod/{name}")).collect();
    let mut tree = cargo(&["tree", "--locked", "-p", "synod", "--edges=normal", "--prefix=none"]);
    let tree = String::from_utf8(output(tree.arg("--color=never").args(&features))?)?;
    let mut shipped: BTreeSet<String> =
        tree.lines().map(|line| line.split(' ').take(2).collect::<Vec<_>>().join(" ")).collect();

    let mut metadata = cargo(&["metadata", "--locked", "--format-version=1"]);
    let metadata: Value = serde_json::from_slice(&output(metadata.args(&features))?)?;
    let list =
        |key: &str| metadata[key].as_array().with_context(|| format!("cargo lists no {key}"));
    let mut crates = Vec::new();
    for package in list("packages")? {
        let field = |key: &str| {
            package[key].as_str().with_context(|| format!("{} has no {key}", package["id"]))
        };
        let (name, version) = (field("name")?, field("version")?);
        let is_shipped = shipped.remove(&format!("{name} v{version}"));
        if !list("workspace_members")?.contains(&package["id"]) {
            crates.push(Crate {
                name: name.into(),
                version: version.into(),
                license: package["license"].as_str().unwrap_or("see its texts").into(),
                directory: Path::new(field("manifest_path")?).with_file_name(""),
                links_library: package["links"].is_string(),
                is_shipped,
            });
        }
    }
    ensure!(shipped.is_empty(), "cargo metadata does not list {shipped:?}");
    crates.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(crates)
}

impl Crate {
    /// The licenses and notices at any depth, so those of vendored code too.
    pub(super) fn texts(&self) -> Result<Vec<Text>> {
        let files = self.files()?.into_iter().filter(|file| is_license(file));
        let text = |file: PathBuf| {
            let content = read(&self.directory.join(&file))?;
            Ok(Text { origin: file.display().to_string(), content })
        };
        files.map(text).collect()
    }

    pub fn has_native_code(&self) -> Result<bool> {
        let is_native = |file: &PathBuf| has_extension(file, &["c", "cc", "cpp", "S", "a"]);
        Ok(self.links_library || self.files()?.iter().any(is_native))
    }

    /// Relative and sorted.
    fn files(&self) -> Result<Vec<PathBuf>> {
        let (mut files, mut pending) = (Vec::new(), vec![self.directory.clone()]);
        while let Some(directory) = pending.pop() {
            let context = || format!("cannot list {}", directory.display());
            for entry in fs::read_dir(&directory).with_context(context)? {
                let entry = entry.with_context(context)?;
                if entry.file_type().with_context(context)?.is_dir() {
                    pending.push(entry.path());
                } else {
                    files.push(entry.path().strip_prefix(&self.directory)?.to_path_buf());
                }
            }
        }
        files.sort();
        Ok(files)
    }
}

/// A directory's name counts too, as in `LICENSES/MIT.txt`.
fn is_license(file: &Path) -> bool {
    let path = file.to_string_lossy().to_lowercase();
    let words = ["license", "licence", "copying", "copyright", "notice", "authors", "patents"];
    words.iter().any(|word| path.contains(word)) && !has_extension(file, &["rs", "sh", "py", "yml"])
}

fn has_extension(file: &Path, extensions: &[&str]) -> bool {
    file.extension().is_some_and(|found| extensions.iter().any(|extension| found == *extension))
}
