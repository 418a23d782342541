//! Commits the output of a cluster job to a folder or a store, like Hadoop's `OutputCommitter`. Every step
//! is idempotent, so a new coordinator can repeat it. Folder operations are in `output.rs`.

use crate::cluster::names::JobId;
use crate::cluster::output::{self, Winner};
use crate::cluster::staged;
use crate::commit::{JobStats, Manifest, sync_names};
use crate::error::JobError;
use crate::output_store::{AttemptStore, OutputStore, Publication};
use crate::progress::Progress;
use crate::spec::JobSpec;
use crate::stores::Stores;
use std::path::PathBuf;

/// Where a job's output goes.
pub struct Destination<'a> {
    spec: &'a JobSpec,
    job: &'a JobId,
    folder: PathBuf,
    store: Option<&'a dyn OutputStore>,
    /// If the store has this, `folder` is not used.
    attempts: Option<&'a dyn AttemptStore>,
}

impl<'a> Destination<'a> {
    /// Resolves the output that a job's spec names.
    pub fn of(spec: &'a JobSpec, job: &'a JobId, stores: &'a Stores) -> Result<Self, JobError> {
        let store = stores.output_of(&spec.output)?;
        let attempts = store.and_then(OutputStore::for_attempts);
        if store.is_some() && attempts.is_none() && spec.staging_folder.is_none() {
            return Err(no_staging_folder(spec));
        }
        let folder = spec.working_folder(job);
        if attempts.is_none() {
            stores.local.check(&folder)?;
        }
        Ok(Destination { spec, job, folder, store, attempts })
    }

    /// Fails if the output exists.
    pub fn check_absent(&self) -> Result<(), JobError> {
        if let Some(store) = self.store {
            store.check(self.spec)?;
            store.check_absent(&self.spec.output)?;
        }
        if self.attempts.is_some() { Ok(()) } else { output::check_absent(&self.folder) }
    }

    /// Creates the output and marks it as owned by the job.
    pub fn create(&self) -> Result<(), JobError> {
        if let Some(store) = self.store {
            store.claim(&self.spec.output, Some(self.job))?;
        }
        if self.attempts.is_some() { Ok(()) } else { output::create(&self.folder, self.job) }
    }

    /// Publishes the winners' files. It can be cancelled until the output is visible as complete; after
    /// that it ignores cancellation. Call [`Destination::remove_temporary`] afterwards.
    pub fn commit(
        &self,
        winners: &[Winner],
        account: &JobStats,
        progress: &Progress,
    ) -> Result<Manifest, JobError> {
        let Some(store) = self.store else {
            return output::commit(self.spec, self.job, winners, account, progress);
        };
        let (output, mark) = (self.spec.output.as_path(), self.job.to_string());
        if let Some(manifest) = store.published(output, &mark)? {
            return Ok(manifest);
        }
        if let Some(attempts) = self.attempts {
            let (manifest, renames) = staged::plan_commit(self.spec, self.job, winners, account)?;
            progress.step()?;
            return attempts.commit(output, &mark, renames, &manifest).map(|()| manifest);
        }
        let staged = JobSpec { output: self.folder.clone(), ..self.spec.clone() };
        let manifest = output::commit(&staged, self.job, winners, account, progress)?;
        let folder = self.folder.as_path();
        let files = Publication { output, mark: &mark, folder, manifest: &manifest };
        store.publish(&files, progress)?;
        Ok(manifest)
    }

    /// Removes the temporary files of a committed output. A failure does not affect the output.
    pub fn remove_temporary(&self, progress: &Progress) -> Result<(), JobError> {
        match self.store {
            Some(_) if self.attempts.is_some() => self.clean(progress).map(drop),
            Some(_) => self.remove_folder(),
            None => output::remove_temporary(&self.folder, self.job, progress),
        }
    }

    /// Removes the output if the job owns it and it is incomplete. If a deposed coordinator has completed
    /// it meanwhile, the job has succeeded: nothing is removed and the manifest is returned. Call
    /// [`Destination::remove_temporary`] in that case.
    pub fn clean(&self, progress: &Progress) -> Result<Option<Manifest>, JobError> {
        let found = match self.store {
            Some(store) => {
                if self.attempts.is_none() {
                    // This makes a concurrent commit fail. Files that cannot be removed only waste space.
                    let _ = self.remove_folder();
                }
                store.clean(&self.spec.output, &self.job.to_string(), progress)?
            }
            None => output::clean(&self.folder, self.job, progress)?,
        };
        if found.is_some() && self.store.is_none() && self.spec.sync_output {
            // The process that committed may have died before this step.
            sync_names(&self.folder)?;
        }
        Ok(found)
    }

    /// The staging folder is named after the job, so no other job uses it.
    fn remove_folder(&self) -> Result<(), JobError> {
        match std::fs::remove_dir_all(&self.folder) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(JobError::io("remove", &self.folder, error))
            }
            _ => Ok(()),
        }
    }
}

/// The error for a cluster job that writes to a store but has no staging folder.
pub fn no_staging_folder(spec: &JobSpec) -> JobError {
    let what = format!(
        "output {} requires a staging directory on a cluster, to hold part files until they are \
         published: use --staging DIR with a directory that all nodes can access",
        spec.output.display()
    );
    JobError::BadSpec { what }
}
