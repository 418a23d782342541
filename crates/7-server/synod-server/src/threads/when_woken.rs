//! Polls a future only after its own waker was used.
//!
//! `select!` polls every branch whenever one is woken. The event loop is polled several times for each
//! request, and its branches for failures and shutdown are ready at most once.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_util::task::AtomicWaker;
use tokio::task::coop::unconstrained;

pub(crate) async fn poll_when_woken<F: Future>(future: F) -> F::Output {
    let signal = Arc::new(Signal { is_woken: AtomicBool::new(true), task: AtomicWaker::new() });
    let waker = Waker::from(signal.clone());
    // Out of budget, Tokio postpones the wake-up, and drops it if `Takeover` then leaves the runtime.
    let mut future = pin!(unconstrained(future));
    poll_fn(|context| {
        // This comes first, so that a wake-up after the check reaches the task.
        signal.task.register(context.waker());
        if !signal.is_woken.swap(false, Ordering::AcqRel) {
            return Poll::Pending;
        }
        future.as_mut().poll(&mut Context::from_waker(&waker))
    })
    .await
}

struct Signal {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures_util::FutureExt;
    use tokio::task::coop::consume_budget;

    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn a_task_without_budget_still_sees_a_failure() {
        let (sender, failure) = tokio::sync::oneshot::channel();
        sender.send(7).unwrap();
        assert!((0..1000).any(|_| consume_budget().now_or_never().is_none()));
        assert_eq!(poll_when_woken(failure).now_or_never(), Some(Ok(7)));
    }

    #[test]
    fn only_a_wake_up_causes_another_poll_and_it_reaches_the_latest_task() {
        let wakers = RefCell::new(Vec::<Waker>::new());
        let mut future = pin!(poll_when_woken(poll_fn(|context| {
            wakers.borrow_mut().push(context.waker().clone());
            if wakers.borrow().len() == 2 { Poll::Ready(()) } else { Poll::Pending }
        })));
        let mut poll = |waker: &Waker| future.as_mut().poll(&mut Context::from_waker(waker));
        let task = Arc::new(Signal { is_woken: AtomicBool::new(false), task: AtomicWaker::new() });
        assert!(poll(Waker::noop()).is_pending());
        assert!(poll(&Waker::from(task.clone())).is_pending());
        wakers.borrow()[0].wake_by_ref();
        assert!(task.is_woken.load(Ordering::Acquire));
        assert!(poll(Waker::noop()).is_ready());
    }
}
