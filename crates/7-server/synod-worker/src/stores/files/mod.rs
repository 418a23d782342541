//! `synod://PATH`: the cluster's files as job inputs and outputs.

mod listing;
mod locality;
mod reading;
mod url;
mod writing;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_files::{FileError, Files};
use synod_jobs::JobError;
use synod_state::kv::KeyRange;

use super::Connection;
pub(crate) use locality::local_maps;
pub(crate) use url::{SCHEME, input_ranges, is_file_url, output_range};

/// The files of one job.
pub(super) struct ClusterFiles {
    connection: Arc<Connection>,
    /// If set, only files whose permission keys are in these ranges may be read.
    readable: Option<Vec<KeyRange>>,
}

impl ClusterFiles {
    pub fn new(connection: Arc<Connection>, inputs: Option<&[PathBuf]>) -> Self {
        let readable = inputs.map(|all| all.iter().flat_map(|url| input_ranges(url)).collect());
        ClusterFiles { connection, readable }
    }

    /// Blocks on a call that concerns this URL.
    fn wait<T>(
        &self,
        url: &Path,
        call: impl AsyncFnOnce(&Files) -> Result<T, FileError>,
    ) -> Result<T, JobError> {
        let (data, runtime) = self.connection.get(url)?;
        runtime.block_on(call(&data.files)).map_err(|error| job_error(url, &error))
    }
}

fn job_error(url: &Path, error: &FileError) -> JobError {
    let (path, what) = (url.to_owned(), error.to_string());
    match error {
        FileError::Exists(_) => JobError::OutputExists { path },
        FileError::Changed(_) => {
            JobError::InputChanged { path, what: "it was replaced or removed".into() }
        }
        FileError::UploadClosed => JobError::Store { name: path, what, permanent: false },
        _ => JobError::Store { name: path, what, permanent: !error.is_transient() },
    }
}
