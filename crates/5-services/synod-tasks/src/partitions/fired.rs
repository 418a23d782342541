//! Brings the task of a schedule to the queue's first partition. A task that was in an outbox during the
//! queue's upgrade takes the same way.
//!
//! The schedule and the partition cannot be written together. So the task first gets a key under `fired/`,
//! where no worker claims it. From there, anybody can import it, which may be repeated, and then delete that
//! key.

use synod_client::Kv;
use synod_request::kv::KeyValue;
use synod_request::tasks::{Command, Item};

use super::calls::to_queued;
use crate::damaged::{quarantine, task_in};
use crate::keys::KeyKind;
use crate::queue::{Queue, TaskError};
use crate::txn::{Change, read};

impl<K: Kv> Queue<K> {
    pub(crate) async fn import_all_fired(&self) -> Result<(), TaskError> {
        for found in read(&self.kv, self.keys.range(KeyKind::Fired), 0).await? {
            Box::pin(self.import_fired(&found)).await?;
        }
        Ok(())
    }

    /// Takes a key under `fired/` the rest of the way. Several callers may run it at once.
    pub(crate) async fn import_fired(&self, found: &KeyValue) -> Result<(), TaskError> {
        let Queue { kv, keys, partitions, .. } = self;
        let Some(task) = task_in(found) else { return quarantine(kv, keys, found).await };
        let mut change = Change::default().take(found);
        if self.layout_with(&[]).await?.0.partitioned().is_some() {
            let mut task = Box::new(to_queued(task));
            task.features.is_scheduled = true;
            let item = Item::Task { task, is_dead: false };
            partitions.write(0, Command::Import { item, replace: false, now_ms: 0 }).await?;
        } else {
            change = change.put(keys.waiting(&task, self.now()), &task);
        }
        Ok(change.commit(kv).await.map(drop)?)
    }
}
