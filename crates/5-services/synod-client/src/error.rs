//! Client errors. Each states whether the request was applied, and what the caller should do.

use synod_base::Revision;
use synod_request::kv::Refusal;
use synod_request::{Happened, RequestError};
use thiserror::Error;

/// A request failed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum ClientError {
    /// The server returned a known error.
    #[error("{0}")]
    Request(#[from] RequestError),
    /// No endpoint was reachable, so the request was never sent.
    #[error("cannot reach {endpoint}: {reason}")]
    Unreachable {
        /// The last one tried.
        endpoint: String,
        /// The transport error.
        reason: String,
    },
    /// The connection broke after the request was sent.
    #[error("connection to {endpoint} lost: {reason}")]
    ConnectionLost {
        endpoint: String,
        /// The transport error.
        reason: String,
    },
    /// The server returned a gRPC status that has no variant of its own.
    #[error("server returned {code}: {message}")]
    Status {
        /// The gRPC code's name.
        code: String,
        /// As sent by the server.
        message: String,
        /// Whether the code rules out that the request was done.
        happened: Happened,
    },
    /// The response does not match the request, which is a bug on one side.
    #[error("unexpected response to {request}")]
    UnexpectedAnswer { request: &'static str },
    /// The server ended the watch.
    #[error("watch canceled by the server: {reason}")]
    WatchCanceled {
        /// If nonzero, the requested events are compacted: read again, and watch from this revision or
        /// later.
        compact_revision: Revision,
        /// As sent by the server.
        reason: String,
    },
    /// Not a usable endpoint address.
    #[error("invalid endpoint `{endpoint}`; use host:port, http://host:port or https://host:port")]
    BadEndpoint { endpoint: String },
}

/// What to do after an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Advice {
    /// Change the request or the state it depends on; an identical retry fails again.
    Fix,
    /// Send it again.
    Retry,
    /// Send it again, to another endpoint.
    GoElsewhere,
    /// Wait a little, then send it again.
    Wait,
    /// The outcome is unknown: read the state before retrying.
    ReadFirst,
    /// Give up: only an operator or a developer can help.
    Stop,
}

impl ClientError {
    /// Whether the request was applied.
    #[must_use]
    pub fn happened(&self) -> Happened {
        match self {
            ClientError::Request(error) => error.happened(),
            ClientError::Status { happened, .. } => *happened,
            ClientError::ConnectionLost { .. } | ClientError::UnexpectedAnswer { .. } => {
                Happened::Unknown
            }
            ClientError::Unreachable { .. }
            | ClientError::WatchCanceled { .. }
            | ClientError::BadEndpoint { .. } => Happened::No,
        }
    }

    /// What the caller should do. For a read, `ReadFirst` means that it can simply be retried.
    #[must_use]
    pub fn advice(&self) -> Advice {
        match self {
            ClientError::Request(error) => request_advice(error),
            ClientError::Unreachable { .. } => Advice::GoElsewhere,
            ClientError::ConnectionLost { .. } => Advice::ReadFirst,
            ClientError::Status { happened: Happened::Unknown, .. } => Advice::ReadFirst,
            ClientError::UnexpectedAnswer { .. } => Advice::Stop,
            ClientError::Status { .. } if self.is_endpoint_failure() => Advice::GoElsewhere,
            ClientError::Status { .. }
            | ClientError::WatchCanceled { .. }
            | ClientError::BadEndpoint { .. } => Advice::Fix,
        }
    }

    /// Whether the endpoint is at fault, so that another one may succeed.
    #[must_use]
    pub(crate) fn is_endpoint_failure(&self) -> bool {
        match self {
            ClientError::Unreachable { .. } | ClientError::ConnectionLost { .. } => true,
            ClientError::Request(error) => matches!(
                error,
                RequestError::NoLeader
                    | RequestError::LeaderChanged
                    | RequestError::TimedOut
                    | RequestError::ReadTimedOut
                    | RequestError::Stopped
            ),
            ClientError::Status { code, message, .. } => {
                TRANSIENT_CODES.contains(&code.as_str())
                    || MEMBER_SPECIFIC_ERRORS.contains(&message.as_str())
            }
            ClientError::UnexpectedAnswer { .. }
            | ClientError::WatchCanceled { .. }
            | ClientError::BadEndpoint { .. } => false,
        }
    }

    /// Whether the request was rejected because its lease does not exist.
    #[must_use]
    pub fn is_lease_not_found(&self) -> bool {
        *self == ClientError::Request(RequestError::Refused(Refusal::LeaseNotFound))
    }
}

/// The gRPC codes that are transient regardless of the message. etcd's client retries the same ones.
const TRANSIENT_CODES: [&str; 3] = ["Unavailable", "DeadlineExceeded", "Cancelled"];

/// Errors from a member that cannot serve a request that others can: a learner, or a member that does not
/// know the cluster version yet.
const MEMBER_SPECIFIC_ERRORS: [&str; 2] =
    ["etcdserver: rpc not supported for learner", "etcdserver: not capable"];

fn request_advice(error: &RequestError) -> Advice {
    match error {
        RequestError::Refused(_)
        | RequestError::Forbidden(_)
        | RequestError::TooLarge
        | RequestError::MemberNotFound
        | RequestError::MemberExists
        | RequestError::MemberUrlInvalid
        | RequestError::NotEnoughMembers
        | RequestError::NotLearner
        | RequestError::BadTransferee => Advice::Fix,
        RequestError::LeaderChanged | RequestError::TimedOut | RequestError::Stopped => {
            Advice::ReadFirst
        }
        RequestError::NoLeader | RequestError::NotLeader => Advice::GoElsewhere,
        RequestError::ReadTimedOut | RequestError::ChangeInProgress => Advice::Retry,
        RequestError::Overloaded | RequestError::LearnerNotReady | RequestError::Unsteady => {
            Advice::Wait
        }
        RequestError::DiskFull => Advice::Stop,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_outcome_always_asks_to_read_first() {
        let errors = [
            ClientError::Request(RequestError::TimedOut),
            ClientError::Request(RequestError::LeaderChanged),
            ClientError::Request(RequestError::Stopped),
            ClientError::ConnectionLost { endpoint: String::new(), reason: String::new() },
        ];
        for error in errors {
            assert_eq!((error.happened(), error.advice()), (Happened::Unknown, Advice::ReadFirst));
        }
    }

    #[test]
    fn an_unreachable_endpoint_means_that_nothing_happened() {
        let error =
            ClientError::Unreachable { endpoint: "127.0.0.1:1".into(), reason: "refused".into() };
        assert_eq!((error.happened(), error.advice()), (Happened::No, Advice::GoElsewhere));
    }
}
