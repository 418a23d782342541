//! [`Readers`]: the handles through which protocols use local replicas without a task.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, RwLock, Weak};
use std::time::Duration;

use synod_base::{GroupId, Instant, lock};
use synod_request::groups::ReplyTime;

use crate::led_outboxes::LedOutboxes;
use crate::replica::{Access, Slot};

/// The result of [`Partition::reader`](crate::Partition::reader).
pub type Reader = Arc<dyn Any + Send + Sync>;

/// The readers of a node's replicas. Clones share them.
#[derive(Clone, Default)]
pub struct Readers(Arc<RwLock<BTreeMap<GroupId, Reader>>>, LedOutboxes, NextExpiries, Slots);

/// Weak, so that no partition outlives its node.
type Slots = Arc<RwLock<BTreeMap<GroupId, Weak<Slot>>>>;

/// Of the partitions that the node leads.
type NextExpiries = Arc<Mutex<BTreeMap<GroupId, u64>>>;

impl Readers {
    /// `None` unless this node has a replica whose reader has that type.
    #[must_use]
    pub fn get<T: Any + Send + Sync>(&self, group: GroupId) -> Option<Arc<T>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).get(&group)?.clone().downcast().ok()
    }

    /// The reader of a kind that has only one partition, if this node has a replica of it.
    #[must_use]
    pub fn find<T: Any + Send + Sync>(&self) -> Option<Arc<T>> {
        let readers = self.0.read().unwrap_or_else(PoisonError::into_inner);
        readers.values().find(|reader| reader.is::<T>())?.clone().downcast().ok()
    }

    /// A linearizable read on the caller's thread, by
    /// [`Partition::read_directly`](crate::Partition::read_directly). After `None`, which has no effect, the
    /// caller must send a call to the leader. `read_clocks` returns the node's clock and the wall clock.
    pub fn read_directly(
        &self,
        group: GroupId,
        request: &dyn Any,
        read_clocks: impl FnOnce() -> (Instant, Duration),
    ) -> Option<Vec<u8>> {
        self.slot(group)?.read(Access::Alone, request, read_clocks).map(|(_, answer)| answer)
    }

    /// Executes a request on the caller's thread, by
    /// [`Partition::execute_directly`](crate::Partition::execute_directly). `None` is as for a read.
    pub fn execute_directly(
        &self,
        group: GroupId,
        request: &mut dyn Any,
        read_clocks: impl FnOnce() -> (Instant, Duration),
    ) -> Option<ReplyTime> {
        self.slot(group)?.execute(request, read_clocks)
    }

    /// The messages that this node has to deliver.
    #[must_use]
    pub fn outboxes(&self) -> &LedOutboxes {
        &self.1
    }

    /// The partitions that this node leads, and that may have expired rows at this cluster time.
    #[must_use]
    pub fn with_expired_rows(&self, now_ms: u64) -> Vec<GroupId> {
        lock(&self.2)
            .iter()
            .filter(|(_, at_ms)| **at_ms <= now_ms)
            .map(|(group, _)| *group)
            .collect()
    }

    pub(crate) fn set_next_expiry(&self, group: GroupId, at_ms: Option<u64>) {
        match at_ms {
            Some(at_ms) => lock(&self.2).insert(group, at_ms),
            None => lock(&self.2).remove(&group),
        };
    }

    pub(crate) fn slot(&self, group: GroupId) -> Option<Arc<Slot>> {
        self.3.read().unwrap_or_else(PoisonError::into_inner).get(&group)?.upgrade()
    }

    pub(crate) fn set_slot(&self, group: GroupId, slot: &Arc<Slot>) {
        self.3.write().unwrap_or_else(PoisonError::into_inner).insert(group, Arc::downgrade(slot));
    }

    pub(crate) fn set(&self, group: GroupId, reader: Option<Reader>) {
        self.1.set(group, None);
        self.set_next_expiry(group, None);
        self.3.write().unwrap_or_else(PoisonError::into_inner).remove(&group);
        let mut readers = self.0.write().unwrap_or_else(PoisonError::into_inner);
        match reader {
            Some(reader) => readers.insert(group, reader),
            None => readers.remove(&group),
        };
    }
}
