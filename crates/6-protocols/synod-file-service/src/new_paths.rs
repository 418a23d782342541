//! Keeps control characters out of paths until format 5: an older node cannot read such a file.

use synod_base::FormatVersion;
use synod_files::objects::ObjectChange;
use synod_files::{Call, FileError, Rename};

use crate::FileService;
use crate::partitions::to_file_error;

impl FileService {
    pub(crate) async fn allow_control_characters(&self) -> Result<(), FileError> {
        let required = self.router.require_format(FormatVersion::V5, "control characters in paths");
        Box::pin(required).await.map_err(to_file_error)
    }
}

pub(crate) fn call_adds_control_characters(call: &Call) -> bool {
    match call {
        Call::Begin(path) => path.contains(char::is_control),
        Call::Rename(rename) => targets_have_control_characters(rename),
        _ => false,
    }
}

pub(crate) fn change_adds_control_characters(change: &ObjectChange) -> bool {
    match change {
        ObjectChange::CreateBucket(path)
        | ObjectChange::Begin(path)
        | ObjectChange::Put { path, .. }
        | ObjectChange::CreateMultipart { path, .. } => path.contains(char::is_control),
        ObjectChange::Move { rename, .. } => targets_have_control_characters(rename),
        _ => false,
    }
}

fn targets_have_control_characters(rename: &Rename) -> bool {
    rename.paths().any(|[_, to]| to.contains(char::is_control))
}
