//! Client-side caching. This node records which keys its clients have read, and fetches the names of all
//! changed keys from the partition leaders.
//!
//! A key is recorded before its read is sent. Whenever the sequence of changes has a gap, or a leader does
//! not answer, everything is invalidated. So a client may get needless invalidations, but misses none.

mod table;

pub(crate) use table::{Notice, Tracker, TrackingTable};

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::try_join_all;
use synod_base::GroupId;
use synod_client::background::essential;
use synod_resp::partition::{Answer, Request, TermSeq};
use tokio::time::{sleep, timeout};

use crate::locked;
use crate::partition_client::{CommandError, PartitionClient};

#[derive(Default)]
pub(crate) struct Tracking {
    table: Mutex<TrackingTable>,
    /// The position in the changes of each partition that has a polling task. It is locked first.
    positions: Mutex<BTreeMap<GroupId, TermSeq>>,
    is_active: AtomicBool,
    /// Counts the writes of this node's clients. `synced_writes` is its value at the last complete sync.
    writes: AtomicU64,
    synced_writes: AtomicU64,
}

impl Tracking {
    /// Whether a client of this node may be tracking keys.
    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    pub fn table(&self) -> MutexGuard<'_, TrackingTable> {
        locked(&self.table)
    }

    pub fn on_write(&self) {
        self.writes.fetch_add(1, Relaxed);
    }

    /// Starts any missing polling task, and delivers the invalidations of the writes that this node has
    /// answered. With `is_forced`, it delivers those of all nodes.
    pub async fn sync(
        &self,
        client: &PartitionClient,
        is_forced: bool,
    ) -> Result<(), CommandError> {
        let writes = self.writes.load(Relaxed);
        if self.start_polling(client) || is_forced || self.synced_writes.load(Relaxed) < writes {
            let fetches = (0..client.partitions()).map(|index| fetch(client, index, false));
            try_join_all(Vec::from_iter(fetches)).await.map_err(CommandError::into_retryable)?;
            self.synced_writes.fetch_max(writes, Relaxed);
        }
        Ok(())
    }

    /// Returns whether it started a task.
    fn start_polling(&self, client: &PartitionClient) -> bool {
        let mut positions = locked(&self.positions);
        let count = positions.len();
        for (partition, index) in client.table.partitions.iter().zip(0..) {
            positions.entry(partition.group).or_insert_with(|| {
                tokio::spawn(essential("redis-tracking", poll(client.clone(), index)));
                NO_POSITION
            });
        }
        self.is_active.store(true, Relaxed);
        positions.len() > count
    }
}

/// Runs until no client tracks keys, or the table has been replaced.
async fn poll(client: PartitionClient, index: u32) {
    let tracking = &client.service.tracking;
    loop {
        if !matches!(timeout(POLL_TIMEOUT, fetch(&client, index, true)).await, Ok(Ok(()))) {
            tracking.table().invalidate_all();
            sleep(RETRY_INTERVAL).await;
        }
        let newer = client.service.last_table().filter(|table| {
            table.partitions.iter().all(|partition| partition.group != client.group(index))
        });
        if let Some(table) = &newer {
            tracking.start_polling(&client.with_table(table.clone()));
        }
        let mut positions = locked(&tracking.positions);
        if newer.is_some() || tracking.table().is_empty() {
            positions.remove(&client.group(index));
            return tracking.is_active.store(!positions.is_empty(), Relaxed);
        }
    }
}

/// Several may run at once. Each applies only what is past the position.
async fn fetch(client: &PartitionClient, index: u32, waits: bool) -> Result<(), CommandError> {
    let (tracking, group) = (&client.service.tracking, client.group(index));
    let Some(after) = locked(&tracking.positions).get(&group).copied() else { return Ok(()) };
    let answer = client.call(index, Request::Invalidations { after, waits }).await?;
    let Answer::Invalidations { start, list } = answer else {
        return Err(CommandError::unexpected());
    };
    let mut positions = locked(&tracking.positions);
    let Some(position) = positions.get_mut(&group) else { return Ok(()) };
    let mut table = tracking.table();
    if start > *position {
        *position = start;
        table.invalidate_all();
    }
    if start.term == position.term {
        for one in list.iter().skip((position.count - start.count) as usize) {
            position.count += 1;
            let lane = one.origin.filter(|own| own.0 == client.service.node_id).map(|own| own.1);
            match &one.keys {
                Some(keys) => table.invalidate(keys, lane),
                None => table.on_flush(),
            }
        }
    }
    Ok(())
}

/// No leader has term 0.
const NO_POSITION: TermSeq = TermSeq { term: 0, count: 0 };

/// A leader answers at least every second. This bounds how long a node that is cut off leaves stale entries
/// in its clients' caches.
const POLL_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
