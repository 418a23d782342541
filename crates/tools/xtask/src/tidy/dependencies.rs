//! Rules for manifests: a crate depends only on crates of lower levels, never on one in a higher layer
//! directory, and takes all dependencies from the workspace.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use toml::Table;

/// The dependency order, lowest first; finer than the layer directories. Crates of one level are
/// independent.
const LEVELS: &[&[&str]] = &[
    &[FEATURES, "xtask"],
    &["synod-base", "synod-proto", "synod-fuzz"],
    &["synod-request", "synod-resp", "synod-rdb", "synod-kafka-wire", "synod-mysql-wire"],
    &["synod-storage", "synod-consensus", "synod-lua", "synod-sql", "synod-s3"],
    &["synod-state", "synod-keyspace", "synod-explain"],
    &["synod-topic-log", "synod-topic-coordinator", "synod-file-store"],
    &["synod-groups"],
    &["synod-node", "synod-backup"],
    &["synod-client"],
    &["synod-testkit", "synod-topics", "synod-files"],
    &["synod-jobs", "synod-registry", "synod-tables", "synod-sql-store"],
    &["synod-tasks", "synod-recovery"],
    &["synod-api", "synod-rpc", "synod-alerts", "synod-redis", "synod-kafka", "synod-file-service"],
    &["synod-net", "synod-routing", "synod-feeds"],
    &["synod-mysql-shards", "synod-gateway"],
    &["synod-mysql-jobs"],
    &["synod-protocol", "synod-worker", "synod-mysql"],
    &["synod-console", "synod-commit"],
    &["synod-mysql-server", "synod-files-server"],
    &["synod-redis-server", "synod-kafka-server", "synod-archive"],
    &["synod-sites-server", "synod-s3-server"],
    &["synod-server", "synod-sim"],
    &["synod", "synod-bench"],
];

/// The crate that gives all test builds the same third-party features.
const FEATURES: &str = "synod-features";

/// Crates whose tests do without it: they have none, or must build in seconds from nothing.
const WITHOUT_FEATURES: [&str; 4] = [FEATURES, "synod-commit", "synod-testkit", "xtask"];

/// Linked by programs that are only clients of a cluster, so they must not depend on `NODE_INTERNALS`.
const CLIENT_CRATES: [&str; 7] = [
    "synod-client",
    "synod-topics",
    "synod-files",
    "synod-tables",
    "synod-jobs",
    "synod-tasks",
    "synod-rpc",
];

/// Needed only by a node, and slow to compile because of fjall and the raft crate.
const NODE_INTERNALS: [&str; 2] = ["synod-storage", "synod-consensus"];

/// A crate's folder and manifest.
pub struct Manifest {
    pub folder: String,
    /// The `N` of `crates/N-layer/`. `None` for `synod` and the tools, which are above all layers.
    pub layer: Option<u32>,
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
            manifests.push(Manifest { folder, layer: layer_of(&entry.path()), table });
        } else if entry.path().is_dir() {
            entries.extend(fs::read_dir(entry.path())?);
        }
    }
    manifests.sort_by(|a, b| a.folder.cmp(&b.folder));
    Ok(manifests)
}

/// All dependencies that point upward, pull a node into a client, or bypass the workspace.
pub fn violations(manifests: &[Manifest]) -> Vec<String> {
    let mut found: Vec<String> = manifests.iter().flat_map(of_crate).collect();
    found.extend(layer_violations(manifests));
    for name in CLIENT_CRATES {
        for internal in
            NODE_INTERNALS.into_iter().filter(|internal| reaches(manifests, name, internal))
        {
            found.push(format!("{name}: compiles {internal}, which only a node needs"));
        }
    }
    found
}

/// Dependencies into a higher layer directory. Only tests may use the crates outside the layers.
fn layer_violations(manifests: &[Manifest]) -> Vec<String> {
    let mut found = Vec::new();
    for from in manifests {
        let Some(own) = from.layer else { continue };
        for kind in ["dependencies", "dev-dependencies", "build-dependencies"] {
            let is_higher =
                |to: &Manifest| to.layer.map_or(kind != "dev-dependencies", |layer| layer > own);
            for (name, _) in from.dependencies(kind) {
                if manifests.iter().any(|to| to.folder == *name && is_higher(to)) {
                    found.push(format!("{}: {name} is in a higher layer directory", from.folder));
                }
            }
        }
    }
    found
}

fn layer_of(crate_directory: &Path) -> Option<u32> {
    let (number, _) = crate_directory.parent()?.file_name()?.to_str()?.split_once('-')?;
    number.parse().ok()
}

/// Whatever would make `cargo test -p X` build a dependency with other features than `cargo test` does.
pub fn feature_violations(manifests: &[Manifest]) -> Vec<String> {
    let unified = manifests.iter().find(|manifest| manifest.folder == FEATURES);
    let mut found = Vec::new();
    for manifest in manifests {
        let folder = &manifest.folder;
        let uses_it = manifest.dependencies("dev-dependencies").any(|(name, _)| name == FEATURES);
        if !uses_it && !WITHOUT_FEATURES.contains(&folder.as_str()) {
            found.push(format!("{folder}: add {FEATURES} to [dev-dependencies]"));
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
                    found.push(format!("{FEATURES}: {what}"));
                }
            }
        }
    }
    found
}

/// Prefixes of the workspace's own packages, and of those that only the feature `wasm` needs.
const NOT_UNIFIED: [&str; 4] = ["synod", "greeting-proto", "wasm", "wat"];

