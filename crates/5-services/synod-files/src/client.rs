//! [`Files`]: the operations on whole files, and the retries of all calls.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use synod_base::Wire;
use tokio::time::{Instant, sleep};

use crate::objects::{ListObjects, ObjectCall, Objects};
use crate::window::Window;
use crate::{
    Call, ContentId, Download, FileError, FileInfo, Layout, List, Page, Rename, Transport, Upload,
    Version,
};

/// A client for the files of a cluster. Clones share the transport. It needs a tokio runtime.
#[derive(Clone)]
pub struct Files {
    transport: Arc<dyn Transport>,
    window: Option<Arc<Window>>,
}

impl Files {
    /// Takes a [`Remote`](synod_client::Remote), for example.
    pub fn new(transport: impl Transport + 'static) -> Self {
        let window = transport.is_remote().then(|| Arc::new(Window::new()));
        Files { transport: Arc::new(transport), window }
    }

    /// The same files as S3 sees them.
    #[doc(hidden)]
    #[must_use]
    pub fn objects(&self) -> Objects {
        Objects { files: self.clone() }
    }

    pub(crate) fn layout(&self) -> Layout {
        self.transport.layout()
    }

    /// Starts an upload. Nothing is visible at the path until it has finished.
    pub async fn create(&self, path: &str) -> Result<Upload, FileError> {
        let (id, layout) = self.call(Call::Begin(path.into())).await?;
        Ok(Upload::new(self.clone(), Version { path: path.into(), id }, layout))
    }

    /// Creates or replaces a file whose contents are in memory.
    pub async fn put(&self, path: &str, contents: impl AsRef<[u8]>) -> Result<FileInfo, FileError> {
        let mut upload = self.create(path).await?;
        upload.write(contents.as_ref()).await?;
        upload.finish().await
    }

    /// The current version of a file.
    pub async fn stat(&self, path: &str) -> Result<FileInfo, FileError> {
        self.call(Call::Stat(path.into())).await
    }

