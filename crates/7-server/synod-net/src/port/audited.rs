//! Records an HTTP or gRPC request if its response is a denial, or if its handler has marked it as a change.
//!
//! The query is left out, because it can hold a token or a signature.

use axum::response::Response;
use hyper::{Method, Uri};
use synod_client::audit::{Event, Kind, Outcome, Scope};
use synod_state::auth::AuthRefusal;
use tonic::{Code, Status};

use crate::api_error::outcome_of;

pub(super) struct AuditedRequest {
    pub scope: Scope,
    pub method: Method,
    pub uri: Uri,
}

impl AuditedRequest {
    /// Returns the scope for the response's body, in which streams handle their messages.
    pub fn finish(&mut self, response: &Response) -> Scope {
        let status = response.status();
        let grpc = Status::from_header_map(response.headers()).filter(|own| own.code() != Code::Ok);
        // The text of other errors may quote the request.
        let reason = || grpc.as_ref().map_or(status.to_string(), |own| format!("{:?}", own.code()));
        if matches!(status.as_u16(), 401 | 403) || grpc.as_ref().is_some_and(is_denial) {
            if !self.scope.has_refusal {
                self.record(Kind::Denial, Outcome::Failed, &reason());
            }
        } else if self.scope.is_change {
            let outcome = match status.as_u16() {
                _ if grpc.is_some() => Outcome::Failed,
                ..400 => Outcome::Ok,
                // A change with several steps may have made some of them.
                409 | 503 => Outcome::Unknown,
                _ => outcome_of(status).into(),
            };
            self.record(Kind::Change, outcome, &reason());
        }
        std::mem::take(&mut self.scope)
    }

    fn record(&self, kind: Kind, outcome: Outcome, reason: &str) {
        let action = format!("{} {}", self.method, self.uri.path());
        let object = self.scope.object.as_deref().unwrap_or_default();
        self.scope.record(Event { kind, action: &action, object, outcome, reason });
    }
}

impl Drop for AuditedRequest {
    fn drop(&mut self) {
        if self.scope.is_change {
            self.record(Kind::Change, Outcome::Unknown, "the request was canceled");
        }
    }
}

fn is_denial(status: &Status) -> bool {
    match status.code() {
        Code::PermissionDenied | Code::Unauthenticated => true,
        // etcd's code for a missing or outdated login.
        Code::InvalidArgument => [AuthRefusal::UserEmpty, AuthRefusal::OldRevision]
            .iter()
            .any(|refusal| status.message().ends_with(&refusal.to_string())),
        _ => false,
    }
}
