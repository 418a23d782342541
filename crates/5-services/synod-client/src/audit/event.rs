//! The events of the audit log.

use std::fmt::Display;

use synod_request::Happened;

use super::Scope;

/// Takes the events of one connection.
pub trait Sink: Send + Sync {
    /// It must not block, or report another event.
    fn record(&self, user: Option<&str>, event: Event<'_>);
}

/// One line of the audit log.
#[derive(Clone, Copy, Debug)]
pub struct Event<'a> {
    pub kind: Kind,
    pub action: &'a str,
    pub object: &'a [u8],
    pub outcome: Outcome,
    pub reason: &'a str,
}

/// Why an event is recorded.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Kind {
    Login,
    Denial,
    Change,
}

/// How a request ended.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Outcome {
    Ok,
    Failed,
    Unknown,
}

impl From<Happened> for Outcome {
    fn from(happened: Happened) -> Self {
        if happened == Happened::No { Outcome::Failed } else { Outcome::Unknown }
    }
}

/// An administrative change in progress. If it is dropped without a result, it is recorded as unknown, so a
/// client cannot hide a change by disconnecting.
#[must_use]
pub struct Change {
    scope: Scope,
    action: String,
    object: Vec<u8>,
}

impl Change {
    /// For the client of the current scope.
    pub fn begin(action: &str, object: &[u8]) -> Self {
        Change { scope: Scope::current(), action: action.into(), object: object.into() }
    }

    /// Records success.
    pub fn succeed(self) {
        self.finish(Outcome::Ok, &"");
    }

    /// Records the result.
    pub fn finish(self, outcome: Outcome, reason: &dyn Display) {
        self.record_part(&self.object, outcome, &reason.to_string());
        self.discard();
    }

    /// Records the result for one of several objects.
    pub fn record_part(&self, object: &[u8], outcome: Outcome, reason: &str) {
        let action = self.action.as_str();
        self.scope.record(Event { kind: Kind::Change, action, object, outcome, reason });
    }

    /// Records nothing more.
    pub fn discard(mut self) {
        self.scope = Scope::default();
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        self.record_part(&self.object, Outcome::Unknown, "the request was canceled");
    }
}
