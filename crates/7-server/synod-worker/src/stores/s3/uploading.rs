//! Uploads files as objects.
//!
//! An object appears atomically. Small files use one PUT, and large ones `multipart.rs`. Each object has an
//! identifying metadata value, so a file that an earlier try uploaded is skipped.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use object_store::PutOptions;
use object_store::path::Path as Key;
use synod_jobs::{JobError, Progress};

use super::multipart::{Identity, MultipartUpload};
use super::writing::Place;

/// Files up to this size are put at once, larger ones in parts of this size, or larger if they are too many.
const PART_BYTES: u64 = 8 << 20;
/// Parts of one upload, at most. The protocol allows 10,000.
const MOST_PARTS: u64 = 5_000;

impl Place<'_> {
    /// Makes an object of a file, unless it is there.
    pub(super) fn upload(
        &self,
        file: &Path,
        (key, bytes): (Key, u64),
        crc32c: Option<u32>,
        progress: &Progress,
    ) -> Result<(), JobError> {
        progress.check_cancelled()?;
        progress.report_progress();
        let identity = Identity::new(crc32c);
        if crc32c.is_some() {
            let found = self.runtime.block_on(identity.is_stored(&self.bucket, &key, bytes));
            if found.map_err(|error| self.job_error(&error))? {
                return Ok(());
            }
        }
        let read = |error| JobError::io("read", file, error);
        let mut input = File::open(file).map_err(read)?;
        let found = input.metadata().map_err(read)?.len();
        if found != bytes {
            let what = format!("{} has {found} bytes, expected {bytes}", file.display());
            return Err(self.failed(what));
        }
        if bytes <= PART_BYTES {
            let mut all = Vec::new();
            input.read_to_end(&mut all).map_err(read)?;
            let options = PutOptions { attributes: identity.attributes(), ..PutOptions::default() };
            return self.put(&key, all, options).map_err(|error| self.job_error(&error));
        }
        let store = (self.bucket.clone(), self.runtime.clone());
        let mut upload = MultipartUpload::start(store, self.output.to_owned(), key, identity)?;
        let (mut input, part_bytes) =
            (input.take(bytes), PART_BYTES.max(bytes.div_ceil(MOST_PARTS)));
        loop {
            progress.check_cancelled()?;
            let mut part = Vec::new();
            if (&mut input).take(part_bytes).read_to_end(&mut part).map_err(read)? == 0 {
                return upload.complete(progress);
            }
            upload.send(part, progress)?;
        }
    }
}
