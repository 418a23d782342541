//! `kv://..`: key ranges of a replicated store, as job inputs and outputs.
//!
//! `name.rs` parses URLs, `cutting.rs` splits a range, `reading.rs` reads a piece, `claiming.rs` claims an
//! output, and `writing.rs` writes it. While the store is unreachable or has no leader, reads are retried up
//! to a timeout. That is safe because a read at a fixed revision always has the same result.

mod claiming;
mod cutting;
mod name;
pub(super) mod pairs;
mod reading;
mod writing;

use std::collections::BTreeMap;
use std::io::Read;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};

use synod_base::{Revision, lock};
use synod_client::{Advice, ClientError, Consistency, Header, Kv, Session};
use synod_jobs::input::{InputFile, InputStore};
use synod_jobs::{Framing, InputFormat, JobError, Progress};
use synod_request::RequestError;
use synod_state::kv::{KeyRange, RangeRequest, RangeResult, Refusal};
use tokio::runtime::Handle;

use crate::retry::{RETRY_TIMEOUT, is_transient, retry_while};
use name::KeysName;
pub(crate) use name::{SCHEME, input_range, input_revision, output_range};

/// The key ranges that one job reads.
pub(crate) struct KeyRanges<K: Kv> {
    open: Open<K>,
    /// Opened on first use.
    kv: OnceLock<(K, Handle)>,
    /// The revision for all ranges that specify none, fixed when the first of them is split.
    frozen: Mutex<Option<Revision>>,
    /// The liveness sessions of the local jobs that are writing, by job name.
    claims: Mutex<BTreeMap<String, Session<K>>>,
    /// The only ranges that may be read as input; `None`: any.
    readable: Option<Vec<KeyRange>>,
}

/// Gives a store, and the runtime that its client needs, for the name that is to be read.
type Open<K> = Box<dyn Fn(&Path) -> Result<(K, Handle), JobError> + Send + Sync>;

impl<K: Kv> KeyRanges<K> {
    pub(crate) fn new(
        open: impl Fn(&Path) -> Result<(K, Handle), JobError> + Send + Sync + 'static,
    ) -> Self {
        let (kv, frozen, claims) = (OnceLock::new(), Mutex::default(), Mutex::default());
        KeyRanges { open: Box::new(open), kv, frozen, claims, readable: None }
    }

    /// Refuses to read any keys but those of these inputs.
    pub(crate) fn restricted_to(self, inputs: &[PathBuf]) -> Self {
        let readable = inputs.iter().filter_map(|input| input_range(input)).collect();
        KeyRanges { readable: Some(readable), ..self }
    }

    /// Parses the name of an input or of a split, if it may be read.
    fn parse_input(&self, name: &Path) -> Result<KeysName, JobError> {
        let parsed = KeysName::parse(name)?;
        if self.readable.as_ref().is_none_or(|all| all.iter().any(|one| parsed.is_within(one))) {
            return Ok(parsed);
        }
        let what = "these keys are not among the job's inputs: submit the job again".to_owned();
        Err(JobError::Store { name: name.to_owned(), what, permanent: true })
    }

    fn store(&self, name: &Path) -> Result<(K, Handle), JobError> {
        if let Some(found) = self.kv.get() {
            return Ok(found.clone());
        }
        // If two threads race, one client is discarded.
        let opened = (self.open)(name)?;
        Ok(self.kv.get_or_init(|| opened).clone())
    }
}

impl<K: Kv> InputStore for KeyRanges<K> {
    fn list(
        &self,
        name: &Path,
        format: &InputFormat,
        progress: &Progress,
    ) -> Result<Vec<InputFile>, JobError> {
        let KeysName { range, revision } = self.parse_input(name)?;
        let (kv, runtime) = self.store(name)?;
        let mut frozen = lock(&self.frozen);
        let per_piece = cutting::Most::of(format);
        let cut = cutting::cut(&kv, range, revision.or(*frozen), per_piece, progress);
        let (at, pieces) = runtime.block_on(cut).map_err(|error| job_error(name, &error))?;
        progress.check_cancelled()?;
        if revision.is_none() {
            *frozen = Some(at);
        }
        Ok(pieces)
    }

    fn open(&self, input: &InputFile, range: Range<u64>) -> Result<Box<dyn Read + Send>, JobError> {
        assert_eq!(range.start, 0, "a key range is read from its beginning");
        let KeysName { range, revision } = self.parse_input(&input.path)?;
        let revision = revision.ok_or_else(|| JobError::BadSpec {
            what: format!(
                "{}: a split of a key range must specify a revision",
                input.path.display()
            ),
        })?;
        let store = self.store(&input.path)?;
        Ok(Box::new(reading::PairReader::new(store, input.path.clone(), range, revision)))
    }

    fn check_unchanged(&self, _: &InputFile) -> Result<(), JobError> {
        // The data at a revision is immutable.
        Ok(())
    }

    fn framing(&self) -> Option<Framing> {
        Some(Framing::Pairs)
    }
}

/// Reads; tries again for a while if that may help.
async fn read<K: Kv>(kv: &K, request: RangeRequest) -> Result<(Header, RangeResult), ClientError> {
    let ask = || kv.range(request.clone(), Consistency::Linearizable);
    retry_while(ask, |error| is_transient(error) && !is_too_large(error), RETRY_TIMEOUT).await
}

/// Whether the response exceeded the client's size limit, so that fewer keys may succeed.
fn is_too_large(error: &ClientError) -> bool {
    matches!(error, ClientError::Status { message, .. } if message.contains("too large"))
}

/// Converts a client error into a user-facing one.
fn job_error(name: &Path, error: &ClientError) -> JobError {
    let (what, permanent) = match error {
        ClientError::Request(RequestError::Refused(Refusal::Compacted { compacted })) => (
            format!(
                "the requested revision was compacted, as were all revisions before {}: retain \
                 history for the duration of the job, or omit the revision",
                compacted.0
            ),
            true,
        ),
        ClientError::Request(RequestError::Refused(Refusal::FutureRevision { current })) => (
            format!(
                "the requested revision is in the future: the key-value store is at revision {}",
                current.0
            ),
            true,
        ),
        error => (
            format!("cannot read from the key-value store: {error}"),
            error.advice() == Advice::Fix,
        ),
    };
    JobError::Store { name: name.to_owned(), what, permanent }
}
