//! What the jobs of a cluster may use of a worker's machine.
//!
//! A job's user can write all of its records, so each step checks what it uses, whatever was checked before.

use std::io::Read;
use std::ops::Range;
use std::path::{Component, Path, PathBuf};

use crate::error::JobError;
use crate::framing::InputFormat;
use crate::input::{InputFile, InputStore, LocalFiles, local_path, scheme_of};
use crate::progress::Progress;

/// The default allows everything. Symbolic links are resolved before paths are compared.
#[derive(Clone, Debug, Default)]
pub struct Confinement {
    /// If present, only the local files below these are allowed.
    pub directories: Option<Vec<PathBuf>>,
    /// Files, directories and URLs that are refused, also within `directories`.
    pub protected: Vec<PathBuf>,
    /// Recognizes further protected files and directories by their resolved path.
    pub is_protected: Option<fn(&Path) -> bool>,
    pub forbids_commands: bool,
    /// Without it, commands are not confined.
    pub sandbox: Option<SandboxOptions>,
}

/// The sandbox is stricter if it is required, or if there are users or listed directories.
#[derive(Clone, Copy, Debug)]
pub struct SandboxOptions {
    /// The worker has keys, or its operator has asked for the sandbox.
    pub is_required: bool,
    /// True if it is unknown.
    pub has_users: bool,
    /// Recognizes the directories of other nodes, some of whose entries are protected.
    pub is_data_directory: fn(&Path) -> bool,
}

impl Confinement {
    /// Fails unless jobs may use the path, which need not exist.
    pub(crate) fn check(&self, path: &Path) -> Result<(), JobError> {
        if self.directories.is_none() && self.protected.is_empty() && self.is_protected.is_none() {
            return Ok(());
        }
        let resolved = resolve(path).ok_or_else(|| refusal(path, UNRESOLVED))?;
        let is_in = |list: &[PathBuf]| {
            list.iter().filter_map(|own| resolve(own)).any(|own| resolved.starts_with(own))
        };
        if !self.directories.as_deref().is_none_or(is_in) {
            return Err(refusal(path, NOT_LISTED));
        }
        let protected = self.protected_paths();
        let is_protected = |own: &Path| self.protects(&protected, own);
        // The path must not even pass through a task's directory, where a command can redirect a link later.
        let mut passed = path.ancestors().skip(1).filter_map(|own| own.canonicalize().ok());
        if resolved.ancestors().any(is_protected) || passed.any(|own| is_protected(&own)) {
            return Err(refusal(path, PROTECTED));
        }
        Ok(())
    }

    /// The local paths among `protected`, resolved.
    pub(crate) fn protected_paths(&self) -> Vec<PathBuf> {
        let local =
            self.protected.iter().filter(|own| matches!(scheme_of(own), None | Some("file")));
        local.filter_map(|own| resolve(local_path(own))).collect()
    }

    /// Whether this resolved path itself is protected. Its ancestors are not examined.
    pub(crate) fn protects(&self, protected_paths: &[PathBuf], path: &Path) -> bool {
        protected_paths.iter().any(|own| own == path)
            || self.is_protected.is_some_and(|test| test(path))
    }

    /// Fails for a URL below a protected one.
    pub(crate) fn check_url(&self, url: &Path) -> Result<(), JobError> {
        let covers = |own: &PathBuf| !own.as_os_str().is_empty() && url.starts_with(own);
        if self.protected.iter().any(covers) { Err(refusal(url, PROTECTED)) } else { Ok(()) }
    }
}

impl InputStore for Confinement {
    fn list(
        &self,
        name: &Path,
        format: &InputFormat,
        progress: &Progress,
    ) -> Result<Vec<InputFile>, JobError> {
        if self.directories.is_some() {
            // The errors of a listing would tell what exists elsewhere.
            self.check(local_path(name))?;
        }
        let files = LocalFiles.list(name, format, progress)?;
        files.iter().try_for_each(|file| self.check(&file.path))?;
        Ok(files)
    }

    fn open(&self, input: &InputFile, range: Range<u64>) -> Result<Box<dyn Read + Send>, JobError> {
        self.check(&input.path)?;
        LocalFiles.open(input, range)
    }

    fn check_unchanged(&self, input: &InputFile) -> Result<(), JobError> {
        self.check(&input.path)?;
        LocalFiles.check_unchanged(input)
    }
}

/// `None` if `..` follows a missing directory, because creating that would make the path lead elsewhere.
fn resolve(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    let (existing, real) =
        path.ancestors().find_map(|own| Some((own, own.canonicalize().ok()?)))?;
    let missing = path.strip_prefix(existing).ok()?;
    let is_plain = missing.components().all(|part| part != Component::ParentDir);
    is_plain.then(|| real.components().chain(missing.components()).collect())
}

fn refusal(name: &Path, what: &str) -> JobError {
    JobError::Store { name: name.to_owned(), what: what.into(), permanent: true }
}

const UNRESOLVED: &str = "the path is empty, or has `..` after a directory that does not exist";
const NOT_LISTED: &str = "it is outside the worker's --job-directories; use a synod:// path, except for \
                          --staging, which needs one of those directories";
const PROTECTED: &str = "jobs cannot access a node's data directory, backups, private keys or \
                         settings; to read the key-value store, use a kv:// input";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_leaves_the_directories_or_reaches_a_protected_file() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        std::fs::create_dir(at("in")).unwrap();
        std::fs::write(at("in/key"), "").unwrap();
        std::os::unix::fs::symlink(root.path(), at("in/up")).unwrap();
        let confinement = Confinement {
            directories: Some(vec![at("in"), at("later")]),
            protected: vec![at("in/key"), at("in/backups"), "".into(), "s3://b/backups".into()],
            ..Confinement::default()
        };
        for name in ["in", "in/new/out", "in/keys", "in/up/in/a", "later/a"] {
            confinement.check(&at(name)).unwrap();
        }
        let outside = ["inner", "in/../a", "in/up/a", "in/new/../../a"];
        for name in outside.into_iter().chain(["in/key", "in/up/in/key", "in/backups/1"]) {
            assert!(confinement.check(&at(name)).is_err(), "{name}");
        }
        std::fs::create_dir(at("in/backups")).unwrap();
        std::os::unix::fs::symlink(at("in"), at("in/backups/link")).unwrap();
        confinement.check(&at("in/backups/link/a")).unwrap_err();
        let key = LocalFiles.list(&at("in/key"), &InputFormat::default(), &Progress::new());
        confinement.check_unchanged(&key.unwrap()[0]).unwrap_err();
        confinement.check_url(Path::new("s3://b/books")).unwrap();
        confinement.check_url(Path::new("s3://b//backups/1")).unwrap_err();
    }
}
