//! Converts a gRPC status to a [`ClientError`]. etcd's error messages are parsed in `wire.rs`.

use std::error::Error;

use synod_request::{Happened, RequestError};
use tonic::{Code, Status};

use super::MAX_RESPONSE_BYTES;
use crate::error::ClientError;
use crate::wire;

/// `is_read` distinguishes a read's timeout from a write's, which look the same on the wire.
/// [`ClientError::is_endpoint_failure`] decides whether to fail over.
pub(crate) fn to_error(endpoint: &str, status: &Status, is_read: bool) -> ClientError {
    // Only a locally generated status has a source.
    if let Some(source) = status.source() {
        return transport_error(endpoint, source);
    }
    if let Some(error) = wire::request_error(status.message(), is_read) {
        return ClientError::Request(error);
    }
    let happened = match over_limit(status.message()) {
        Some(Receiver::Server) => return ClientError::Request(RequestError::TooLarge),
        // A read has no outcome that could be unknown.
        _ if is_read => Happened::No,
        Some(Receiver::Client) => Happened::Unknown,
        None => happened(status),
    };
    ClientError::Status {
        code: format!("{:?}", status.code()),
        message: status.message().to_owned(),
        happened,
    }
}

/// The side that rejected an oversized message.
enum Receiver {
    Client,
    Server,
}

/// Recognizes the size limit errors of tonic and of etcd's gRPC library, which occur before the server sees
/// the request. tonic uses the same text when this client rejects a response; only the limit differs.
fn over_limit(message: &str) -> Option<Receiver> {
    let ours = format!("the limit is: {MAX_RESPONSE_BYTES} bytes");
    match message {
        _ if message.contains("decoded message length too large") && message.ends_with(&ours) => {
            Some(Receiver::Client)
        }
        _ if message.contains("decoded message length too large") => Some(Receiver::Server),
        _ if message.starts_with("grpc: received message larger than max") => {
            Some(Receiver::Server)
        }
        _ => None,
    }
}

fn transport_error(endpoint: &str, source: &(dyn Error + 'static)) -> ClientError {
    let mut deepest = source;
    let mut connecting = source.is::<tonic::ConnectError>();
    while let Some(cause) = deepest.source() {
        deepest = cause;
        connecting |= cause.is::<tonic::ConnectError>();
    }
    let (endpoint, mut reason) = (endpoint.to_owned(), deepest.to_string());
    if reason.contains(NO_FRAME) && endpoint.starts_with("http://") {
        // The first bytes of TLS, read as HTTP/2.
        reason = format!(
            "the server did not respond with HTTP/2; if it uses TLS, use https:// ({reason})"
        );
    }
    if connecting {
        ClientError::Unreachable { endpoint, reason }
    } else {
        ClientError::ConnectionLost { endpoint, reason }
    }
}

/// An error message of the `h2` crate.
const NO_FRAME: &str = "frame with invalid size";

/// Returned by etcd before it proposes a membership change.
const UNHEALTHY: &str = "etcdserver: unhealthy cluster";

/// Whether an unrecognized status rules out that the request was applied.
fn happened(status: &Status) -> Happened {
    match status.code() {
        Code::Unavailable if status.message() == UNHEALTHY => Happened::No,
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::Unauthenticated => Happened::No,
        _ => Happened::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timed_out_write_is_unknown_and_a_timed_out_read_is_not() {
        let words = "etcdserver: request timed out, possibly due to previous leader failure";
        let status = Status::unavailable(words);
        assert_eq!(to_error("e", &status, false).happened(), Happened::Unknown);
        assert_eq!(to_error("e", &status, true).happened(), Happened::No);
    }

    #[test]
    fn an_oversized_message_is_attributed_to_the_side_that_rejected_it() {
        let over = |limit: usize| {
            let words = "Error, decoded message length too large: found 999999999 bytes";
            Status::out_of_range(format!("{words}, the limit is: {limit} bytes"))
        };
        let go = "grpc: received message larger than max (4718604 vs. 2097152)";
        for refused in [over(2 * 1024 * 1024), Status::resource_exhausted(go)] {
            let error = to_error("e", &refused, false);
            assert_eq!(error, ClientError::Request(RequestError::TooLarge));
        }
        let own = to_error("e", &over(MAX_RESPONSE_BYTES), false);
        assert_eq!(own.happened(), Happened::Unknown, "the answer to a write that was done");
    }

    #[test]
    fn a_status_without_known_words_is_unknown_unless_its_code_rules_that_out() {
        let odd = to_error("e", &Status::internal("what"), false);
        assert_eq!(odd.happened(), Happened::Unknown);
        let refused = to_error("e", &Status::unimplemented("what"), false);
        assert_eq!(refused.happened(), Happened::No);
    }

    #[test]
    fn etcds_words_become_the_state_machines_refusals() {
        let status = Status::not_found("etcdserver: requested lease not found");
        assert!(to_error("e", &status, false).is_lease_not_found());
    }
}
