//! Makes the names of new blob files durable before a list of files refers to them.
//!
//! `lsm-tree` syncs a blob file, but not its directory. A power failure could keep the list without the file.

use std::fs::File;
use std::panic::resume_unwind;
use std::sync::Arc;

use lsm_tree::compaction::filter::Context;
use lsm_tree::compaction::{CompactionFilter, Factory, ItemAccessor, Verdict};
use lsm_tree::mvcc_stream::MvccStream;
use lsm_tree::{AbstractTree, Memtable};

use super::compaction::StopOnClose;
use super::tree::{NO_SNAPSHOTS, Tree};

impl Tree {
    /// The steps of the tree's own flush, with the sync between them.
    pub fn flush_with_blobs(&self, sealed: &Memtable) -> lsm_tree::Result<()> {
        let newest = MvccStream::new(sealed.iter().map(Ok));
        let (tables, blobs) = self.lsm.flush_to_tables(newest)?.unwrap_or_default();
        File::open(self.path.join("blobs"))?.sync_all()?;
        self.lsm.register_tables(&tables, blobs.as_deref(), None, &[sealed.id()], NO_SNAPSHOTS)
    }
}

/// A compaction finishes its filter after it has created its last file, and before it writes the list.
#[derive(Clone)]
pub(super) struct SyncOnFinish {
    pub filter: StopOnClose,
    /// Kept open, so that the sync needs no free descriptor.
    pub directory: Arc<File>,
}

impl Factory for SyncOnFinish {
    fn name(&self) -> &str {
        "sync on finish"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(self.clone())
    }
}

impl CompactionFilter for SyncOnFinish {
    fn filter_item(
        &mut self,
        item: ItemAccessor<'_>,
        context: &Context,
    ) -> lsm_tree::Result<Verdict> {
        self.filter.filter_item(item, context)
    }

    /// Only unwinding can stop the compaction here. `Tree::run_job` catches it.
    fn finish(self: Box<Self>) {
        if let Err(error) = self.directory.sync_all() {
            resume_unwind(Box::new(format!("cannot sync the directory of blob files: {error}")));
        }
    }
}
