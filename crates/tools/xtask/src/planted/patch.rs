//! A patch file: one planted bug, with a header of `key: value` lines before the first `diff`.
//!
//! Its changes are guarded by the switch (`switch.rs`) with the patch's own name, and by no other. The
//! patches of a directory are applied in the order of their names.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::step::output;

/// A planted bug.
#[derive(Debug)]
pub(super) struct Patch {
    /// Its file's name, without `.patch`.
    pub(super) name: String,
    path: PathBuf,
    text: String,
}

impl Patch {
    /// All of a folder, in the order of their names.
    pub(super) fn all(folder: &Path) -> Result<Vec<Patch>> {
        let cannot = || format!("cannot read {}", folder.display());
        let mut patches = Vec::new();
        for entry in fs::read_dir(folder).with_context(cannot)? {
            let path = entry.with_context(cannot)?.path();
            if path.extension().is_some_and(|extension| extension == "patch") {
                let text = fs::read_to_string(&path)
                    .with_context(|| format!("cannot read {}", path.display()))?;
                patches.push(Patch::new(path, text));
            }
        }
        patches.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(patches)
    }

    pub(super) fn new(path: PathBuf, text: String) -> Patch {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        Patch { name, path, text }
    }

    /// Plants it in a copy of the workspace, switched off.
    pub(super) fn apply(&self, copy: &Path) -> Result<()> {
        let name = &self.name;
        let asked = self.switch_names();
        if asked != BTreeSet::from([name.clone()]) {
            bail!(
                "{name}.patch must ask for synod_base::planted(\"{name}\") alone, not for {asked:?}"
            );
        }
        let mut apply = Command::new("git");
        apply.args(["apply", "--verbose", "--whitespace=nowarn"]).arg(&self.path).current_dir(copy);
        // Outside any repository git would take the folder's own; inside ours it would skip the files.
        apply.env("GIT_CEILING_DIRECTORIES", copy.parent().unwrap_or(copy));
        let applied = output(&mut apply).map(drop);
        applied
            .with_context(|| format!("{name}.patch does not apply after those before it by name"))
    }

    /// The names passed to `synod_base::planted` in the added lines, even across line breaks.
    fn switch_names(&self) -> BTreeSet<String> {
        let added = self.text.lines().filter_map(|line| line.strip_prefix('+'));
        let added: String = added.flat_map(str::split_whitespace).collect();
        let asked = added.split("synod_base::planted(\"").skip(1);
        asked.filter_map(|rest| rest.split_once('"')).map(|(bug, _)| bug.to_owned()).collect()
    }

    /// The value of this header key.
    pub(super) fn value(&self, key: &str) -> Result<&str> {
        let lines = self.text.lines().take_while(|line| !line.starts_with("diff "));
        let mut fields = lines.filter_map(|line| line.split_once(':'));
        let (_, value) = fields
            .find(|(name, _)| *name == key)
            .with_context(|| format!("the patch has no line '{key}:'"))?;
        Ok(value.trim())
    }

    /// The comma-separated values of this header key.
    pub(super) fn list(&self, key: &str) -> Result<Vec<String>> {
        Ok(self.value(key)?.split(',').map(|item| item.trim().to_owned()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patch(name: &str, text: &str) -> Patch {
        Patch::new(PathBuf::from(format!("{name}.patch")), text.to_owned())
    }

    #[test]
    fn a_patch_asks_for_its_own_bug_and_no_other() {
        let nowhere = Path::new("/nonexistent");
        let asks = |text: &str| {
            let error = patch("late", text).apply(nowhere).unwrap_err();
            format!("{error:#}")
        };
        let other = asks("diff --git a/x b/x\n+if synod_base::planted(\"early\") {\n");
        assert!(other.contains("late.patch must ask") && other.contains("early"), "{other}");
        assert!(asks("diff --git a/x b/x\n+if true {\n").contains("late.patch must ask"));
        let unchanged = " if synod_base::planted(\"late\") {\n";
        assert!(asks(unchanged).contains("must ask"), "the line is not one that it adds");
        let broken = "+if synod_base::planted(\n+    \"late\",\n+) {\n";
        assert!(!asks(broken).contains("must ask"), "rustfmt may break it");
    }

    #[test]
    fn the_header_ends_at_the_first_diff() {
        let patch = patch("late", "tests: a::b, a::c\ndiff --git a/x b/x\n+package: x\n");
        assert_eq!(patch.list("tests").unwrap(), ["a::b", "a::c"]);
        assert!(patch.value("package").is_err());
    }
}
