//! The messages behind `SYNOD.MOVE`, with which `synod move` follows another server or returns to it.
//! Since format 5. The data itself arrives in ordinary batches, as `SYNOD.APPLY`.

use bytes::Bytes;
use synod_base::wire;

use crate::partition::DbKey;

/// One subcommand of `SYNOD.MOVE`.
#[derive(Clone, PartialEq, Debug)]
pub enum MoveRequest {
    Status,
    Changes(ChangeCursor),
    Step(MoveStep),
}

/// A change of a move's state.
#[derive(Clone, PartialEq, Debug)]
pub enum MoveStep {
    /// Start to follow, or take over from an earlier follower of the same source.
    Begin {
        source: String,
        replaces: bool,
    },
    /// The first copy is complete.
    Copied {
        token: u64,
    },
    /// Empty the keyspace for a new copy.
    Restart {
        token: u64,
    },
    Finish {
        copy: u64,
    },
    Abandon,
    SetFrozen(bool),
}

/// A leader's response to a [`MoveRequest`].
#[derive(Clone, PartialEq, Debug)]
pub enum MoveResponse {
    Done,
    Token(u64),
    Status(MoveStatus),
    Changes(Changes),
}

/// How far a move to this cluster has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum MovePhase {
    #[default]
    None,
    Copying,
    Following,
    Finished,
}

impl MovePhase {
    /// Whether all keys are the follower's.
    #[must_use]
    pub fn follows(self) -> bool {
        matches!(self, MovePhase::Copying | MovePhase::Following)
    }

    /// As in `SYNOD.MOVE STATUS`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            MovePhase::None => "none",
            MovePhase::Copying => "copying",
            MovePhase::Following => "following",
            MovePhase::Finished => "finished",
        }
    }
}

/// The state of a move.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct MoveStatus {
    pub phase: MovePhase,
    pub source: String,
    /// Changes whenever the keyspace is emptied for a new copy.
    pub copy: u64,
    /// Since the follower's last batch.
    pub idle_ms: u64,
    pub is_frozen: bool,
    /// By name. Only the follower interprets them.
    pub positions: Vec<(Bytes, Bytes)>,
}

/// A position in a leader's list of changed keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ChangeCursor {
    /// Identifies the list. No list has 0.
    pub epoch: u64,
    pub number: u64,
}

/// The keys that have changed after a cursor.
#[derive(Clone, PartialEq, Debug)]
pub struct Changes {
    pub next: ChangeCursor,
    /// Any key may have changed before `next`.
    pub has_gap: bool,
    pub has_more: bool,
    pub keys: Vec<DbKey>,
}

wire!(enum MoveRequest { 0 => Status, 1 => Changes(after), 2 => Step(step) });
wire!(enum MoveStep {
    0 => Begin { source, replaces }, 1 => Copied { token }, 2 => Restart { token },
    3 => Finish { copy }, 4 => Abandon, 5 => SetFrozen(is_frozen),
});
wire!(enum MoveResponse {
    0 => Done, 1 => Token(token), 2 => Status(status), 3 => Changes(changes),
});
wire!(enum MovePhase { 0 => None, 1 => Copying, 2 => Following, 3 => Finished });
wire!(struct MoveStatus { phase, source, copy, idle_ms, is_frozen, positions });
wire!(struct ChangeCursor { epoch, number });
wire!(struct Changes { next, has_gap, has_more, keys });
