//! Lets a poll on this node end its pause when another request of this node has changed what it waits for.
//!
//! Only latency depends on this. A change through another node is found by the next poll.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_base::lock;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::Router;

/// The subjects that have listeners, each with their number.
#[derive(Debug, Default)]
pub(super) struct Announcements(Mutex<BTreeMap<String, (usize, Arc<Notify>)>>);

/// It gets the announcements of one subject, also those made between two pauses.
#[derive(Debug)]
pub struct Listener {
    all: Arc<Announcements>,
    subject: String,
    announced: Arc<Notify>,
}

#[doc(hidden)]
impl Router {
    /// The subject of new tasks is the name of their queue.
    #[must_use]
    pub fn listen(&self, subject: &str) -> Listener {
        let mut subjects = lock(&self.announcements.0);
        let (count, announced) = subjects.entry(subject.into()).or_default();
        *count += 1;
        let (all, announced) = (self.announcements.clone(), announced.clone());
        Listener { all, subject: subject.into(), announced }
    }

    /// Wakes one listener, so that a task does not make all idle workers read.
    pub fn announce(&self, subject: &str) {
        if let Some((_, announced)) = lock(&self.announcements.0).get(subject) {
            announced.notify_one();
        }
    }
}

impl Listener {
    /// Sleeps for this time, or until an announcement.
    pub async fn pause(&self, most: Duration) {
        let _announced_or_not = timeout(most, self.announced.notified()).await;
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let mut subjects = lock(&self.all.0);
        let (count, _) = subjects.get_mut(&self.subject).expect("it counts this listener");
        *count -= 1;
        if *count == 0 {
            subjects.remove(&self.subject);
        }
    }
}
