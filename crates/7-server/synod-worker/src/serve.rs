//! Serves this worker's map outputs and attempt logs.
//!
//! Outputs are at `GET /jobs/v1/<job>/map/<task>/<attempt>?partitions=<first>-<last>`, with `&ahead` for a
//! prefetch. Logs are at `GET /jobs/v1/<job>/log/<task>/<attempt>`.
//!
//! Job, task and attempt must parse as IDs, so no client-supplied path reaches the file system. Files are
//! read in chunks on blocking threads, so a slow client holds no thread.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::{Range, RangeInclusive};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{FromRequestParts, Path as PathParts, RawQuery, Request, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use bytes::Bytes;
use synod_jobs::JobError;
use synod_jobs::cluster::shuffle::map_file_name;
use synod_jobs::cluster::{JobId, TaskId, TaskKind};
use synod_jobs::run::file::read_index;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::access::{AccessError, JobAccess};
use super::fetch::READ_TIMEOUT;
use super::folders::folder_of;
use super::task_log::read_log;

/// Under which map outputs are served.
const PREFIX: &str = "/jobs/v1/";
/// The query suffix that marks a prefetch.
const AHEAD: &str = "&ahead";
/// Maximum concurrent reads; further requests wait, then get status 503.
const MAX_READERS: usize = 64;
/// A separate limit for prefetches, so that they cannot starve running reduces.
const MAX_AHEAD_READERS: usize = 32;
/// How long a request waits for a permit; shorter than the client's read timeout.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Delays the error response when this process is out of resources such as file descriptors. The output is
/// intact, but a client considers it lost after three failed tries.
const EXHAUSTION_PAUSE: Duration = PERMIT_TIMEOUT;
const _: () =
    assert!(PERMIT_TIMEOUT.as_secs() + EXHAUSTION_PAUSE.as_secs() <= READ_TIMEOUT.as_secs());
/// Bytes read and sent at once.
const PIECE_BYTES: usize = 256 << 10;

/// The path of a partition of a map output, for the reduce that wants it now.
pub(super) fn path_of(job: &JobId, map: TaskId, attempt: u32, partition: u32) -> String {
    format!("{PREFIX}{job}/map/{map}/{attempt}?partitions={partition}-{partition}")
}

/// The path for prefetching a non-empty range of partitions of a map output.
pub(super) fn path_ahead_of(
    job: &JobId,
    map: TaskId,
    attempt: u32,
    partitions: Range<u32>,
) -> String {
    let (first, last) = (partitions.start, partitions.end.saturating_sub(1));
    format!("{PREFIX}{job}/map/{map}/{attempt}?partitions={first}-{last}{AHEAD}")
}

/// The map outputs of this worker. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct JobFiles {
    folder: Arc<PathBuf>,
    access: JobAccess,
    /// The one that this worker registers.
    address: Arc<str>,
    readers: Arc<Semaphore>,
    ahead_readers: Arc<Semaphore>,
}

/// The attempt that a path names, of a job that the client may read.
#[derive(Debug)]
struct Attempt {
    job: JobId,
    task: TaskId,
    attempt: u32,
}

/// What is wanted of a map output.
#[derive(Debug, PartialEq, Eq)]
struct Partitions {
    partitions: RangeInclusive<u32>,
    /// No reduce waits for them yet.
    ahead: bool,
}

impl JobFiles {
    /// Serves from `folder`, which has a subfolder for each job.
    pub(super) fn new(folder: PathBuf, access: JobAccess, address: &str) -> Self {
        let [readers, ahead_readers] =
            [MAX_READERS, MAX_AHEAD_READERS].map(|most| Arc::new(Semaphore::new(most)));
        JobFiles {
            folder: Arc::new(folder),
            access,
            address: address.into(),
            readers,
            ahead_readers,
        }
    }

    /// The routes for map outputs and logs.
    pub(super) fn routes(self) -> Router {
        let files = Router::new()
            .route("/{job}/map/{task}/{attempt}", any(output))
            .route("/{job}/log/{task}/{attempt}", any(log))
            .fallback(async || refuse(StatusCode::BAD_REQUEST))
            .layer(from_fn(only_get));
        Router::new().nest(PREFIX, files).with_state(self)
    }
}

