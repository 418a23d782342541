//! Executes an [`ObjectCall`]. A change whose answer is lost is proposed again, and applied once.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{FormatVersion, Wire};
use synod_file_store::{Attempt, IndexCommand, IndexQuery, top_directory};
use synod_files::objects::{
    Applied, BucketPage, Contents, ListObjects, ObjectCall, ObjectChange, ObjectQuery,
};
use synod_files::{Commit, Condition, ContentId, FileError, Version};
use tokio::time::{sleep, timeout};

use crate::FileService;
use crate::new_paths::change_adds_control_characters;
use crate::partitions::{Partitions, to_file_error};
use crate::quotas::Growth;
use crate::service::check_complete;

impl FileService {
    pub(crate) async fn execute_on_objects(&self, call: ObjectCall) -> Result<Bytes, FileError> {
        call.check()?;
        if matches!(&call, ObjectCall::Change(change) if change_adds_control_characters(change)) {
            self.allow_control_characters().await?;
        }
        if can_be_first(&call) {
            self.create_partitions().await?;
        }
        let Some(all) = self.partitions().await? else { return answer_without_files(&call) };
        match call {
            ObjectCall::Query(query) => all.read_index_encoded(IndexQuery::Objects(query)).await,
            ObjectCall::Change(change) => Ok(self.change(all, change).await.to_bytes()),
        }
    }

    async fn change(&self, all: &Partitions, change: ObjectChange) -> Result<Applied, FileError> {
        self.router
            .require_format(FormatVersion::V4, "S3 and moves of files")
            .await
            .map_err(to_file_error)?;
        self.check_settings(all, &change).await?;
        if let ObjectChange::Put { path, contents, .. }
        | ObjectChange::PutPart { upload: Version { path, .. }, contents, .. } = &change
        {
            self.check_contents(all, path, contents).await?;
        }
        let _checked = self.check_quotas(all, Growth::of_change(&change)).await?;
        let attempt = Attempt {
            token: self.next_token.fetch_add(1, Relaxed),
            now_ms: self.now_ms().await?,
            layout: self.options.layout,
            is_repeated: false,
        };
        let unanswered = |_| Err(FileError::Unknown("the index of files does not respond".into()));
        timeout(RESOLVE_TIMEOUT, propose(all, attempt, change)).await.unwrap_or_else(unanswered)
    }

    async fn check_contents(
        &self,
        all: &Partitions,
        path: &str,
        contents: &Contents,
    ) -> Result<(), FileError> {
        let version = |id| Version { path: path.into(), id };
        let (id, inline, layout) = match contents {
            Contents::Inline(chunk) => (ContentId(0), Some(chunk.clone()), self.options.layout),
            Contents::Uploaded { id, .. } => {
                (*id, None, all.read_index(IndexQuery::Upload(version(*id))).await?)
            }
        };
        let (size_bytes, condition) = (contents.size_bytes(), Condition::Always);
        check_complete(all, &Commit { upload: version(id), size_bytes, inline, condition }, layout)
            .await
    }
}

/// Whether it can succeed in a cluster without files. A path in the root needs no bucket.
fn can_be_first(call: &ObjectCall) -> bool {
    use ObjectChange::{Begin, CreateBucket, Put};
    let ObjectCall::Change(CreateBucket(path) | Begin(path) | Put { path, .. }) = call else {
        return false;
    };
    top_directory(path).is_none()
}

/// Once an attempt may have been applied, only an answer of the index itself ends this.
async fn propose(
    all: &Partitions,
    mut attempt: Attempt,
    change: ObjectChange,
) -> Result<Applied, FileError> {
    loop {
        match all.write_index(IndexCommand::Objects { attempt, change: change.clone() }).await {
            Ok(result) => return result,
            Err(FileError::Unknown(_)) => attempt.is_repeated = true,
            Err(_) if attempt.is_repeated => {}
            Err(error) => return Err(error),
        }
        sleep(RESOLVE_BACKOFF).await;
    }
}

fn answer_without_files(call: &ObjectCall) -> Result<Bytes, FileError> {
    use {ObjectChange as Change, ObjectQuery as Query};
    let path = match call {
        ObjectCall::Query(query) => match query {
            Query::Buckets(_) => return Ok(Ok::<_, FileError>(BucketPage::default()).to_bytes()),
            Query::Bucket(path) | Query::Head(path) | Query::Open(path) => path,
            Query::List(ListObjects { prefix, .. }) | Query::Multiparts { prefix, .. } => prefix,
            Query::Held(own) | Query::Multipart(own) | Query::Parts { upload: own, .. } => {
                &own.path
            }
        },
        ObjectCall::Change(change) => match change {
            Change::CreateBucket(name)
            | Change::DeleteBucket(name)
            | Change::SetBucketProperty { name, .. } => name,
            Change::Begin(path) | Change::Hold(path) | Change::SetProperty { path, .. } => path,
            Change::Put { path, .. } | Change::CreateMultipart { path, .. } => path,
            Change::PutPart { upload, .. } | Change::Complete { upload, .. } => &upload.path,
            Change::AbortMultipart(own) | Change::RenewHold(own) | Change::Release(own) => {
                &own.path
            }
            Change::Delete { paths, .. } => paths.first().map_or("", String::as_str),
            Change::Move { rename, .. } => &rename.from_prefix,
            Change::Publish(publication) => &publication.draft.target,
        },
    };
    Err(FileError::NoBucket(top_directory(path).unwrap_or(path).into()))
}

/// It covers several elections, and ends before the timeouts of S3's clients.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(20);
const RESOLVE_BACKOFF: Duration = Duration::from_millis(50);
