//! `s3://..`: objects in S3-compatible stores, as job inputs and outputs.
//!
//! `name.rs` parses URLs, `listing.rs` finds objects, `reading.rs` reads one, and `writing.rs` and
//! `uploading.rs` write output. The endpoint and credentials come from the usual environment variables
//! (`settings.rs`) of the process that reads or writes, which on a cluster is each node. `bucket.rs` wraps
//! the client, and `http.rs` is its transport.

mod bucket;
mod folder;
mod http;
mod keys;
mod listing;
mod multipart;
mod name;
mod reading;
mod settings;
mod signing;
mod status;
#[cfg(test)]
mod tests;
mod uploading;
mod writing;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use object_store::{BackoffConfig, RetryConfig};
use synod_base::lock;
use synod_jobs::input::{InputFile, InputStore};
use synod_jobs::{InputFormat, JobError, Progress};
use tokio::runtime::Handle;

use bucket::Bucket;
use name::ObjectName;
pub(crate) use name::SCHEME;
use settings::Variables;

/// The buckets that one job reads and writes.
pub(crate) struct Buckets {
    runtime: Runtime,
    /// The endpoint and credentials.
    variables: Variables,
    limits: Limits,
    /// Opened on first use.
    open: Mutex<BTreeMap<String, Arc<Bucket>>>,
}

/// How long a store may take.
#[derive(Clone, Copy, Debug)]
struct Limits {
    /// For an answer.
    http: http::Limits,
    /// How long a failed or conflicting request is retried.
    retry_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { http: http::Limits::default(), retry_timeout: Duration::from_secs(30) }
    }
}

/// Gives the runtime that clients run on.
type Runtime = Box<dyn Fn() -> io::Result<Handle> + Send + Sync>;

impl Buckets {
    pub(crate) fn new(runtime: impl Fn() -> io::Result<Handle> + Send + Sync + 'static) -> Self {
        Buckets::with(settings::of_process(), Limits::default(), runtime)
    }

    fn with(
        variables: Variables,
        limits: Limits,
        runtime: impl Fn() -> io::Result<Handle> + Send + Sync + 'static,
    ) -> Self {
        Buckets { runtime: Box::new(runtime), variables, limits, open: Mutex::default() }
    }

    /// The bucket that a name is in.
    fn bucket(&self, name: &Path, object: &ObjectName) -> Result<(Arc<Bucket>, Handle), JobError> {
        let runtime = (self.runtime)().map_err(|error| JobError::io("read", name, error))?;
        let mut open = lock(&self.open);
        if let Some(found) = open.get(&object.bucket) {
            return Ok((found.clone(), runtime));
        }
        let Limits { http, retry_timeout } = self.limits;
        let backoff = BackoffConfig { max_backoff: LONGEST_PAUSE, ..BackoffConfig::default() };
        let retry = RetryConfig { backoff, max_retries: TRIES, retry_timeout };
        let failed = |what| JobError::Store { name: name.to_owned(), what, permanent: true };
        let http = http::Http { limits: http, ..http::Http::default() };
        let client = settings::client(&self.variables, &object.bucket).map_err(failed)?;
        let client = client.with_http_connector(http.clone()).with_retry(retry).build();
        let client = client.map_err(|error| failed(error.to_string()))?;
        http.credentials.get_or_init(|| Arc::downgrade(client.credentials()));
        let has_key = self.variables.contains_key("AWS_ACCESS_KEY_ID");
        let found = Arc::new(Bucket { client, has_key });
        open.insert(object.bucket.clone(), found.clone());
        Ok((found, runtime))
    }
}

impl InputStore for Buckets {
    fn list(
        &self,
        name: &Path,
        format: &InputFormat,
        progress: &Progress,
    ) -> Result<Vec<InputFile>, JobError> {
        let object = ObjectName::parse(name)?;
        let (store, runtime) = self.bucket(name, &object)?;
        runtime.block_on(listing::list(&store, name, &object, format, progress))
    }

    fn open(&self, input: &InputFile, range: Range<u64>) -> Result<Box<dyn Read + Send>, JobError> {
        let object = ObjectName::parse(&input.path)?;
        let bucket = self.bucket(&input.path, &object).map_err(worker_local_error)?;
        Ok(Box::new(reading::ObjectReader::new(bucket, input, object.key, range)))
    }

    fn check_unchanged(&self, _: &InputFile) -> Result<(), JobError> {
        // Every read was conditional on the version seen at planning.
        Ok(())
    }
}

/// Makes a store error retryable. The store worked at planning, so a worker with a different environment may
/// succeed.
fn worker_local_error(error: JobError) -> JobError {
    match error {
        JobError::Store { name, what, .. } => JobError::Store { name, what, permanent: false },
        error => error,
    }
}

/// High enough that the retry timeout is always reached first.
const TRIES: usize = 1_000;
/// The maximum backoff.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
