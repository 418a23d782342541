//! Ends a cluster's series of backups when its data directories turn out to be copies.
//!
//! A copy has the original's history. But its directories were created at another time or are in another
//! place, so each member with a schedule records both. A directory that was moved also counts as a copy.
//!
//! A clone of a whole machine differs in neither. `claims` and `attempts` deal with that.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use synod_base::Revision;
use synod_base::checksum::crc32c;
use synod_client::Kv;
use synod_recovery::CHAIN_KEY;
use synod_state::kv::Change;

use crate::error::BackupError;
use crate::owner::HISTORY_KEY;

/// Records a directory of the member behind `kv`, and the `host` where it runs. Returns whether it is a copy,
/// which has ended the series.
#[doc(hidden)]
pub async fn end_series_if_copied(
    kv: &impl Kv,
    directory: &Path,
    host: &str,
) -> Result<bool, BackupError> {
    let place = crc32c(format!("{host} {}", directory.canonicalize()?.display()).as_bytes());
    let metadata = directory.metadata()?;
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let created = created.filter(|time| !time.is_zero());
    let mark = created.map_or(u128::from(metadata.ino()), |time| time.as_nanos());
    loop {
        let (header, record) = kv.get(KEY.to_owned()).await.map_err(unavailable)?;
        let revision = record.as_ref().map_or(Revision(0), |record| record.mod_revision);
        let value = record.map(|record| record.value).unwrap_or_default();
        let text = String::from_utf8_lossy(&value);
        let member = format!("{:x} {:x} ", header.cluster.0, header.member.0);
        let own = format!("{member}{mark} {place:x}");
        if text.lines().any(|line| line == own) {
            return Ok(false);
        }
        let is_copy = text.lines().any(|line| line.starts_with(&member));
        let change = Change::new().if_unchanged(KEY, revision);
        let change = if is_copy {
            // The other members record theirs again, and so do not end the new series too.
            change.put(KEY, own).put(HISTORY_KEY, String::new()).delete(CHAIN_KEY)
        } else {
            let others = Vec::from_iter(text.lines().take(MAX_MEMBERS)).join("\n");
            change.put(KEY, format!("{own}\n{others}"))
        };
        match kv.txn(change.into_txn()).await {
            Ok((_, result)) if result.succeeded => return Ok(is_copy),
            // Another member has recorded its directory.
            Ok(_) => {}
            Err(error) => return Err(unavailable(error)),
        }
    }
}

fn unavailable(why: impl std::fmt::Display) -> BackupError {
    BackupError::Unavailable(format!("{KEY}: {why}"))
}

const KEY: &str = "synod/backup/directories";

/// The lines of former members are forgotten after so many newer ones.
const MAX_MEMBERS: usize = 256;
