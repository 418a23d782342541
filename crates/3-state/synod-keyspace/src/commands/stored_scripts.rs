//! Stores the sources of scripts, and evicts those that only `EVAL` has loaded, as Redis does.
//!
//! They are queued. One that `EVALSHA` has run since it joined goes to the back instead of being evicted.
//! Only the leader's memory knows that, so that running a stored script writes nothing.

use std::collections::BTreeSet;

use synod_lua::Sha;
use synod_resp::partition::MAX_EVAL_SCRIPTS;

use crate::db::Db;
use crate::error::Result;
use crate::system_trees::{EVAL_SCRIPTS, SCRIPTS};

/// Keeps a script until `SCRIPT FLUSH`.
pub(super) fn store(db: &mut Db, sha: &Sha, text: &[u8]) -> Result<()> {
    SCRIPTS.put(db, sha, text)?;
    dequeue(db, sha)
}

/// `used` has the hashes of [`note_use`].
pub(super) fn store_evictable(
    db: &mut Db,
    sha: &Sha,
    text: &[u8],
    used: &mut BTreeSet<Vec<u8>>,
) -> Result<()> {
    if SCRIPTS.put(db, sha, text)?.is_some() {
        return Ok(());
    }
    // After `SCRIPT FLUSH` by an older release, it may still be queued.
    dequeue(db, sha)?;
    while EVAL_SCRIPTS.len(db)? >= 2 * MAX_EVAL_SCRIPTS as u64
        && let Some(oldest) = EVAL_SCRIPTS.at(db, 0)?
    {
        dequeue(db, &oldest.value)?;
        match used.remove(&oldest.value[..]) {
            true => enqueue(db, &oldest.value)?,
            false => drop(SCRIPTS.remove(db, &oldest.value)?),
        }
    }
    enqueue(db, sha)
}

pub(super) fn note_use(used: &mut BTreeSet<Vec<u8>>, sha: &Sha) {
    if !used.contains(&sha[..]) {
        // Scripts that are not queued are never removed from the set.
        if used.len() >= 8 * MAX_EVAL_SCRIPTS {
            used.clear();
        }
        used.insert(sha.to_vec());
    }
}

fn enqueue(db: &mut Db, sha: &[u8]) -> Result<()> {
    // Positions sort before the hashes, which are hexadecimal.
    let position = [&[0][..], &db.header.new_ids(1).to_be_bytes()].concat();
    EVAL_SCRIPTS.put(db, &position, sha)?;
    EVAL_SCRIPTS.put(db, sha, &position).map(drop)
}

fn dequeue(db: &mut Db, sha: &[u8]) -> Result<()> {
    let Some(position) = EVAL_SCRIPTS.remove(db, sha)? else { return Ok(()) };
    EVAL_SCRIPTS.remove(db, &position).map(drop)
}
