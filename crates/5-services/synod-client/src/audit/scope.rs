//! The client for which the current thread works. Entering a scope neither allocates nor locks.

use std::cell::RefCell;
use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use synod_request::Identity;

use super::{Event, Kind, Outcome, Sink};

thread_local! {
    static CURRENT: RefCell<Scope> = RefCell::default();
}

/// A connection, or one HTTP request. The default records nothing.
#[derive(Clone, Default)]
pub struct Scope {
    sink: Option<Arc<dyn Sink>>,
    user: Option<Arc<str>>,
    /// Set by [`note_object`] and [`mark_change`].
    pub object: Option<Bytes>,
    /// Set by [`mark_change`].
    pub is_change: bool,
    /// Whether a denial or a failed login has been recorded.
    pub has_refusal: bool,
}

impl Scope {
    /// For an anonymous client.
    #[must_use]
    pub fn new(sink: Arc<dyn Sink>) -> Self {
        Scope { sink: Some(sink), ..Scope::default() }
    }

    pub(super) fn current() -> Self {
        CURRENT.with_borrow(Scope::clone)
    }

    /// Calls `work` in this scope.
    pub fn enter<T>(&mut self, work: impl FnOnce() -> T) -> T {
        self.swap();
        let _entered = Entered(self);
        work()
    }

    /// Runs a connection in this scope.
    pub fn run<F: Future>(mut self, future: F) -> impl Future<Output = F::Output> {
        let mut future = Box::pin(future);
        poll_fn(move |context| self.enter(|| future.as_mut().poll(context)))
    }

    /// Records an event of this client.
    pub fn record(&self, event: Event<'_>) {
        if let Some(sink) = &self.sink {
            sink.record(self.user.as_deref(), event);
        }
    }

    fn swap(&mut self) {
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, self));
    }
}

/// Restores the outer scope, also after a panic.
struct Entered<'a>(&'a mut Scope);

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        self.0.swap();
    }
}

/// Sets the user of later events.
pub fn set_user(who: &Identity) {
    let user = match who {
        Identity::User { name, .. } => Some(name.clone()),
        _ => None,
    };
    update(|scope| scope.user = user);
}

/// Records a failed login. `user` is the name that the client has claimed.
pub fn login_failed(user: &str, reason: &str) {
    let (kind, outcome) = (Kind::Login, Outcome::Failed);
    update(|scope| {
        scope.has_refusal = true;
        if let Some(sink) = &scope.sink {
            sink.record(Some(user), Event { kind, action: "login", object: b"", outcome, reason });
        }
    });
}

/// Records a request that is refused for lack of a right or of a login.
pub fn denied(action: &str, object: &[u8], reason: &str) {
    update(|scope| {
        scope.has_refusal = true;
        scope.record(Event {
            kind: Kind::Denial,
            action,
            object,
            outcome: Outcome::Failed,
            reason,
        });
    });
}

/// Names the object of an HTTP request, in case its response is a denial.
pub fn note_object(object: &[u8]) {
    update(|scope| {
        if !scope.is_change {
            scope.object = Some(Bytes::copy_from_slice(object));
        }
    });
}

/// Has the port record this HTTP request as a change, with the status of its response. A later call
/// replaces the object.
pub fn mark_change(object: &str) {
    update(|scope| {
        scope.object = Some(Bytes::copy_from_slice(object.as_bytes()));
        scope.is_change = true;
    });
}

fn update(change: impl FnOnce(&mut Scope)) {
    CURRENT.with_borrow_mut(|scope| {
        if scope.sink.is_some() {
            change(scope);
        }
    });
}
