//! Maps our errors to etcd's gRPC codes and messages.
//!
//! Clients match on both (etcd's own client decides by the text what to retry), so a mapping that etcd has
//! must never change. Those without an equivalent in etcd are marked. [`RequestError::happened`] states
//! whether a failed request was applied. On the wire, only "leader changed", "server stopped" and a write's
//! "request timed out" leave the outcome unknown.

use synod_client::{ClientError, OwnershipError};
use synod_request::auth::AuthRefusal;
use synod_request::kv::Refusal;
use synod_request::{Reply, RequestError};
use thiserror::Error;
use tonic::{Code, Status};

/// An error of the etcd API, from the node or from request validation.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Rejection {
    /// From the node, or from validation that is shared with it.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// An unknown sort order or target.
    #[error("invalid sort option")]
    InvalidSortOption,
    /// An unknown target or result of a comparison. etcd treats such a comparison as true.
    #[error("invalid compare in txn request")]
    InvalidCompare,
    /// An unknown alarm action or kind.
    #[error("invalid alarm request")]
    InvalidAlarm,
    /// An attempt to clear NOSPACE while the disk is full. etcd allows that.
    #[error("the NOSPACE alarm stays active while the disk is full")]
    AlarmActive,
    /// No version is a valid downgrade target.
    #[error("invalid downgrade target version")]
    DowngradeTarget,
    /// An attempt to cancel a downgrade, but none is in progress.
    #[error("no inflight downgrade job")]
    NoDowngrade,
    /// An election request without its leader key.
    #[error("\"leader\" field must be provided")]
    LeaderKeyMissing,
    /// The election has no candidate.
    #[error("election: no leader")]
    ElectionNoLeader,
    /// The caller is no longer the leader.
    #[error("election: not leader")]
    ElectionNotLeader,
    /// A health check of a service that is not here.
    #[error("unknown service")]
    UnknownService,
    /// bcrypt would ignore the end of the password.
    #[error("password length exceeds 72 bytes")]
    PasswordTooLong,
    /// An etcd feature that this server does not implement.
    #[error("{0}")]
    Unsupported(&'static str),
    /// The server ended a watch that an answer depended on.
    #[error("watch ended: {0}")]
    WatchEnded(String),
    /// The node's response does not match the request, which is a bug.
    #[error("the node's response does not match the request")]
    UnexpectedAnswer,
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        Rejection::Request(refusal.into())
    }
}

impl From<ClientError> for Rejection {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Request(error) => error.into(),
            ClientError::WatchCanceled { reason, .. } => Rejection::WatchEnded(reason),
            // The node in this process has no endpoint, connection or status.
            ClientError::UnexpectedAnswer { .. }
            | ClientError::Unreachable { .. }
            | ClientError::ConnectionLost { .. }
            | ClientError::Status { .. }
            | ClientError::BadEndpoint { .. } => Rejection::UnexpectedAnswer,
        }
    }
}

impl From<OwnershipError> for Rejection {
    fn from(error: OwnershipError) -> Self {
        match error {
            OwnershipError::Client(error) => error.into(),
            OwnershipError::SessionLost => Refusal::LeaseNotFound.into(),
            OwnershipError::NotOwner => Rejection::ElectionNotLeader,
        }
    }
}

impl From<Rejection> for Status {
    fn from(rejection: Rejection) -> Self {
        let (code, message) = rejection.code_and_message();
        Status::new(code, message)
    }
}

impl Rejection {
    /// The gRPC code and message to send.
    #[must_use]
    pub fn code_and_message(&self) -> (Code, &str) {
        match self {
            Rejection::Request(error) => of_request(error),
            Rejection::InvalidSortOption => {
                (Code::InvalidArgument, "etcdserver: invalid sort option")
            }
            Rejection::InvalidCompare => {
                (Code::InvalidArgument, "etcdserver: invalid compare in txn request")
            }
            Rejection::InvalidAlarm => (Code::InvalidArgument, "etcdserver: invalid alarm request"),
            Rejection::AlarmActive => (
                Code::FailedPrecondition,
                "synod: the NOSPACE alarm stays active while the disk is full and clears \
                 automatically; free up disk space",
            ),
            Rejection::DowngradeTarget => {
                (Code::InvalidArgument, "etcdserver: invalid downgrade target version")
            }
            Rejection::NoDowngrade => {
                (Code::FailedPrecondition, "etcdserver: no inflight downgrade job")
            }
            // etcd gives these three without a code of their own.
            Rejection::LeaderKeyMissing => (Code::Unknown, "\"leader\" field must be provided"),
            Rejection::ElectionNoLeader => (Code::Unknown, "election: no leader"),
            Rejection::ElectionNotLeader => (Code::Unknown, "election: not leader"),
            Rejection::PasswordTooLong => {
                (Code::Unknown, "bcrypt: password length exceeds 72 bytes")
            }
            Rejection::UnknownService => (Code::NotFound, "unknown service"),
            Rejection::Unsupported(what) => (Code::Unimplemented, what),
            Rejection::WatchEnded(reason) => (Code::Unavailable, reason),
            Rejection::UnexpectedAnswer => {
                (Code::Internal, "synod: the node's response does not match the request")
            }
        }
    }
}

