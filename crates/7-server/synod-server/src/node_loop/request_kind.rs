//! Kinds of requests, for the metrics.

use synod_node::Request;
use synod_state::kv::Command;

/// What a request is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    Put,
    DeleteRange,
    /// A transaction, also one that only reads.
    Txn,
    Compact,
    Range,
    /// Grant, revoke, time to live, list.
    Lease,
    LeaseKeepAlive,
    /// The member table.
    Member,
    /// Status and hash.
    Maintenance,
    /// Users and roles.
    Auth,
    /// Partitions of tables.
    Groups,
}

impl RequestKind {
    /// In the order of their numbers.
    pub(crate) const ALL: [RequestKind; 11] = [
        RequestKind::Put,
        RequestKind::DeleteRange,
        RequestKind::Txn,
        RequestKind::Compact,
        RequestKind::Range,
        RequestKind::Lease,
        RequestKind::LeaseKeepAlive,
        RequestKind::Member,
        RequestKind::Maintenance,
        RequestKind::Auth,
        RequestKind::Groups,
    ];

    /// The value of the metric label.
    pub(crate) fn name(self) -> &'static str {
        match self {
            RequestKind::Put => "put",
            RequestKind::DeleteRange => "delete_range",
            RequestKind::Txn => "txn",
            RequestKind::Compact => "compact",
            RequestKind::Range => "range",
            RequestKind::Lease => "lease",
            RequestKind::LeaseKeepAlive => "lease_keep_alive",
            RequestKind::Member => "member",
            RequestKind::Maintenance => "maintenance",
            RequestKind::Auth => "auth",
            RequestKind::Groups => "groups",
        }
    }

    /// The kind of a request.
    pub(crate) fn of(request: &Request) -> Self {
        match request {
            Request::Write(command) => match command {
                Command::Put(_) => RequestKind::Put,
                Command::DeleteRange(_) => RequestKind::DeleteRange,
                Command::Txn(_) => RequestKind::Txn,
                Command::Compact { .. } => RequestKind::Compact,
                Command::LeaseGrant { .. } | Command::LeaseRevoke { .. } => RequestKind::Lease,
            },
            Request::Range { .. } | Request::RangeInParts { .. } | Request::RangePart(_) => {
                RequestKind::Range
            }
            Request::ReadTxn { .. } => RequestKind::Txn,
            Request::LeaseKeepAlive { .. } => RequestKind::LeaseKeepAlive,
            Request::LeaseTimeToLive { .. } | Request::LeaseList => RequestKind::Lease,
            Request::MemberList { .. }
            | Request::MemberAdd { .. }
            | Request::MemberRemove { .. }
            | Request::MemberUpdate { .. }
            | Request::MemberPromote { .. } => RequestKind::Member,
            Request::HashKv { .. }
            | Request::Status
            | Request::DisarmQuota
            | Request::Consensus
            | Request::SetConsensus(_)
            | Request::Follow(_)
            | Request::FinishUpgrade
            | Request::MoveLeader { .. } => RequestKind::Maintenance,
            Request::ChangeAuth(_) | Request::AskAuth(_) => RequestKind::Auth,
            Request::Groups { .. } => RequestKind::Groups,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_kinds_is_in_the_order_of_their_numbers() {
        for (number, kind) in RequestKind::ALL.into_iter().enumerate() {
            assert_eq!(kind as usize, number);
        }
    }
}
