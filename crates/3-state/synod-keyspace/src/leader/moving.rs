//! Serves `SYNOD.MOVE`: begins, restarts and ends a move.
//!
//! A move begins on an empty keyspace, and only its follower writes until it ends. So `RESTART` and
//! `ABANDON` can delete everything, and never delete what a client wrote.

use synod_resp::moving::{MovePhase, MoveRequest, MoveResponse, MoveStatus, MoveStep};
use synod_resp::partition::Answer;

use super::receipts::BatchId;
use super::{Leader, failure_answer};
use crate::commands;
use crate::db::{Db, MoveRecord};
use crate::error::{Result, ensure};
use crate::system_trees::{LIBRARIES, POSITIONS};

impl Leader {
    pub(super) fn serve_move(&mut self, batch_id: BatchId, request: MoveRequest) -> Result<Answer> {
        let response = match request {
            MoveRequest::Status => MoveResponse::Status(status(&mut self.db)?),
            MoveRequest::Changes(after) => MoveResponse::Changes(self.db.changes_after(after)),
            MoveRequest::Step(step) => return self.run_move_step(batch_id, step),
        };
        Ok(Answer::Move(Box::new(response)))
    }

    /// The receipt keeps a delayed duplicate from undoing a later step.
    fn run_move_step(&mut self, batch_id: BatchId, step: MoveStep) -> Result<Answer> {
        if let Some(answer) = self.receipt(batch_id)? {
            return Ok(answer);
        }
        let done = self.db.atomically(|db| {
            let mut record = db.move_record()?;
            let token = run_step(db, &mut record, step)?;
            db.put_move_record(&record)?;
            Ok(Answer::Move(Box::new(token.map_or(MoveResponse::Done, MoveResponse::Token))))
        });
        let answer = done.or_else(failure_answer)?;
        self.write_receipt(batch_id, &answer)?;
        self.db.load_move_rules().map(|()| answer)
    }
}

/// Returns the follower's new token, if it gets one.
fn run_step(db: &mut Db, record: &mut MoveRecord, step: MoveStep) -> Result<Option<u64>> {
    match step {
        MoveStep::Begin { source, replaces } => {
            begin(db, record, source, replaces)?;
            (record.token, record.restarted_token) = (db.header.new_ids(1), None);
            return Ok(Some(record.token));
        }
        MoveStep::Restart { token } => {
            if record.restarted_token != Some(token) {
                record.check_token(token)?;
                start_copy(db, record)?;
                // Batches of the old copy may still be on their way.
                (record.token, record.restarted_token) = (db.header.new_ids(1), Some(token));
            }
            return Ok(Some(record.token));
        }
        MoveStep::Copied { token } => {
            record.check_token(token)?;
            record.phase = MovePhase::Following;
        }
        MoveStep::Finish { copy } => {
            ensure(record.phase != MovePhase::None, "ERR no move is in progress")?;
            ensure(record.phase != MovePhase::Copying, "ERR the first copy is not complete")?;
            ensure(record.copy == copy, "ERR the keys were copied again meanwhile; verify again")?;
            (record.phase, record.restarted_token) = (MovePhase::Finished, None);
        }
        MoveStep::Abandon => {
            if std::mem::take(record).phase.follows() {
                commands::delete_everything(db)?;
            }
            db.delete_tree(POSITIONS)?;
        }
        MoveStep::SetFrozen(is_frozen) => {
            ensure(!(is_frozen && record.phase.follows()), already_follows(record))?;
            let linked = "ERR other sites write to these keys; run `synod sites remove` first";
            ensure(!is_frozen || db.site.links.is_empty(), linked)?;
            record.is_frozen = is_frozen;
        }
    }
    Ok(None)
}

fn begin(db: &mut Db, record: &mut MoveRecord, source: String, replaces: bool) -> Result<()> {
    if record.phase.follows() {
        return ensure(record.source == source, already_follows(record));
    }
    ensure(source.len() <= MAX_SOURCE_BYTES, "ERR the name of the source exceeds 4 KiB")?;
    // A supervisor may start the follower again after the finish, with the same arguments.
    ensure(record.phase == MovePhase::None && !record.is_frozen, ENDED)?;
    ensure(db.partitions == 1, SEVERAL_PARTITIONS)?;
    ensure(!db.site.is_named(), "ERR a site cannot follow a server; use `synod import redis`")?;
    let keys: u64 = db.header.databases.0.iter().map(|database| database.keys).sum();
    let libraries = LIBRARIES.len(db)?;
    let has_data = format!("NOTEMPTY this cluster has data (keys: {keys}, libraries: {libraries})");
    ensure(replaces || keys + libraries == 0, has_data)?;
    record.source = source;
    start_copy(db, record)
}

fn start_copy(db: &mut Db, record: &mut MoveRecord) -> Result<()> {
    (record.phase, record.applied_at_ms) = (MovePhase::Copying, db.now());
    record.copy = db.header.new_ids(1);
    db.delete_tree(POSITIONS)?;
    commands::delete_everything(db)
}

fn status(db: &mut Db) -> Result<MoveStatus> {
    let MoveRecord { phase, is_frozen, source, copy, applied_at_ms, .. } = db.move_record()?;
    let idle_ms = if phase.follows() { db.now().saturating_sub(applied_at_ms) } else { 0 };
    let positions = POSITIONS.all(db)?.into_iter().map(|item| (item.key, item.value)).collect();
    Ok(MoveStatus { phase, source, copy, idle_ms, is_frozen, positions })
}

fn already_follows(record: &MoveRecord) -> String {
    let advice = "run `synod move finish` or `synod move abandon` first";
    format!("ERR this cluster follows {}; {advice}", record.source)
}

const ENDED: &str = "ERR an earlier move is finished, and clients may have written since; to start \
    another, first run `synod move abandon`, which keeps the keys";
const SEVERAL_PARTITIONS: &str =
    "ERR only a Redis table with one partition can follow a server; use `synod import redis`";
const MAX_SOURCE_BYTES: usize = 4096;