async fn only_get(request: Request, next: Next) -> Response {
    match *request.method() {
        Method::GET => next.run(request).await,
        _ => refuse(StatusCode::METHOD_NOT_ALLOWED),
    }
}

async fn output(
    State(files): State<JobFiles>,
    Attempt { job, task, attempt }: Attempt,
    RawQuery(query): RawQuery,
) -> Response {
    let wanted = query.as_deref().and_then(parse_partitions);
    let Some(Partitions { partitions, ahead }) = wanted.filter(|_| task.kind == TaskKind::Map)
    else {
        return refuse(StatusCode::BAD_REQUEST);
    };
    let readers = if ahead { &files.ahead_readers } else { &files.readers };
    let Some(permit) = permit_of(readers).await else {
        return refuse(StatusCode::SERVICE_UNAVAILABLE);
    };
    let path = folder_of(&files.folder, &job).join(map_file_name(task, attempt));
    answer_output(path, partitions, permit).await
}

async fn log(
    State(files): State<JobFiles>,
    Attempt { job, task, attempt }: Attempt,
    RawQuery(query): RawQuery,
) -> Response {
    if query.is_some_and(|query| !query.is_empty()) {
        return refuse(StatusCode::BAD_REQUEST);
    }
    let Some(_permit) = permit_of(&files.readers).await else {
        return refuse(StatusCode::SERVICE_UNAVAILABLE);
    };
    answer_log(folder_of(&files.folder, &job), task, attempt).await
}

async fn permit_of(readers: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    let permit = tokio::time::timeout(PERMIT_TIMEOUT, readers.clone().acquire_owned());
    permit.await.ok()?.ok()
}

async fn answer_log(folder: PathBuf, task: TaskId, attempt: u32) -> Response {
    let read = synod_net::blocking::run_for_client(move || read_log(&folder, task, attempt)).await;
    let log = match read {
        Ok(Ok(Some(log))) => log,
        Ok(Ok(None)) => return refuse(StatusCode::NOT_FOUND),
        Ok(Err(error)) => {
            tracing::warn!("jobs: cannot read a task's log: {error}");
            return refuse(StatusCode::INTERNAL_SERVER_ERROR);
        }
        Err(_) => return refuse(StatusCode::INTERNAL_SERVER_ERROR),
    };
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8")),
        // A browser must treat a log as plain text, whatever it contains.
        (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    ];
    (headers, Body::from(log)).into_response()
}

async fn answer_output(
    path: PathBuf,
    partitions: RangeInclusive<u32>,
    permit: OwnedSemaphorePermit,
) -> Response {
    let opened = synod_net::blocking::run_for_client(move || open(&path, &partitions)).await;
    let (file, left) = match opened {
        Ok(Ok(Some(opened))) => opened,
        Ok(Ok(None)) => return refuse(StatusCode::NOT_FOUND),
        Ok(Err(error)) => {
            tracing::warn!("jobs: cannot serve a map output: {error}");
            if error.is_resource_exhausted() {
                // Delay the client's retry, without blocking other readers.
                drop(permit);
                tokio::time::sleep(EXHAUSTION_PAUSE).await;
                return refuse(StatusCode::SERVICE_UNAVAILABLE);
            }
            return refuse(StatusCode::GONE);
        }
        Err(_) => return refuse(StatusCode::INTERNAL_SERVER_ERROR),
    };
    let pieces = Pieces { file, left, _permit: permit };
    let stream = futures_util::stream::try_unfold(pieces, |mut pieces| async move {
        let read = synod_net::blocking::run_for_client(move || pieces.next().map(|p| (p, pieces)));
        let (piece, pieces) = read.await.map_err(io::Error::other)??;
        Ok::<_, io::Error>(piece.map(|bytes| (bytes, pieces)))
    });
    ([(CONTENT_LENGTH, HeaderValue::from(left))], Body::from_stream(stream)).into_response()
}

/// A file, positioned at a section, and the bytes to send of it.
struct Pieces {
    file: File,
    left: u64,
    _permit: OwnedSemaphorePermit,
}

impl Pieces {
    fn next(&mut self) -> io::Result<Option<Bytes>> {
        if self.left == 0 {
            return Ok(None);
        }
        let take = self.left.min(PIECE_BYTES as u64) as usize;
        let mut piece = vec![0; take];
        self.file.read_exact(&mut piece)?;
        self.left -= take as u64;
        Ok(Some(piece.into()))
    }
}

