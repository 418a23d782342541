//! Records and checks who has opened an upload, for the right to add files.

use synod_base::FormatVersion;
use synod_file_store::{IndexCommand, IndexQuery};
use synod_files::{FileError, Version};

use crate::FileService;
use crate::partitions::to_file_error;

impl FileService {
    /// Fails until all nodes can record uploaders.
    pub async fn require_uploaders(&self) -> Result<(), FileError> {
        let required =
            self.router.require_format(FormatVersion::V5, "uploads with the right new-files");
        Box::pin(required).await.map_err(to_file_error)
    }

    /// Records who has opened an upload or a multipart upload.
    pub async fn set_uploader(&self, upload: Version, user: String) -> Result<(), FileError> {
        self.require_uploaders().await?;
        let all = self.partitions().await?.ok_or(FileError::UploadClosed)?;
        all.write_index::<bool>(IndexCommand::SetUploader { upload, user }).await.map(drop)
    }

    /// Whether the upload is recorded as this user's, or has ended and has no parts.
    pub async fn may_continue(&self, upload: Version, user: String) -> Result<bool, FileError> {
        self.require_uploaders().await?;
        let all = self.partitions().await?.ok_or(FileError::UploadClosed)?;
        all.read_index(IndexQuery::MayContinue { upload, user }).await
    }
}
