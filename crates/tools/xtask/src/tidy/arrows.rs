//! The floor plan: a crate depends only on crates of lower floors, and on others through the workspace.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use toml::Table;

/// Every floor, lowest first. Crates of one floor do not know each other.
const FLOORS: &[&[&str]] = &[
    &[FEATURES, "xtask"],
    &["synod-base", "synod-proto"],
    &["synod-request", "synod-resp", "synod-rdb"],
    &["synod-storage", "synod-consensus", "synod-lua"],
    &["synod-state", "synod-keyspace"],
    &["synod-groups"],
    &["synod-node", "synod-backup"],
    &["synod-client"],
    &["synod-testkit"],
    &["synod-jobs", "synod-tasks", "synod-registry", "synod-tables"],
    &["synod-api", "synod-rpc", "synod-alerts", "synod-redis"],
    &["synod-server", "synod-sim"],
    &["synod", "synod-bench"],
];

/// The crate that gives all test builds the same third-party features.
const FEATURES: &str = "synod-features";

/// Crates whose tests do without it: they have none, or must build in seconds from nothing.
const WITHOUT_FEATURES: [&str; 3] = [FEATURES, "synod-testkit", "xtask"];

/// What a program links that only talks to a cluster: it must not compile a node's insides.
const WITHOUT_A_NODE: [&str; 5] =
    ["synod-client", "synod-tables", "synod-jobs", "synod-tasks", "synod-rpc"];

/// The ground of a node's insides, and what takes longest to compile: fjall and the raft crate.
const INSIDES: [&str; 2] = ["synod-storage", "synod-consensus"];

/// A crate's folder and manifest.
pub struct Manifest {
    pub folder: String,
    pub table: Table,
}

impl Manifest {
    fn dependencies(&self, section: &str) -> impl Iterator<Item = (&String, &toml::Value)> {
        self.table.get(section).and_then(|table| table.as_table()).into_iter().flatten()
    }
}

/// Reads the manifest of every crate.
pub fn read_manifests(root: &Path) -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    let mut entries: Vec<_> = fs::read_dir(root.join("crates"))?.collect();
    while let Some(entry) = entries.pop() {
        let entry = entry?;
        let path = entry.path().join("Cargo.toml");
        if path.is_file() {
            let text = fs::read_to_string(&path)?;
            let table = text.parse().with_context(|| path.display().to_string())?;
            let folder = entry.file_name().to_string_lossy().into_owned();
            manifests.push(Manifest { folder, table });
        } else if entry.path().is_dir() {
            entries.extend(fs::read_dir(entry.path())?);
        }
    }
    manifests.sort_by(|a, b| a.folder.cmp(&b.folder));
    Ok(manifests)
}

/// Every arrow that does not point down or leads too far, and every dependency that the workspace does not
/// know.
pub fn breaches(manifests: &[Manifest]) -> Vec<String> {
    let mut found: Vec<String> = manifests.iter().flat_map(of_crate).collect();
    for name in WITHOUT_A_NODE {
        for inside in INSIDES.into_iter().filter(|inside| reaches(manifests, name, inside)) {
            found.push(format!("crates/{name}: compiles {inside}, which only a node needs"));
        }
    }
    found
}

/// Whatever would make `cargo test -p X` build a dependency with other features than `cargo test` does.
pub fn feature_breaches(manifests: &[Manifest]) -> Vec<String> {
    let unified = manifests.iter().find(|manifest| manifest.folder == FEATURES);
    let mut found = Vec::new();
    for manifest in manifests {
        let folder = &manifest.folder;
        let uses_it = manifest.dependencies("dev-dependencies").any(|(name, _)| name == FEATURES);
        if !uses_it && !WITHOUT_FEATURES.contains(&folder.as_str()) {
            found.push(format!("crates/{folder}: add {FEATURES} to [dev-dependencies]"));
        }
        for kind in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let section = kind.trim_start_matches("dev-");
            for (name, spec) in manifest.dependencies(kind) {
                let listed = unified.into_iter().flat_map(|unified| unified.dependencies(section));
                let is_covered = listed.filter(|(other, _)| *other == name).any(|(_, other)| {
                    spec.get("features").is_none_or(|own| other.get("features") == Some(own))
                });
                if !is_covered && !NOT_UNIFIED.iter().any(|prefix| name.starts_with(prefix)) {
                    let what = format!("add {name}, with the features of {folder}, to [{section}]");
                    found.push(format!("crates/{FEATURES}: {what}"));
                }
            }
        }
    }
    found
}

/// Prefixes of the workspace's own packages, and of those that only the feature `wasm` needs.
const NOT_UNIFIED: [&str; 4] = ["synod", "greeting-proto", "wasm", "wat"];

/// Whether whoever links `from` compiles `to`. Arrows that do not point down are a breach of their own; they
/// are not followed, so this ends.
fn reaches(manifests: &[Manifest], from: &str, to: &str) -> bool {
    let Some(manifest) = manifests.iter().find(|manifest| manifest.folder == from) else {
        return false;
    };
    let below = manifest.dependencies("dependencies").map(|(name, _)| name);
    below
        .filter(|next| floor(next).is_some() && floor(next) < floor(from))
        .any(|next| next == to || reaches(manifests, next, to))
}

