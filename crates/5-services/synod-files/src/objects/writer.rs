//! [`Writer`]: writes an object or a part. It opens an upload only for bytes that do not fit in the index, so
//! a small object takes one commit.

use bytes::Bytes;

use super::client::new_file;
use super::{Applied, Attributes, Contents, Expect, Object, ObjectChange, Objects, Part};
use crate::{Chunk, ContentId, FileError, Upload, Version};

/// An error or a drop aborts it.
#[derive(Debug)]
pub struct Writer {
    objects: Objects,
    path: String,
    size_bytes: u64,
    state: State,
}

#[derive(Debug)]
enum State {
    Buffering(Vec<u8>),
    Uploading(Upload),
    Ended,
}

impl Writer {
    pub(super) fn new(objects: Objects, path: String) -> Self {
        Writer { objects, path, size_bytes: 0, state: State::Buffering(Vec::new()) }
    }

    /// Appends bytes. If the future is dropped, the writer is aborted.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), FileError> {
        self.prepare_for(self.size_bytes + bytes.len() as u64).await?;
        self.size_bytes += bytes.len() as u64;
        self.state = match std::mem::replace(&mut self.state, State::Ended) {
            State::Buffering(mut buffer) => {
                buffer.extend_from_slice(bytes);
                State::Buffering(buffer)
            }
            State::Uploading(mut upload) => {
                upload.write(bytes).await?;
                State::Uploading(upload)
            }
            State::Ended => return Err(FileError::UploadClosed),
        };
        Ok(())
    }

    /// Like [`Writer::write`], but does not copy a whole chunk, and drops it once it is stored.
    #[doc(hidden)]
    pub async fn write_chunk(&mut self, bytes: Bytes) -> Result<(), FileError> {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Uploading(mut upload) => {
                self.size_bytes += bytes.len() as u64;
                upload.write_chunk(bytes).await?;
                self.state = State::Uploading(upload);
                Ok(())
            }
            other => {
                self.state = other;
                self.write(&bytes).await
            }
        }
    }

    /// Opens the upload if an object of at least this size needs one, so that a refusal comes early.
    #[doc(hidden)]
    pub async fn prepare_for(&mut self, size_bytes: u64) -> Result<(), FileError> {
        let files = &self.objects.files;
        if let State::Buffering(buffer) = &mut self.state
            && !files.layout().is_inline(size_bytes)
        {
            let buffer = std::mem::take(buffer);
            self.state = State::Ended;
            let new = self.objects.change(ObjectChange::Begin(self.path.clone())).await?;
            let version = Version { path: self.path.clone(), id: new.id };
            let mut upload = Upload::new(files.clone(), version, new.layout);
            upload.write(&buffer).await?;
            self.state = State::Uploading(upload);
        }
        Ok(())
    }

    /// Makes the object visible, if its path is as expected in the same step.
    pub async fn finish(
        mut self,
        attributes: Attributes,
        expect: Expect,
    ) -> Result<Object, FileError> {
        let (path, contents) = (self.path.clone(), self.contents().await?);
        let put = ObjectChange::Put { path, contents, attributes: attributes.clone(), expect };
        let new = self.commit(put).await?;
        Ok(Object { file: new_file(self.path, self.size_bytes, new), attributes, part_count: 0 })
    }

    /// Adds the bytes to a multipart upload, in place of any part with this number.
    pub async fn finish_part(
        mut self,
        upload: ContentId,
        number: u32,
        attributes: Attributes,
    ) -> Result<Part, FileError> {
        let upload = Version { path: self.path.clone(), id: upload };
        let contents = self.contents().await?;
        let put =
            ObjectChange::PutPart { upload, number, contents, attributes: attributes.clone() };
        let Applied { id, time_ms, .. } = self.commit(put).await?;
        Ok(Part { number, id, size_bytes: self.size_bytes, modified_ms: time_ms, attributes })
    }

    async fn contents(&mut self) -> Result<Contents, FileError> {
        Ok(match &mut self.state {
            State::Buffering(buffer) => Contents::Inline(Chunk::new(std::mem::take(buffer).into())),
            State::Uploading(upload) => {
                Contents::Uploaded { id: upload.flush().await?, size_bytes: self.size_bytes }
            }
            State::Ended => return Err(FileError::UploadClosed),
        })
    }

    async fn commit(&mut self, change: ObjectChange) -> Result<Applied, FileError> {
        let new = self.objects.change(change).await?;
        if let State::Uploading(upload) = &mut self.state {
            upload.on_committed();
        }
        Ok(new)
    }
}