/// Whether `from` depends on `to`, directly or not. Upward dependencies are reported elsewhere and not
/// followed, so the recursion ends.
fn reaches(manifests: &[Manifest], from: &str, to: &str) -> bool {
    let Some(manifest) = manifests.iter().find(|manifest| manifest.folder == from) else {
        return false;
    };
    let below = manifest.dependencies("dependencies").map(|(name, _)| name);
    below
        .filter(|next| level(next).is_some() && level(next) < level(from))
        .any(|next| next == to || reaches(manifests, next, to))
}

fn of_crate(manifest: &Manifest) -> Vec<String> {
    let Manifest { folder, table, .. } = manifest;
    let mut found = Vec::new();
    let name = table.get("package").and_then(|package| package.get("name"));
    if name.and_then(|name| name.as_str()) != Some(folder) {
        found.push(format!("{folder}: the package name must equal the directory name"));
    }
    let Some(level) = level(folder) else {
        found.push(format!("{folder}: add the crate to a level in tidy/dependencies.rs"));
        return found;
    };
    let inherits_lints = table.get("lints").and_then(|lints| lints.get("workspace"));
    if inherits_lints.and_then(|inherits| inherits.as_bool()) != Some(true) {
        found.push(format!("{folder}: '[lints] workspace = true' is missing"));
    }
    for kind in ["dependencies", "dev-dependencies", "build-dependencies"] {
        for (dependency, spec) in manifest.dependencies(kind) {
            if spec.get("workspace").and_then(|workspace| workspace.as_bool()) != Some(true) {
                let what = "is not taken from the workspace";
                found.push(format!("{folder}: {dependency} {what}"));
            }
            let ours = dependency.starts_with("synod") || dependency == "xtask";
            // A crate's tests may use the crate itself, with other features.
            if ours && dependency != folder && self::level(dependency) >= Some(level) {
                let what = "does not point to a lower level";
                found.push(format!("{folder}: its dependency on {dependency} {what}"));
            }
        }
    }
    found
}

fn level(name: &str) -> Option<usize> {
    LEVELS.iter().position(|level| level.contains(&name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(folder: &str, rest: &str) -> Vec<String> {
        let text = format!("[package]\nname = \"{folder}\"\n[lints]\nworkspace = true\n{rest}");
        violations(&[Manifest { folder: folder.into(), layer: None, table: text.parse().unwrap() }])
    }

    #[test]
    fn dependencies_point_to_lower_levels() {
        let down = "[dependencies]\nsynod-base.workspace = true\nbytes = { workspace = true }\n";
        assert_eq!(check("synod-state", down), [""; 0]);
        let up = "[dependencies]\nsynod-node.workspace = true\n";
        assert!(check("synod-state", up)[0].contains("dependency on synod-node"));
        let beside = "[dev-dependencies]\nsynod-consensus.workspace = true\n";
        assert!(check("synod-storage", beside)[0].contains("dependency on synod-consensus"));
    }

    #[test]
    fn no_dependency_points_into_a_higher_layer_directory() {
        let manifest = |directory: &str, name: &str, text: &str| Manifest {
            folder: name.into(),
            layer: layer_of(&Path::new("crates").join(directory).join(name)),
            table: text.parse().unwrap(),
        };
        for (kind, directory, expected) in [
            ("dependencies", "1-base", 0),
            ("dependencies", "3-state", 0),
            ("dependencies", "4-node", 1),
            ("dependencies", "tools", 1),
            ("dev-dependencies", "4-node", 1),
            ("dev-dependencies", "tools", 0),
        ] {
            let from = manifest("3-state", "a", &format!("[{kind}]\nb.workspace = true"));
            let found = layer_violations(&[from, manifest(directory, "b", "")]);
            assert_eq!(found.len(), expected, "{kind} in {directory}");
        }
    }

    #[test]
    fn a_remote_client_does_not_compile_a_node() {
        let manifest = |folder: &str, dependency: &str| {
            let text = format!(
                "[package]\nname = \"{folder}\"\n[lints]\nworkspace = true\n\
                 [dependencies]\n{dependency}.workspace = true\n"
            );
            Manifest { folder: folder.into(), layer: None, table: text.parse().unwrap() }
        };
        let client = || manifest("synod-client", "synod-state");
        assert_eq!(violations(&[client(), manifest("synod-state", "synod-base")]), [""; 0]);
        let found = violations(&[client(), manifest("synod-state", "synod-storage")]);
        assert_eq!(found, ["synod-client: compiles synod-storage, which only a node needs"]);
    }

    #[test]
    fn test_builds_have_the_same_features() {
        let check = |listed: &str, own: &str| {
            let manifest = |folder: &str, text: String| Manifest {
                folder: folder.into(),
                layer: None,
                table: text.parse().unwrap(),
            };
            feature_violations(&[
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
        assert!(check("synod-attic", "")[0].contains("add the crate to a level"));
        let text = "[package]\nname = \"other\"\n[lints]\nworkspace = true\n";
        let manifest =
            Manifest { folder: "synod-base".into(), layer: None, table: text.parse().unwrap() };
        assert!(violations(&[manifest])[0].contains("directory name"));
    }

    #[test]
    fn lints_are_the_workspaces() {
        let text = "[package]\nname = \"synod-base\"\n";
        let manifest =
            Manifest { folder: "synod-base".into(), layer: None, table: text.parse().unwrap() };
        assert!(violations(&[manifest])[0].contains("lints"));
    }
}
