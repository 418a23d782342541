//! Whether a write may run, given a move, free disk space, a quota, `maxmemory` and `min-replicas-to-write`.

use bytes::Bytes;
use synod_resp::commands::{self, GROWS, Spec, WRITE};

use crate::db::Db;
use crate::error::{DISK_FULL, Halt, Result, ensure};

/// Checks all commands up front, so that a transaction does not run out of space halfway.
pub(crate) fn admit_transaction(db: &mut Db, all: &[Vec<Bytes>]) -> Result<()> {
    let specs = all.iter().filter_map(|words| commands::find(words).ok());
    check_writable(db, specs.fold(0, |flags, spec| flags | spec.flags))?;
    db.caller.has_room = check_writable(db, GROWS).is_ok();
    Ok(())
}

/// Whether a command with these flags may run now.
pub(super) fn check_writable(db: &Db, flags: u16) -> Result<()> {
    if flags & WRITE != 0 {
        db.move_rules.check_write()?;
    }
    if flags & GROWS != 0 && !db.caller.has_room {
        ensure(!db.is_full, DISK_FULL)?;
        ensure(!db.caller.exceeds_team_quota, TEAM_QUOTA)?;
        let fits = !db.is_over_quota() || db.eviction.backlog.is_some();
        ensure(fits, "OOM command not allowed when used memory > 'maxmemory'.")?;
    }
    let is_safe = flags & WRITE == 0 || db.synced_replicas >= db.header.min_replicas;
    ensure(is_safe, "NOREPLICAS Not enough good replicas to write.")
}

/// Call it during `CLIENT PAUSE`. A script or transaction that reaches a paused command is rolled back.
#[cold]
pub(super) fn check_pause(db: &Db, spec: &Spec) -> Result<()> {
    let writes = spec.is(WRITE) || spec.name.ends_with("publish");
    ensure(!writes && db.now() >= db.settings.reads_paused_until, Halt::Paused)
}

/// The size of a change is known only after it has run. This fails the whole script or transaction, which
/// is then rolled back.
pub(super) fn check_change_fits(db: &Db) -> Result<()> {
    if db.changed_bytes() + db.published_bytes > SMALL_CHANGE_BYTES
        && (db.patch_bytes() + db.published_bytes) as u64 > db.room_bytes
    {
        let message = "OOM not enough disk space for this command; nothing was changed";
        return Err(Halt::Exceeded(message.into()).into());
    }
    Ok(())
}

pub(super) const TEAM_QUOTA: &str =
    "OOM the team's quota is used up; delete some of its data, or ask for a larger quota";

/// Such changes run until the disk counts as full. The headroom above the reserve covers a turn of them.
pub(super) const SMALL_CHANGE_BYTES: usize = 1024 * 1024;
