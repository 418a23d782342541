//! [`Notify`] wakes one session. A session waits on it between any two commands, so waiting takes no lock.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::Poll;

use futures_util::task::AtomicWaker;

#[derive(Default)]
pub(crate) struct Notify {
    is_notified: AtomicBool,
    waker: AtomicWaker,
}

impl Notify {
    pub fn notify_one(&self) {
        self.is_notified.store(true, SeqCst);
        self.waker.wake();
    }

    /// Completes immediately if there was a notification since it last completed.
    pub fn notified(&self) -> impl Future<Output = ()> {
        poll_fn(|context| {
            self.waker.register(context.waker());
            if self.is_notified.swap(false, SeqCst) { Poll::Ready(()) } else { Poll::Pending }
        })
    }
}
