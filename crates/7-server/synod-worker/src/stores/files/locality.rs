//! Finds the splits that this node stores. The plan has all that this needs, so the index is not asked.

use std::collections::BTreeSet;
use std::num::NonZeroU64;

use synod_files::{ContentId, FileInfo, Files, Layout};
use synod_jobs::JobPlan;
use synod_jobs::input::InputFile;

use super::is_file_url;

/// The text for [`InputFile::version`].
pub(super) fn version_of(FileInfo { id, layout, .. }: &FileInfo) -> String {
    format!("[{},{},{}]", id.0, layout.chunk_bytes, layout.chunks_per_block)
}

fn contents_of(input: &InputFile) -> Option<(ContentId, Layout)> {
    let version = input.version.as_ref().filter(|_| is_file_url(&input.path))?;
    let numbers: [NonZeroU64; 3] = serde_json::from_str(version).ok()?;
    let [id, chunk_bytes, chunks_per_block] = numbers.map(u64::from);
    Some((ContentId(id), Layout { chunk_bytes, chunks_per_block }))
}

/// The maps whose split has its middle on this node.
pub(crate) async fn local_maps(files: &Files, plan: &JobPlan) -> BTreeSet<u32> {
    let mut local = BTreeSet::new();
    for (number, split) in (0..).zip(&plan.splits) {
        if let Some((id, layout)) = plan.inputs.get(split.input).and_then(contents_of)
            && files.is_local(id, layout, split.start.midpoint(split.end)).await
        {
            local.insert(number);
        }
    }
    local
}
