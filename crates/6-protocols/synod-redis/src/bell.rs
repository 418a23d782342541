//! [`Bell`]: wakes one session. It waits for it between any two commands, so waiting takes no lock.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::Poll;

use futures_util::task::AtomicWaker;

#[derive(Default)]
pub(crate) struct Bell {
    is_rung: AtomicBool,
    listener: AtomicWaker,
}

impl Bell {
    pub fn ring(&self) {
        self.is_rung.store(true, SeqCst);
        self.listener.wake();
    }

    /// At once, if it was rung since this last returned.
    pub fn rung(&self) -> impl Future<Output = ()> {
        poll_fn(|context| {
            self.listener.register(context.waker());
            if self.is_rung.swap(false, SeqCst) { Poll::Ready(()) } else { Poll::Pending }
        })
    }
}
