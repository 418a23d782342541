//! [`WrittenFiles`]: the contents of all files of a node, with their total size.
//!
//! Every status request asks for the total, and there may be millions of files.

use std::collections::BTreeMap;
use std::ops::{Deref, RangeBounds};

use super::{Contents, FileId};

#[derive(Default)]
pub(super) struct WrittenFiles {
    files: BTreeMap<FileId, Contents>,
    total_bytes: u64,
}

impl WrittenFiles {
    pub fn insert(&mut self, id: FileId, contents: Contents) {
        self.total_bytes += contents.length;
        self.total_bytes -= self.files.insert(id, contents).map_or(0, |old| old.length);
    }

    pub fn remove(&mut self, id: &FileId) {
        self.total_bytes -= self.files.remove(id).map_or(0, |old| old.length);
    }

    pub fn extract_if(
        &mut self,
        ids: impl RangeBounds<FileId>,
        is_taken: impl FnMut(&FileId, &mut Contents) -> bool,
    ) -> impl Iterator<Item = (FileId, Contents)> {
        let total_bytes = &mut self.total_bytes;
        self.files.extract_if(ids, is_taken).inspect(move |(_, old)| *total_bytes -= old.length)
    }

    pub fn total_bytes(&self) -> u64 {
        self.total_bytes
    }
}

impl FromIterator<(FileId, Contents)> for WrittenFiles {
    fn from_iter<I: IntoIterator<Item = (FileId, Contents)>>(files: I) -> Self {
        let files = BTreeMap::from_iter(files);
        WrittenFiles { total_bytes: files.values().map(|own| own.length).sum(), files }
    }
}

impl Deref for WrittenFiles {
    type Target = BTreeMap<FileId, Contents>;

    fn deref(&self) -> &Self::Target {
        &self.files
    }
}