/// Opens the file at the start of these contiguous partitions, and returns their total length; `None` if the
/// file or a partition does not exist.
fn open(path: &Path, partitions: &RangeInclusive<u32>) -> Result<Option<(File, u64)>, JobError> {
    if !path.is_file() {
        return Ok(None);
    }
    let index = read_index(path)?;
    let (first, last) = (*partitions.start() as usize, *partitions.end() as usize);
    let Some(sections) = index.sections.get(first..=last) else { return Ok(None) };
    let Some(begin) = sections.first().map(|section| section.offset) else { return Ok(None) };
    let io = |error| JobError::io("open", path, error);
    let mut file = File::open(path).map_err(io)?;
    file.seek(SeekFrom::Start(begin)).map_err(io)?;
    Ok(Some((file, sections.iter().map(|section| section.bytes).sum())))
}

impl FromRequestParts<JobFiles> for Attempt {
    type Rejection = Response;

    /// Rejects anything but valid job, task and attempt IDs.
    async fn from_request_parts(parts: &mut Parts, files: &JobFiles) -> Result<Self, Response> {
        let names = PathParts::<[String; 3]>::from_request_parts(parts, files).await;
        let named = names.ok().and_then(|PathParts([job, task, attempt])| {
            let attempt = number(&attempt)?;
            Some(Attempt { job: job.parse().ok()?, task: task.parse().ok()?, attempt })
        });
        let named = named.ok_or_else(|| refuse(StatusCode::BAD_REQUEST))?;
        files
            .access
            .check(parts, &named.job, &files.address)
            .await
            .map_err(AccessError::into_response)?;
        Ok(named)
    }
}

fn parse_partitions(query: &str) -> Option<Partitions> {
    let partitions = query.strip_prefix("partitions=")?;
    let (partitions, ahead) = match partitions.strip_suffix(AHEAD) {
        Some(partitions) => (partitions, true),
        None => (partitions, false),
    };
    let (first, last) = partitions.split_once('-')?;
    let partitions = number(first)?..=number(last)?;
    let is_some = !partitions.is_empty() && *partitions.end() < u32::MAX;
    is_some.then_some(Partitions { partitions, ahead })
}

fn number(text: &str) -> Option<u32> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