fn of_crate(manifest: &Manifest) -> Vec<String> {
    let Manifest { folder, table } = manifest;
    let mut found = Vec::new();
    let name = table.get("package").and_then(|package| package.get("name"));
    if name.and_then(|name| name.as_str()) != Some(folder) {
        found.push(format!("crates/{folder}: the package name must equal the directory name"));
    }
    let Some(floor) = floor(folder) else {
        found.push(format!("crates/{folder}: add the crate to a layer in tidy/arrows.rs"));
        return found;
    };
    let inherits_lints = table.get("lints").and_then(|lints| lints.get("workspace"));
    if inherits_lints.and_then(|inherits| inherits.as_bool()) != Some(true) {
        found.push(format!("crates/{folder}: '[lints] workspace = true' is missing"));
    }
    for kind in ["dependencies", "dev-dependencies", "build-dependencies"] {
        for (dependency, spec) in manifest.dependencies(kind) {
            if spec.get("workspace").and_then(|workspace| workspace.as_bool()) != Some(true) {
                let what = "is not taken from the workspace";
                found.push(format!("crates/{folder}: {dependency} {what}"));
            }
            let ours = dependency.starts_with("synod") || dependency == "xtask";
            // A crate's tests may use the crate itself, with other features.
            if ours && dependency != folder && self::floor(dependency) >= Some(floor) {
                let what = "does not point to a lower layer";
                found.push(format!("crates/{folder}: its dependency on {dependency} {what}"));
            }
        }
    }
    found
}

fn floor(name: &str) -> Option<usize> {
    FLOORS.iter().position(|floor| floor.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(folder: &str, rest: &str) -> Vec<String> {
        let text = format!("[package]\nname = \"{folder}\"\n[lints]\nworkspace = true\n{rest}");
        breaches(&[Manifest { folder: folder.into(), table: text.parse().unwrap() }])
    }

    #[test]
    fn arrows_point_down() {
        let down = "[dependencies]\nsynod-base.workspace = true\nbytes = { workspace = true }\n";
        assert_eq!(check("synod-state", down), [""; 0]);
        let up = "[dependencies]\nsynod-node.workspace = true\n";
        assert!(check("synod-state", up)[0].contains("dependency on synod-node"));
        let beside = "[dev-dependencies]\nsynod-consensus.workspace = true\n";
        assert!(check("synod-storage", beside)[0].contains("dependency on synod-consensus"));
    }

    #[test]
    fn a_remote_client_does_not_compile_a_node() {
        let manifest = |folder: &str, dependency: &str| {
            let text = format!(
                "[package]\nname = \"{folder}\"\n[lints]\nworkspace = true\n\
                 [dependencies]\n{dependency}.workspace = true\n"
            );
            Manifest { folder: folder.into(), table: text.parse().unwrap() }
        };
        let client = || manifest("synod-client", "synod-state");
        assert_eq!(breaches(&[client(), manifest("synod-state", "synod-base")]), [""; 0]);
        let found = breaches(&[client(), manifest("synod-state", "synod-storage")]);
        assert_eq!(
            found,
            ["crates/5-services/synod-client: compiles synod-storage, which only a node needs"]
        );
    }

    #[test]
    fn test_builds_have_the_same_features() {
        let check = |listed: &str, own: &str| {
            let manifest = |folder: &str, text: String| Manifest {
                folder: folder.into(),
                table: text.parse().unwrap(),
            };
            feature_breaches(&[
                manifest(FEATURES, format!("[dependencies]\n{listed}")),
                manifest("synod-state", format!("[dev-dependencies]\n{own}")),
            ])
        };
        let (uses, plain) = ("synod-features.workspace = true\n", "tokio.workspace = true\n");
        let more = "tokio = { workspace = true, features = [\"test-util\"] }\n";
        assert_eq!(check(more, &[uses, plain].concat()), [""; 0]);
        assert!(check(plain, plain)[0].contains("add synod-features"));
        assert!(check("", &[uses, plain].concat())[0].contains("add tokio"));
        assert!(check(plain, &[uses, more].concat())[0].contains("add tokio"));
    }

    #[test]
    fn dependencies_come_from_the_workspace() {
        let own = "[build-dependencies]\nbytes = \"1\"\n";
        assert!(check("synod-state", own)[0].contains("bytes is not taken"));
    }

    #[test]
    fn an_unknown_crate_and_a_wrong_name_are_seen() {
        assert!(check("synod-attic", "")[0].contains("add the crate to a layer"));
        let text = "[package]\nname = \"other\"\n[lints]\nworkspace = true\n";
        let manifest = Manifest { folder: "synod-base".into(), table: text.parse().unwrap() };
        assert!(breaches(&[manifest])[0].contains("directory name"));
    }

    #[test]
    fn lints_are_the_workspaces() {
        let text = "[package]\nname = \"synod-base\"\n";
        let manifest = Manifest { folder: "synod-base".into(), table: text.parse().unwrap() };
        assert!(breaches(&[manifest])[0].contains("lints"));
    }
}
