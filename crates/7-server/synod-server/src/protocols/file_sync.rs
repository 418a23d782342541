//! Syncs the partitions' files in the background, so that the WAL can drop what they hold.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use synod_client::background::LoopStatus;
use synod_node::Storage;
use synod_protocol::Service;
use synod_storage::engine::EngineError;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::ServerContext;

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let storage = Storage { engine: context.engine.clone(), files: context.files.clone() };
    let (fail, mut stop) = (context.fail.clone(), context.stop.clone());
    Some(Service::default().with_named_task("file-sync", async move {
        let status = LoopStatus::periodic("file-sync");
        loop {
            let due = poll_fn(|task| match storage.files.is_sync_due(task.waker()) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            });
            tokio::select! {
                _ = timeout(INTERVAL, due) => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
            // A node with few writes would not notice before its next flush.
            if let Some(error) = storage.engine.status().failure {
                return drop(fail.send(error).await);
            }
            if storage.files.needs_sync()
                && let Err(error) = sync(storage.clone()).await
            {
                return drop(fail.send(error).await);
            }
            status.succeed();
        }
    }))
}

async fn sync(Storage { engine, files }: Storage) -> Result<(), EngineError> {
    let synced = spawn_blocking(move || files.sync(&*engine)).await;
    synced.unwrap_or_else(|error| Err(EngineError::Io(error.to_string())))
}

/// It also bounds how long a deleted file keeps its space.
const INTERVAL: Duration = Duration::from_secs(2);
