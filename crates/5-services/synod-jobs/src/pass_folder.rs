//! The folder `.NAME.passes` beside an output, on disk or in a store. It is removed when dropped.

use crate::commit::create_parents;
use crate::error::JobError;
use crate::output_store::DirectoryStore;
use crate::spec::JobSpec;
use crate::stores::Stores;
use std::ffi::OsString;
use std::path::PathBuf;
use synod_base::teams;

pub(crate) const PASSES_SUFFIX: &str = ".passes";

pub(crate) struct PassFolder<'a> {
    pub path: PathBuf,
    store: Option<&'a dyn DirectoryStore>,
}

impl<'a> PassFolder<'a> {
    /// Fails if the output or the folder exists.
    pub fn create(spec: &JobSpec, stores: &'a Stores) -> Result<Self, JobError> {
        if spec.output_is_in_store() {
            return PassFolder::claim(spec, stores);
        }
        let output = &spec.output;
        if output.symlink_metadata().is_ok() {
            return Err(JobError::OutputExists { path: output.clone() });
        }
        let mut name = OsString::from(".");
        name.push(output.file_name().unwrap_or_default());
        name.push(PASSES_SUFFIX);
        let path = output.with_file_name(name);
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        if let Some(parent) = parent {
            create_parents(output, parent)?;
        }
        std::fs::create_dir(&path).map_err(|error| JobError::output(&path, error))?;
        Ok(PassFolder { path, store: None })
    }

    fn claim(spec: &JobSpec, stores: &'a Stores) -> Result<Self, JobError> {
        let (job, output) = (&spec.job, spec.output.to_string_lossy());
        let store = stores.output_of(&spec.output).ok().flatten();
        let Some(store) = store.filter(|store| store.directories().is_some()) else {
            let what = format!(
                "job `{job}` runs in multiple passes: its output must be a directory, not {output}"
            );
            return Err(JobError::BadSpec { what });
        };
        store.check(spec)?;
        store.check_absent(&spec.output)?;
        let (parent, name) = output.trim_end_matches('/').rsplit_once('/').unwrap_or_default();
        // In the root, a team may write only the names that start with its prefix.
        let is_teams = parent.ends_with(":/") && teams::owner(name.as_bytes()).is_some();
        let dot = if is_teams { "" } else { "." };
        let path = PathBuf::from(format!("{parent}/{dot}{name}{PASSES_SUFFIX}"));
        store.claim(&path, None)?;
        Ok(PassFolder { path, store: store.directories() })
    }
}

impl Drop for PassFolder<'_> {
    fn drop(&mut self) {
        // A leftover folder wastes space, and the next job with this output reports it.
        match self.store {
            Some(store) => drop(store.remove_directory(&self.path)),
            None => drop(std::fs::remove_dir_all(&self.path)),
        }
    }
}
