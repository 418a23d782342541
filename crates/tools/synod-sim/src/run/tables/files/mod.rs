//! The files workload: clients write, abandon, read, rename and remove files while partitions move.
//!
//! Each process has the real service and collector, and clients that crash with it. Chunks are tiny, so that
//! a file spans several blocks. `history.rs` checks what clients read, and [`inspect`] looks for leaks.

mod clients;
mod expiry;
mod history;
mod objects;

use fastrand::Rng;
use futures_util::TryStreamExt;
use synod_file_service::{FileService, ServiceOptions};
use synod_files::objects::has_parts;
use synod_files::{FileError, Files, Layout, List};
use synod_tables::{FILE_CHUNKS_TABLE, FILE_INDEX_TABLE, Overview, Router};
use tokio::task::JoinSet;

use super::checker::Shared;
use super::work::{alter, change_site, pause};
use crate::host::Host;
use clients::{Client, read};
pub(super) use history::FileHistory;

/// Coverage counters: each event must occur in some seed.
pub(super) const COUNTED: &str = "uploads removals reads changed_reads aborts abandoned_uploads \
    incomplete_commits renames lost_answers file_syncs failed_file_syncs moves alterations backups \
    replacements comparisons object_puts multiparts abandoned_multiparts object_moves held_reads \
    expired_objects renewed_objects";

const LAYOUT: Layout = Layout { chunk_bytes: 256, chunks_per_block: 2 };

/// Starts the service and the clients of a running host.
pub(super) fn start(
    tasks: &mut JoinSet<()>,
    host: &Host,
    router: &Router,
    checker: &Shared,
    rng: &mut Rng,
    nodes: u64,
) -> Files {
    let options = ServiceOptions {
        readers: host.process.as_ref().expect("the host is up").node.readers(),
        layout: LAYOUT,
        chunk_partitions: 3,
        upload_timeout_seconds: 7,
        multipart_timeout_seconds: 10,
        expiry_day_ms: expiry::DAY_MS,
        first_token: rng.u64(..),
        run_blocking: |work| work(),
    };
    let service = FileService::new(router.clone(), options);
    let collector = service.clone();
    tasks.spawn(async move { collector.collect_garbage().await });
    tasks.spawn(move_replicas(router.clone(), checker.clone(), rng.fork(), nodes));
    let mut client = || Client::new(service.clone(), checker.clone(), rng.fork());
    tasks.spawn(client().write_files());
    tasks.spawn(client().write_objects());
    tasks.spawn(client().write_expiring());
    tasks.spawn(client().break_uploads());
    tasks.spawn(client().read_files());
    Files::new(service)
}

async fn move_replicas(router: Router, checker: Shared, mut rng: Rng, nodes: u64) {
    while !checker.open().is_healed {
        let _done_or_not = match rng.bool() {
            true => {
                alter(&router, &checker, &mut rng, &[FILE_INDEX_TABLE, FILE_CHUNKS_TABLE]).await
            }
            false => change_site(&router, &checker, &mut rng, nodes).await,
        };
        pause(&mut rng, 2_000 * nodes).await;
    }
}

/// Reads every path. The problem, unless the partitions hold exactly the chunks of the listed files.
pub(super) async fn inspect(
    files: &Files,
    checker: &Shared,
    overview: &Overview,
) -> Option<String> {
    match expiry::finish(files).await {
        Ok(0) => {}
        left => return Some(format!("objects that have not expired: {left:?}")),
    }
    let needed_bytes = match read_all(files, checker).await {
        Ok(needed_bytes) => needed_bytes,
        Err(error) => return Some(error.to_string()),
    };
    let (statuses, table) = (overview.group_statuses(), overview.catalog.table(FILE_CHUNKS_TABLE));
    let partitions = table.iter().flat_map(|table| &table.partitions);
    let stored_bytes: u64 = partitions.map(|own| statuses[&own.group].summary().bytes).sum();
    (stored_bytes != needed_bytes)
        .then(|| format!("leaked chunks: {stored_bytes} bytes for files of {needed_bytes}"))
}

/// Returns the size of the files and their parts that have chunks.
async fn read_all(files: &Files, checker: &Shared) -> Result<u64, FileError> {
    let paths = checker.open().files.paths();
    for path in paths {
        read(files, checker, &path).await?;
    }
    let listed = files
        .pages(List { limit: 7, ..List::below("") })
        .map_ok(|page| page.files)
        .try_concat()
        .await?;
    let mut sizes = Vec::new();
    for file in listed {
        if has_parts(file.layout) {
            let parts = files.objects().parts(&file.version()).await?;
            let size_bytes: u64 = parts.iter().map(|part| part.size_bytes).sum();
            checker.open().require(size_bytes == file.size_bytes, "file-partial", || {
                format!("{file:?} has the parts {parts:?}")
            });
            sizes.extend(parts.iter().map(|part| part.size_bytes));
        } else {
            sizes.push(file.size_bytes);
        }
    }
    Ok(sizes.into_iter().filter(|size| !LAYOUT.is_inline(*size)).sum())
}
