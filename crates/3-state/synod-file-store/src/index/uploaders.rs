//! Who has opened an upload. It is recorded only for users who may not touch the uploads of others.

use synod_request::files::Version;
use synod_request::objects::has_parts;
use synod_storage::engine::EngineError;

use super::Index;
use super::failure::separate;
use super::machine::key;
use crate::records::Section;

impl Index {
    pub(super) fn set_uploader(
        &mut self,
        upload: &Version,
        user: String,
    ) -> Result<(), EngineError> {
        if self.is_in_progress(upload)? {
            self.records.put(Section::Uploaders, key(upload.id), &user);
        }
        Ok(())
    }

    /// A commit may be repeated after its upload has ended. An ID that is not issued yet may become anyone's.
    pub(super) fn may_continue(&self, upload: &Version, user: String) -> Result<bool, EngineError> {
        // The parts of a completed upload can still be listed, so its object keeps the record.
        if self.is_in_progress(upload)?
            || self.current(upload)?.is_some_and(|file| has_parts(file.layout))
        {
            return Ok(
                self.records.get::<String>(Section::Uploaders, key(upload.id))? == Some(user)
            );
        }
        Ok(upload.id <= self.header.last)
    }

    /// Holds count, because an abort ends them too.
    fn is_in_progress(&self, upload: &Version) -> Result<bool, EngineError> {
        Ok(self.upload(upload).is_ok()
            || self.holds.file(upload).is_some()
            || separate(self.session(upload))?.is_ok())
    }
}
