//! Local files, except those that jobs must not use, such as the storage of the node that runs them.

use std::io::Read;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::error::JobError;
use crate::framing::InputFormat;
use crate::input::{InputFile, InputStore, LocalFiles, local_path};
use crate::progress::Progress;

/// [`LocalFiles`] without these files and directories. Symbolic links are resolved on both sides.
#[derive(Clone, Default)]
pub(crate) struct UnprotectedFiles {
    pub(crate) protected: Vec<PathBuf>,
}

impl UnprotectedFiles {
    /// Fails if the path, which need not exist, is or lies in a protected one.
    pub(crate) fn check(&self, name: &Path) -> Result<(), JobError> {
        if self.protected.is_empty() {
            return Ok(());
        }
        let existing = local_path(name).ancestors().find_map(|path| path.canonicalize().ok());
        let mut protected = self.protected.iter().filter_map(|path| path.canonicalize().ok());
        if !existing.is_some_and(|existing| protected.any(|path| existing.starts_with(path))) {
            return Ok(());
        }
        let what = "jobs cannot access the files of a node's data directory; to read keys, use a \
                    kv:// input";
        Err(JobError::Store { name: name.to_owned(), what: what.into(), permanent: true })
    }
}

impl InputStore for UnprotectedFiles {
    fn list(
        &self,
        name: &Path,
        format: &InputFormat,
        progress: &Progress,
    ) -> Result<Vec<InputFile>, JobError> {
        let files = LocalFiles.list(name, format, progress)?;
        files.iter().try_for_each(|file| self.check(&file.path))?;
        Ok(files)
    }

    /// Checked again, because a job's user can write its plan.
    fn open(&self, input: &InputFile, range: Range<u64>) -> Result<Box<dyn Read + Send>, JobError> {
        self.check(&input.path)?;
        LocalFiles.open(input, range)
    }

    fn check_unchanged(&self, input: &InputFile) -> Result<(), JobError> {
        LocalFiles.check_unchanged(input)
    }
}
