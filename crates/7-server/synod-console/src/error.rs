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
use synod_tasks::workflows::WorkflowError;

use super::layout::Page;

/// A request that was not done.
#[derive(Debug)]
pub struct PageError {
    pub(super) status: StatusCode,
    pub(super) reason: String,
    /// A way to go on: the form with what was typed, say.
    offer: Html,
}

impl PageError {
    /// An error page that shows `reason`.
    pub fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        PageError { status, reason: reason.into(), offer: Html::default() }
    }

    /// Status 400.
    pub fn invalid(reason: impl Into<String>) -> Self {
        PageError::new(StatusCode::BAD_REQUEST, reason)
    }

    /// Status 404.
    pub fn absent(reason: impl Into<String>) -> Self {
        PageError::new(StatusCode::NOT_FOUND, reason)
    }

    /// Status 503, because of an error in the node.
    pub fn unavailable(error: impl std::fmt::Display) -> Self {
        PageError::new(StatusCode::SERVICE_UNAVAILABLE, format!("Node error: {error}."))
    }

    pub(super) fn conflict(reason: impl Into<String>) -> Self {
        PageError::new(StatusCode::CONFLICT, reason)
    }

    /// Status 403.
    pub fn denied() -> Self {
        PageError::new(StatusCode::FORBIDDEN, "Your roles do not have permission for this action.")
    }

    /// Adds a form or links below the reason.
    pub fn offering(self, offer: Html) -> Self {
        PageError { offer, ..self }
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

impl From<RequestError> for PageError {
    fn from(error: RequestError) -> Self {
        use RequestError as E;
        let (status, reason) = match error {
            E::Forbidden(AuthRefusal::PermissionDenied) => return PageError::denied(),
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
        PageError::new(status, reason)
    }
}

impl From<ClientError> for PageError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Request(error) => error.into(),
            error => by_advice(&error),
        }
    }
}

fn by_advice(error: &ClientError) -> PageError {
    let (status, advice) = match (error.happened(), error.advice()) {
        (Happened::Unknown, _) => (
            StatusCode::GATEWAY_TIMEOUT,
            "The change may have been applied. Check before you try again.",
        ),
        (_, Advice::Fix) => (StatusCode::BAD_REQUEST, "Nothing was changed."),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "Nothing was changed; try again."),
    };
    PageError::new(status, format!("Node error: {error}. {advice}"))
}

impl From<RegistryError> for PageError {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Client(error) => error.into(),
            error => PageError::conflict(format!("Service registry error: {error}.")),
        }
    }
}

impl From<AlertError> for PageError {
    fn from(error: AlertError) -> Self {
        match error {
            AlertError::Client(error) => error.into(),
            AlertError::UnknownRule { .. } => PageError::absent("Rule not found."),
            error => PageError::invalid(error.to_string()),
        }
    }
}

impl From<TableError> for PageError {
    fn from(error: TableError) -> Self {
        match error {
            TableError::NoSuchTable(_) => PageError::absent("Table not found."),
            _ => PageError::unavailable(error),
        }
    }
}

impl From<TaskError> for PageError {
    fn from(error: TaskError) -> Self {
        match error {
            TaskError::Client(error) => error.into(),
            TaskError::BadName { .. } => PageError::invalid(error.to_string()),
            error => PageError::conflict(format!("Task queue error: {error}.")),
        }
    }
}

impl From<WorkflowError> for PageError {
    fn from(error: WorkflowError) -> Self {
        match error {
            WorkflowError::NotFound => PageError::absent("Run not found."),
            WorkflowError::Request(TableError::Forbidden(_)) => PageError::denied(),
            WorkflowError::Request(TableError::Invalid(why)) => PageError::invalid(why),
            WorkflowError::Request(error @ TableError::Unknown(_)) => {
                PageError::new(StatusCode::GATEWAY_TIMEOUT, format!("Node error: {error}."))
            }
            WorkflowError::Request(error) => error.into(),
            error => PageError::conflict(format!("Nothing was changed: {error}.")),
        }
    }
}

impl From<OwnershipError> for PageError {
    fn from(error: OwnershipError) -> Self {
        match error {
            OwnershipError::Client(error) => error.into(),
            _ => PageError::conflict("That holder no longer holds the lock. Nothing was changed."),
        }
    }
}