    /// Like [`Files::stat`], with `None` for a missing file.
    pub async fn find(&self, path: &str) -> Result<Option<FileInfo>, FileError> {
        match self.stat(path).await {
            Err(FileError::NotFound(_)) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Reads those bytes of the range that this version has.
    #[must_use]
    pub fn read(&self, file: &FileInfo, range: Range<u64>) -> Download {
        Download::new(self.clone(), file.clone(), range)
    }

    /// Reads a whole file into memory.
    pub async fn get(&self, path: &str) -> Result<Bytes, FileError> {
        loop {
            match self.read(&self.stat(path).await?, 0..u64::MAX).collect().await {
                Err(FileError::Changed(_)) => {}
                result => return result,
            }
        }
    }

    /// One page of a listing.
    pub async fn list(&self, list: List) -> Result<Page, FileError> {
        self.call(Call::List(list)).await
    }

    /// This page and all that follow. A file that exists throughout is listed exactly once.
    pub fn pages(&self, first: List) -> BoxStream<'_, Result<Page, FileError>> {
        Box::pin(stream::try_unfold(Some(first), move |list| async move {
            let Some(list) = list else { return Ok(None) };
            let page = self.list(list.clone()).await?;
            let next = page.next.clone().map(|after| List { after, ..list });
            Ok(Some((page, next)))
        }))
    }

    /// Removes a file. Its space is freed within seconds.
    pub async fn remove(&self, path: &str) -> Result<(), FileError> {
        self.remove_versions(&[self.stat(path).await?]).await
    }

    /// Removes up to a page of files in one step, except for those that have been replaced.
    pub async fn remove_versions(&self, files: &[FileInfo]) -> Result<(), FileError> {
        match files {
            [] => Ok(()),
            _ => self.command(Call::Remove(files.iter().map(FileInfo::version).collect())).await,
        }
    }

    /// Removes all files below a directory, page by page, and returns their number. After an error, some of
    /// them may be gone.
    pub async fn remove_below(&self, directory: &str) -> Result<u64, FileError> {
        let (mut next, mut count) = (Some(String::new()), 0);
        while let Some(after) = next {
            let page = self.list_with_markers(List { after, ..List::below(directory) }).await?;
            self.remove_versions(&page.files).await?;
            (next, count) = (page.next, count + page.files.len() as u64);
        }
        Ok(count)
    }

    /// One page of all files with the prefix, including those whose path ends with a slash.
    #[doc(hidden)]
    pub async fn list_with_markers(&self, list: List) -> Result<Page, FileError> {
        Call::List(list.clone()).check()?;
        let all = ListObjects::below(&list.prefix, list.after.clone());
        match self.objects().list(ListObjects { limit: list.limit, ..all }).await {
            Ok(page) => {
                let files = page.objects.into_iter().map(|object| object.file).collect();
                Ok(Page { files, directories: Vec::new(), next: page.next })
            }
            Err(FileError::NoBucket(_)) => Ok(Page::default()),
            // A node of format 3 has no markers.
            Err(FileError::Invalid(_)) => self.list(List { is_recursive: true, ..list }).await,
            Err(error) => Err(error),
        }
    }

    /// Moves files atomically, without copying their contents.
    pub async fn rename(&self, rename: Rename) -> Result<(), FileError> {
        self.command(Call::Rename(rename)).await
    }

    /// Whether this process stores the byte at this offset. That is only possible inside a node.
    pub async fn is_local(&self, id: ContentId, layout: Layout, offset: u64) -> bool {
        self.transport.is_local(id, layout, offset).await
    }

    pub(crate) async fn command(&self, call: Call) -> Result<(), FileError> {
        self.call::<bool>(call).await.map(drop)
    }

    async fn send(&self, call: &Call) -> Result<Bytes, FileError> {
        let sent = async { self.transport.send(call.clone()).await };
        match (&self.window, call) {
            (Some(window), Call::Write { .. } | Call::Read { .. }) => window.run(sent).await,
            _ => sent.await,
        }
    }

    /// Sends one call, and repeats it after transient errors where that is safe.
    #[doc(hidden)]
    pub async fn call<T: Wire>(&self, call: Call) -> Result<T, FileError> {
        call.check()?;
        let repetition = match call {
            Call::Rename(_) => Repetition::Forbidden,
            _ if call.changes_files() => Repetition::Idempotent,
            _ => Repetition::Harmless,
        };
        retry(repetition, &|| Box::pin(self.send(&call))).await
    }

    pub(crate) async fn call_objects<T: Wire>(&self, call: ObjectCall) -> Result<T, FileError> {
        call.check()?;
        let repetition =
            if call.is_repeatable() { Repetition::Harmless } else { Repetition::Forbidden };
        retry(repetition, &|| self.transport.send_on_objects(call.clone())).await
    }
}

/// What it means to send a call again after an unknown outcome.
#[derive(Clone, Copy)]
enum Repetition {
    Harmless,
    Idempotent,
    Forbidden,
}

async fn retry<'a, T: Wire>(
    repetition: Repetition,
    send: &(dyn Fn() -> BoxFuture<'a, Result<Bytes, FileError>> + Sync),
) -> Result<T, FileError> {
    let (mut failed_at, mut unknown) = (None, None);
    loop {
        let error = match send().await.and_then(decode) {
            Ok(answer) => return Ok(answer),
            Err(FileError::Unknown(why)) => match repetition {
                Repetition::Harmless => FileError::Unavailable(why),
                // From now on, a refusal may be the result of this attempt's success.
                Repetition::Idempotent => unknown.insert(FileError::Unknown(why)).clone(),
                Repetition::Forbidden => return Err(FileError::Unknown(why)),
            },
            Err(error) => error,
        };
        if !error.is_transient()
            || failed_at.get_or_insert_with(Instant::now).elapsed() > RETRY_TIMEOUT
        {
            return Err(unknown.unwrap_or(error));
        }
        sleep(RETRY_BACKOFF).await;
    }
}

impl fmt::Debug for Files {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Files").finish_non_exhaustive()
    }
}

fn decode<T: Wire>(answer: Bytes) -> Result<T, FileError> {
    Result::<T, FileError>::from_bytes(answer)
        .map_err(|error| FileError::Unknown(format!("the response is malformed: {error}")))?
}

/// Counted from the first failure. It covers several elections.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
