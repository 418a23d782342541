//! Why a page cannot be shown or an action was not done: whether it happened, and what to do.

use axum::http::StatusCode;
use synod_alerts::AlertError;
use synod_client::{Advice, ClientError, Happened, OwnershipError, RequestError};
use synod_net::html;
use synod_net::html::Html;
use synod_registry::RegistryError;
use synod_state::auth::AuthRefusal;
use synod_tables::TableError;
use synod_tasks::TaskError;

use super::frame::Page;

/// A request that was not done.
#[derive(Debug)]
pub(super) struct Refused {
    pub status: StatusCode,
    pub reason: String,
    /// A way to go on: the form with what was typed, say.
    offer: Html,
}

impl Refused {
    pub(super) fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        Refused { status, reason: reason.into(), offer: Html::default() }
    }

    pub(super) fn wrong(reason: impl Into<String>) -> Self {
        Refused::new(StatusCode::BAD_REQUEST, reason)
    }

    pub(super) fn absent(reason: impl Into<String>) -> Self {
        Refused::new(StatusCode::NOT_FOUND, reason)
    }

    pub(super) fn conflict(reason: impl Into<String>) -> Self {
        Refused::new(StatusCode::CONFLICT, reason)
    }

    pub(super) fn denied() -> Self {
        Refused::new(StatusCode::FORBIDDEN, "Your roles do not have permission for this action.")
    }

    pub(super) fn offering(self, offer: Html) -> Self {
        Refused { offer, ..self }
    }

    pub(super) fn page(self) -> Page {
        let title = match self.status {
            StatusCode::UNAUTHORIZED => "Log in",
            StatusCode::FORBIDDEN => "Permission denied",
            StatusCode::NOT_FOUND => "Not found",
            StatusCode::SERVICE_UNAVAILABLE => "Temporarily unavailable",
            StatusCode::GATEWAY_TIMEOUT => "Outcome unknown",
            _ => "Request failed",
        };
        let body = html!("<p class='banner bad' role='alert'>{}</p>{}", self.reason, self.offer);
        Page::Shown { status: self.status, title: title.to_owned(), body }
    }
}

impl From<RequestError> for Refused {
    fn from(error: RequestError) -> Self {
        use RequestError as E;
        let (status, reason) = match error {
            E::Forbidden(AuthRefusal::PermissionDenied) => return Refused::denied(),
            E::Forbidden(_) => (StatusCode::UNAUTHORIZED, "Enter a user name and password."),
            E::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "The request exceeds the size limit."),
            E::NoLeader => (
                StatusCode::SERVICE_UNAVAILABLE,
                "This node has no leader, so it cannot make changes or verify passwords. Start the \
                 members that are down, or use another node.",
            ),
            E::NotEnoughMembers => (StatusCode::CONFLICT, "Too few running members would remain."),
            E::Unsteady => (
                StatusCode::CONFLICT,
                "Too few members have been connected for long enough. Try again in a few seconds.",
            ),
            E::LearnerNotReady => (StatusCode::CONFLICT, "The learner has not caught up yet."),
            error => return by_advice(&error.into()),
        };
        Refused::new(status, reason)
    }
}

impl From<ClientError> for Refused {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Request(error) => error.into(),
            error => by_advice(&error),
        }
    }
}

fn by_advice(error: &ClientError) -> Refused {
    let (status, advice) = match (error.happened(), error.advice()) {
        (Happened::Unknown, _) => (
            StatusCode::GATEWAY_TIMEOUT,
            "The change may have been applied. Check before you try again.",
        ),
        (_, Advice::Fix) => (StatusCode::BAD_REQUEST, "Nothing was changed."),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "Nothing was changed; try again."),
    };
    Refused::new(status, format!("Node error: {error}. {advice}"))
}

impl From<RegistryError> for Refused {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Client(error) => error.into(),
            error => Refused::conflict(format!("Service registry error: {error}.")),
        }
    }
}

impl From<AlertError> for Refused {
    fn from(error: AlertError) -> Self {
        match error {
            AlertError::Client(error) => error.into(),
            AlertError::UnknownRule { .. } => Refused::absent("Rule not found."),
            error => Refused::wrong(error.to_string()),
        }
    }
}

impl From<TableError> for Refused {
    fn from(error: TableError) -> Self {
        match error {
            TableError::NoSuchTable(_) => Refused::absent("Table not found."),
            _ => Refused::new(StatusCode::SERVICE_UNAVAILABLE, format!("Node error: {error}.")),
        }
    }
}

impl From<TaskError> for Refused {
    fn from(error: TaskError) -> Self {
        match error {
            TaskError::Client(error) => error.into(),
            TaskError::BadName { .. } => Refused::wrong(error.to_string()),
            error => Refused::conflict(format!("Task queue error: {error}.")),
        }
    }
}

impl From<OwnershipError> for Refused {
    fn from(error: OwnershipError) -> Self {
        match error {
            OwnershipError::Client(error) => error.into(),
            _ => Refused::conflict("That holder no longer holds the lock. Nothing was changed."),
        }
    }
}