/// The gRPC code and message for an error of the node.
#[must_use]
pub fn of_request(error: &RequestError) -> (Code, &'static str) {
    match error {
        RequestError::Refused(refusal) => of_refusal(refusal),
        RequestError::Forbidden(refusal) => of_auth(*refusal),
        RequestError::TooLarge => (Code::InvalidArgument, "etcdserver: request is too large"),
        RequestError::NoLeader => (Code::Unavailable, "etcdserver: no leader"),
        RequestError::LeaderChanged => (Code::Unavailable, "etcdserver: leader changed"),
        RequestError::TimedOut | RequestError::ReadTimedOut => {
            (Code::Unavailable, "etcdserver: request timed out")
        }
        RequestError::Overloaded => (Code::ResourceExhausted, "etcdserver: too many requests"),
        RequestError::DiskFull => {
            (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded")
        }
        RequestError::Stopped => (Code::Unavailable, "etcdserver: server stopped"),
        RequestError::MemberNotFound => (Code::NotFound, "etcdserver: member not found"),
        RequestError::MemberExists => {
            (Code::FailedPrecondition, "etcdserver: Peer URLs already exists")
        }
        RequestError::MemberUrlInvalid => {
            (Code::InvalidArgument, "etcdserver: given member URLs are invalid")
        }
        RequestError::NotEnoughMembers => (
            Code::FailedPrecondition,
            "etcdserver: re-configuration failed due to not enough started members",
        ),
        RequestError::Unsteady => (Code::Unavailable, "etcdserver: unhealthy cluster"),
        // No equivalent in etcd, where a second change waits until it times out.
        RequestError::ChangeInProgress => (
            Code::Unavailable,
            "etcdserver: re-configuration failed due to another membership change under way",
        ),
        RequestError::NotLearner => {
            (Code::FailedPrecondition, "etcdserver: can only promote a learner member")
        }
        RequestError::LearnerNotReady => (
            Code::FailedPrecondition,
            "etcdserver: can only promote a learner member which is in sync with leader",
        ),
        RequestError::NotLeader => (Code::FailedPrecondition, "etcdserver: not leader"),
        RequestError::BadTransferee => {
            (Code::FailedPrecondition, "etcdserver: bad leader transferee")
        }
    }
}

/// The gRPC code and message for an authentication or authorization error.
#[must_use]
pub fn of_auth(refusal: AuthRefusal) -> (Code, &'static str) {
    match refusal {
        AuthRefusal::UserEmpty => (Code::InvalidArgument, "etcdserver: user name is empty"),
        AuthRefusal::PermissionDenied => (Code::PermissionDenied, "etcdserver: permission denied"),
        AuthRefusal::OldRevision => {
            (Code::InvalidArgument, "etcdserver: revision of auth store is old")
        }
        AuthRefusal::InvalidToken => (Code::Unauthenticated, "etcdserver: invalid auth token"),
        AuthRefusal::Failed => (
            Code::InvalidArgument,
            "etcdserver: authentication failed, invalid user ID or password",
        ),
        AuthRefusal::NotEnabled => {
            (Code::FailedPrecondition, "etcdserver: authentication is not enabled")
        }
        AuthRefusal::RootUserMissing => {
            (Code::FailedPrecondition, "etcdserver: root user does not exist")
        }
        AuthRefusal::RootRoleMissing => {
            (Code::FailedPrecondition, "etcdserver: root user does not have root role")
        }
        AuthRefusal::UserExists => {
            (Code::FailedPrecondition, "etcdserver: user name already exists")
        }
        AuthRefusal::UserNotFound => (Code::FailedPrecondition, "etcdserver: user name not found"),
        AuthRefusal::RoleExists => {
            (Code::FailedPrecondition, "etcdserver: role name already exists")
        }
        AuthRefusal::RoleNotFound => (Code::FailedPrecondition, "etcdserver: role name not found"),
        AuthRefusal::RoleEmpty => (Code::InvalidArgument, "etcdserver: role name is empty"),
        AuthRefusal::RoleNotGranted => {
            (Code::FailedPrecondition, "etcdserver: role is not granted to the user")
        }
        AuthRefusal::PermissionNotGiven => {
            (Code::InvalidArgument, "etcdserver: permission not given")
        }
        AuthRefusal::PermissionNotGranted => {
            (Code::FailedPrecondition, "etcdserver: permission is not granted to the role")
        }
        AuthRefusal::InvalidManagement => {
            (Code::InvalidArgument, "etcdserver: invalid auth management")
        }
        AuthRefusal::Following => (
            Code::FailedPrecondition,
            "etcdserver: the cluster is still copying an etcd; see `synod move finish`",
        ),
    }
}

fn of_refusal(refusal: &Refusal) -> (Code, &'static str) {
    match refusal {
        Refusal::EmptyKey => (Code::InvalidArgument, "etcdserver: key is not provided"),
        Refusal::ValueProvided => (Code::InvalidArgument, "etcdserver: value is provided"),
        Refusal::LeaseProvided => (Code::InvalidArgument, "etcdserver: lease is provided"),
        Refusal::KeyNotFound => (Code::InvalidArgument, "etcdserver: key not found"),
        Refusal::TooManyOps => {
            (Code::InvalidArgument, "etcdserver: too many operations in txn request")
        }
        // No equivalent in etcd, where the operation limit also bounds the depth.
        Refusal::TooDeep => {
            (Code::InvalidArgument, "etcdserver: txn requests are nested too deeply")
        }
        Refusal::DuplicateKey => {
            (Code::InvalidArgument, "etcdserver: duplicate key given in txn request")
        }
        Refusal::Compacted { .. } => {
            (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted")
        }
        Refusal::FutureRevision { .. } => {
            (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision")
        }
        Refusal::LeaseNotFound => (Code::NotFound, "etcdserver: requested lease not found"),
        Refusal::LeaseExists => (Code::FailedPrecondition, "etcdserver: lease already exists"),
        Refusal::LeaseTtlTooLarge => (Code::OutOfRange, "etcdserver: too large lease TTL"),
    }
}

/// The error for a reply that failed or has the wrong type.
pub(crate) fn unexpected<T>(reply: Reply) -> Result<T, Rejection> {
    reply.map_or_else(|error| Err(error.into()), |_| Err(Rejection::UnexpectedAnswer))
}

#[cfg(test)]
mod tests {
    use super::*;
    use synod_base::Revision;

    /// etcd's table (api/v3rpc/rpctypes), as far as we can get into these states.
    #[test]
    fn every_error_has_the_code_and_the_words_that_etcd_gives() {
        use RequestError as E;
        let refused = [
            (Refusal::EmptyKey, Code::InvalidArgument, "key is not provided"),
            (Refusal::KeyNotFound, Code::InvalidArgument, "key not found"),
            (Refusal::ValueProvided, Code::InvalidArgument, "value is provided"),
            (Refusal::LeaseProvided, Code::InvalidArgument, "lease is provided"),
            (Refusal::TooManyOps, Code::InvalidArgument, "too many operations in txn request"),
            (Refusal::TooDeep, Code::InvalidArgument, "txn requests are nested too deeply"),
            (Refusal::DuplicateKey, Code::InvalidArgument, "duplicate key given in txn request"),
            (
                Refusal::Compacted { compacted: Revision(5) },
                Code::OutOfRange,
                "mvcc: required revision has been compacted",
            ),
            (
                Refusal::FutureRevision { current: Revision(5) },
                Code::OutOfRange,
                "mvcc: required revision is a future revision",
            ),
            (Refusal::LeaseNotFound, Code::NotFound, "requested lease not found"),
            (Refusal::LeaseExists, Code::FailedPrecondition, "lease already exists"),
            (Refusal::LeaseTtlTooLarge, Code::OutOfRange, "too large lease TTL"),
        ];
        let failed = [
            (E::TooLarge, Code::InvalidArgument, "request is too large"),
            (E::NoLeader, Code::Unavailable, "no leader"),
            (E::LeaderChanged, Code::Unavailable, "leader changed"),
            (E::TimedOut, Code::Unavailable, "request timed out"),
            (E::ReadTimedOut, Code::Unavailable, "request timed out"),
            (E::Overloaded, Code::ResourceExhausted, "too many requests"),
            (E::DiskFull, Code::ResourceExhausted, "mvcc: database space exceeded"),
            (E::Stopped, Code::Unavailable, "server stopped"),
            (E::MemberNotFound, Code::NotFound, "member not found"),
            (E::MemberExists, Code::FailedPrecondition, "Peer URLs already exists"),
            (E::MemberUrlInvalid, Code::InvalidArgument, "given member URLs are invalid"),
            (
                E::NotEnoughMembers,
                Code::FailedPrecondition,
                "re-configuration failed due to not enough started members",
            ),
            (E::Unsteady, Code::Unavailable, "unhealthy cluster"),
            (
                E::ChangeInProgress,
                Code::Unavailable,
                "re-configuration failed due to another membership change under way",
            ),
            (E::NotLearner, Code::FailedPrecondition, "can only promote a learner member"),
            (
                E::LearnerNotReady,
                Code::FailedPrecondition,
                "can only promote a learner member which is in sync with leader",
            ),
            (E::NotLeader, Code::FailedPrecondition, "not leader"),
            (E::BadTransferee, Code::FailedPrecondition, "bad leader transferee"),
        ];
        use AuthRefusal as A;
        let forbidden = [
            (A::UserEmpty, Code::InvalidArgument),
            (A::PermissionDenied, Code::PermissionDenied),
            (A::OldRevision, Code::InvalidArgument),
            (A::InvalidToken, Code::Unauthenticated),
            (A::Failed, Code::InvalidArgument),
            (A::NotEnabled, Code::FailedPrecondition),
            (A::RootUserMissing, Code::FailedPrecondition),
            (A::RootRoleMissing, Code::FailedPrecondition),
            (A::UserExists, Code::FailedPrecondition),
            (A::UserNotFound, Code::FailedPrecondition),
            (A::RoleExists, Code::FailedPrecondition),
            (A::RoleNotFound, Code::FailedPrecondition),
            (A::RoleEmpty, Code::InvalidArgument),
            (A::RoleNotGranted, Code::FailedPrecondition),
            (A::PermissionNotGiven, Code::InvalidArgument),
            (A::PermissionNotGranted, Code::FailedPrecondition),
            (A::InvalidManagement, Code::InvalidArgument),
        ];
        for (refusal, code) in forbidden {
            assert_eq!(of_auth(refusal), (code, &*format!("etcdserver: {refusal}")));
        }
        let refused = refused.map(|(refusal, code, words)| (E::Refused(refusal), code, words));
        for (error, code, words) in refused.into_iter().chain(failed) {
            let status = Status::from(Rejection::from(error));
            let expected = (code, format!("etcdserver: {words}"));
            assert_eq!((status.code(), status.message().to_owned()), expected);
        }
    }

    #[test]
    fn reasons_of_the_edge_keep_their_words() {
        let rows = [
            (
                Rejection::InvalidSortOption,
                Code::InvalidArgument,
                "etcdserver: invalid sort option",
            ),
            (Rejection::LeaderKeyMissing, Code::Unknown, "\"leader\" field must be provided"),
            (Rejection::ElectionNoLeader, Code::Unknown, "election: no leader"),
            (Rejection::ElectionNotLeader, Code::Unknown, "election: not leader"),
            (Rejection::Unsupported("no such thing"), Code::Unimplemented, "no such thing"),
        ];
        for (rejection, code, words) in rows {
            assert_eq!(rejection.code_and_message(), (code, words));
        }
    }

    #[test]
    fn losing_a_lease_while_waiting_for_a_lock_reads_as_lease_not_found() {
        let rejection = Rejection::from(OwnershipError::SessionLost);
        let expected = (Code::NotFound, "etcdserver: requested lease not found");
        assert_eq!(rejection.code_and_message(), expected);
        let client = ClientError::Request(RequestError::NoLeader);
        assert_eq!(
            Rejection::from(OwnershipError::Client(client)),
            Rejection::Request(RequestError::NoLeader)
        );
    }
}
