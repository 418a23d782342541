//! The state of a move from another server, and what it means for commands.
//!
//! While the partition follows, only the source deletes keys: a key that looks expired here may have been
//! renewed there. Readers still do not see such a key.

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_resp::moving::MovePhase;

use super::Db;
use crate::error::{Result, ensure};
use crate::header::MOVE;

/// The cell `MOVE`. The positions are in a tree.
#[derive(Default, PartialEq)]
pub(crate) struct MoveRecord {
    pub phase: MovePhase,
    pub is_frozen: bool,
    pub source: String,
    pub copy: u64,
    /// Of the only follower that may write.
    pub token: u64,
    /// The token that `RESTART` has replaced, so that it can be repeated.
    pub restarted_token: Option<u64>,
    pub applied_at_ms: u64,
}

wire!(struct MoveRecord { phase, is_frozen, source, copy, token, restarted_token, applied_at_ms });

impl MoveRecord {
    pub fn check_token(&self, token: u64) -> Result<()> {
        match self.phase {
            MovePhase::None => Err("FENCED no move is in progress".into()),
            MovePhase::Finished => Err("FENCED the move is finished".into()),
            _ => ensure(token == self.token, "FENCED another follower has taken over"),
        }
    }
}

/// What every command needs of the [`MoveRecord`].
#[derive(Clone, Copy, Default)]
pub(crate) struct MoveRules {
    pub is_read_only: bool,
    pub suspends_expiry: bool,
    pub is_copying: bool,
}

impl MoveRules {
    pub fn check_write(self) -> Result<()> {
        ensure(!self.is_read_only, if self.suspends_expiry { FOLLOWING } else { FROZEN })
    }
}

impl Db {
    /// The time with which deadlines are compared.
    pub fn expiry_time(&self) -> u64 {
        if self.move_rules.suspends_expiry { 0 } else { self.now() }
    }

    pub fn move_record(&mut self) -> Result<MoveRecord> {
        let Some(cell) = self.cell(&[MOVE])? else { return Ok(MoveRecord::default()) };
        Ok(MoveRecord::from_bytes(Bytes::copy_from_slice(cell))?)
    }

    pub fn put_move_record(&mut self, record: &MoveRecord) -> Result<()> {
        match *record == MoveRecord::default() {
            true => self.delete_cell(&[MOVE]),
            false => self.put_cell(&[MOVE], &record.to_bytes()),
        }
    }

    /// Only between commands, because a rollback does not restore the rules.
    pub fn load_move_rules(&mut self) -> Result<()> {
        let MoveRecord { phase, is_frozen, .. } = self.move_record()?;
        self.move_rules = MoveRules {
            is_read_only: phase.follows() || is_frozen,
            suspends_expiry: phase.follows(),
            is_copying: phase == MovePhase::Copying,
        };
        Ok(())
    }

    /// Runs a read that expires keys and fields as usual, and then restores them.
    pub fn hiding_expired<T>(&mut self, read: impl FnOnce(&mut Db) -> T) -> T {
        let (point, written, published) =
            (self.savepoint(), self.written.len(), self.published.len());
        let before = (
            self.move_rules,
            self.expirations,
            self.counters.expired_keys,
            self.counters.expired_fields,
        );
        self.move_rules.suspends_expiry = false;
        let result = read(self);
        (
            self.move_rules,
            self.expirations,
            self.counters.expired_keys,
            self.counters.expired_fields,
        ) = before;
        self.roll_back(&point);
        self.written.truncate(written);
        self.published.truncate(published);
        result
    }
}

pub(crate) const COPYING: &str = "LOADING `synod move follow` has not copied all keys yet";
const FOLLOWING: &str = "READONLY this cluster follows another server; writes need \
    `synod move finish` or `synod move abandon`";
const FROZEN: &str = "READONLY `synod move back` has moved these keys to another server; \
    `synod move abandon` allows writes here again";