fn refuse(status: StatusCode) -> Response {
    let reason = status.canonical_reason().unwrap_or("refused");
    (status, Body::from(format!("{reason}\n"))).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    use tower::ServiceExt;

    async fn ask(files: &JobFiles, method: Method, path: &str) -> StatusCode {
        let request = axum::http::Request::builder().method(method).uri(path);
        let request = request.body(Body::empty()).unwrap();
        files.clone().routes().oneshot(request).await.unwrap().status()
    }

    #[tokio::test]
    async fn only_well_formed_names_are_looked_up() {
        let folder = tempfile::tempdir().unwrap();
        let files = JobFiles::new(folder.path().to_owned(), JobAccess::Open, "");
        let job: JobId = "ab-1".parse().unwrap();
        let map = TaskId::map(3);
        for path in [
            path_of(&job, map, 2, 9),
            path_ahead_of(&job, map, 2, 9..12),
            "/jobs/v1/ab-1/log/r000003/2".to_owned(),
        ] {
            assert_eq!(ask(&files, Method::GET, &path).await, StatusCode::NOT_FOUND, "{path}");
            for other in [Method::HEAD, Method::POST] {
                let refused = ask(&files, other, &path).await;
                assert_eq!(refused, StatusCode::METHOD_NOT_ALLOWED, "{path}");
            }
        }
        for path in [
            "../map/m000003/2?partitions=9-9",
            "%2e%2e/map/m000003/2?partitions=9-9",
            "%2e%2e%2fx/map/m000003/2?partitions=9-9",
            "%ff/map/m000003/2?partitions=9-9",
            "ab-1/map/r000003/2?partitions=9-9",
            "ab-1/map/../2?partitions=9-9",
            "ab-1/map/m000003/+2?partitions=9-9",
            "ab-1/map/m000003/2/3?partitions=9-9",
            "ab-1/map/m000003/2?partitions=-9-9",
            "ab-1/map/m000003/2?partitions=9",
            "ab-1/map/m000003/2?partitions=9-8",
            "ab-1/map/m000003/2?partitions=9-4294967295",
            "ab-1/map/m000003/2?partitions=9-99999999999",
            "ab-1/map/m000003/2",
            "ab-1/map/m000003/2?&ahead",
            "ab-1/map/m000003/2?partitions=9-9&",
            "ab-1/map/m000003/2?partitions=9-9&ahead&ahead",
            "ab-1/log/r000003/2?&ahead",
            "?partitions=9-9",
            "ab-1/log/r000003/2?partitions=9-9",
            "ab-1/log/../2",
            "ab-1/log/r000003/2/..",
            "ab-1/other/r000003/2",
        ] {
            let answer = ask(&files, Method::GET, &format!("{PREFIX}{path}")).await;
            assert_eq!(answer, StatusCode::BAD_REQUEST, "{path}");
        }
    }

    #[test]
    fn partitions_are_asked_for_by_the_first_and_the_last() {
        let query = |path: String| parse_partitions(path.split_once('?').unwrap().1).unwrap();
        let (job, map): (JobId, _) = ("ab-1".parse().unwrap(), TaskId::map(3));
        let now = query(path_of(&job, map, 2, 9));
        assert_eq!(now, Partitions { partitions: 9..=9, ahead: false });
        let ahead = query(path_ahead_of(&job, map, 2, 9..12));
        assert_eq!(ahead, Partitions { partitions: 9..=11, ahead: true });
    }

    #[tokio::test]
    async fn who_fetches_ahead_keeps_no_reduce_waiting_not_even_with_a_share_of_one_partition() {
        let folder = tempfile::tempdir().unwrap();
        let files = JobFiles::new(folder.path().to_owned(), JobAccess::Open, "");
        let (job, map): (JobId, _) = ("ab-1".parse().unwrap(), TaskId::map(3));
        let answered = async |path: String| ask(&files, Method::GET, &path).await;
        let free = || (files.readers.available_permits(), files.ahead_readers.available_permits());
        let (reduces, ahead) = (MAX_READERS as u32, MAX_AHEAD_READERS as u32);
        // With none of the others' permits left each finds out that there is no such file.
        let taken = files.readers.try_acquire_many(reduces).unwrap();
        assert_eq!(answered(path_ahead_of(&job, map, 2, 9..10)).await, StatusCode::NOT_FOUND);
        drop(taken);
        let taken = files.ahead_readers.try_acquire_many(ahead).unwrap();
        assert_eq!(answered(path_of(&job, map, 2, 9)).await, StatusCode::NOT_FOUND);
        drop(taken);
        assert_eq!(free(), (MAX_READERS, MAX_AHEAD_READERS), "and gives its own back");
    }

    #[test]
    fn who_asks_a_process_without_file_descriptors_comes_back_and_meanwhile_others_may_read() {
        const INSIDE: &str = "SYNOD_TEST_WITHOUT_DESCRIPTORS";
        if std::env::var_os(INSIDE).is_some() {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
            runtime.unwrap().block_on(asks_without_descriptors());
            return;
        }
        // The limit is a process's: here it is another one of this program.
        let mut command = std::process::Command::new(std::env::current_exe().unwrap());
        let name = "serve::tests::who_asks_a_process_without_file_descriptors_comes_back_and_meanwhile_\
                    others_may_read";
        command.args(["--exact", name, "--nocapture"]).env(INSIDE, "1");
        let output = command.output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && stdout.contains("1 passed"), "{output:?}");
    }

    async fn asks_without_descriptors() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("m000003-2.run");
        std::fs::write(&path, "it is no run").unwrap();
        let readers = Arc::new(Semaphore::new(1));
        let ask = || {
            let permit = readers.clone().try_acquire_owned().unwrap();
            tokio::spawn(answer_output(path.clone(), 0..=0, permit))
        };
        let limit = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: Some(0), ..limit }).unwrap();
        let asked = ask();
        while readers.available_permits() == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(!asked.is_finished(), "it is kept waiting, others are not");
        setrlimit(Resource::Nofile, limit).unwrap();
        assert_eq!(ask().await.unwrap().status(), StatusCode::GONE);
        assert_eq!(asked.await.unwrap().status(), StatusCode::SERVICE_UNAVAILABLE);
    }
}
