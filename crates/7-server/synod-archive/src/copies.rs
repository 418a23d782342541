//! Ends a cluster's series of backups when its data directories turn out to be copies.
//!
//! A copy has the original's history. But its directories were created at another time, so each member with
//! a schedule records that time. A directory that was moved to another disk also counts as a copy.
//!
//! A clone of a whole volume has the same times, so every start may be that of a clone. It respects the
//! [`Claim`] that it finds until a running original has taken a backup, which ends the series (`history`).

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use synod_base::Revision;
use synod_client::Kv;
use synod_state::kv::Change;

use crate::error::BackupError;
use crate::name::{self, Stamp};
use crate::order::{self, BackupFile};
use crate::owner::HISTORY_KEY;

/// Records a directory of the member behind `kv`. Returns whether it is a copy, which has ended the series.
#[doc(hidden)]
pub async fn end_series_if_copied(kv: &impl Kv, directory: &Path) -> Result<bool, BackupError> {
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
        let own = format!("{member}{mark}");
        if text.lines().any(|line| line == own) {
            return Ok(false);
        }
        let is_copy = text.lines().any(|line| line.starts_with(&member));
        let change = Change::new().if_unchanged(KEY, revision);
        let change = if is_copy {
            // The other members record theirs again, and so do not end the new series too.
            change.put(KEY, own).put(HISTORY_KEY, String::new())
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

/// The backups that a schedule counts on: the newest `keep` up to its last one.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Claim {
    pub last_seconds: u64,
    pub keep: usize,
    pub interval: Duration,
}

impl Claim {
    /// Where the last scheduled backup has stored its claim.
    pub const KEY: &str = "synod/backup/claim";

    /// The value of [`Self::KEY`].
    #[must_use]
    pub fn encode(&self) -> String {
        format!("{} {} {}", self.last_seconds, self.keep, self.interval.as_millis())
    }

    /// `None` if the value is not a claim.
    #[must_use]
    pub fn decode(value: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(value).ok()?.split(' ');
        Some(Claim {
            last_seconds: words.next()?.parse().ok()?,
            keep: words.next()?.parse().ok()?,
            interval: Duration::from_millis(words.next()?.parse().ok()?),
        })
    }

    /// What remains so long after a start. An original has one interval to begin a backup, and one to end it.
    #[must_use]
    pub fn after(self, elapsed: Duration) -> Self {
        if elapsed < self.interval.saturating_mul(2) { self } else { Claim::default() }
    }

    /// The others of these sorted files.
    pub(crate) fn unclaimed<'a>(&self, files: &[&'a BackupFile]) -> Vec<&'a BackupFile> {
        let last = Stamp::at(self.last_seconds.saturating_mul(1000));
        let is_later = |file: &BackupFile| name::stamp(&file.name).map(Stamp::second) > Some(last);
        let earlier = Vec::from_iter(files.iter().copied().filter(|file| !is_later(file)));
        let expired = order::expired(&earlier, self.keep, |_| true);
        let all = files.iter().copied();
        all.filter(|file| is_later(file) || expired.contains(&file.name.as_str())).collect()
    }
}

fn unavailable(why: impl std::fmt::Display) -> BackupError {
    BackupError::Unavailable(format!("{KEY}: {why}"))
}

const KEY: &str = "synod/backup/directories";

/// The lines of former members are forgotten after so many newer ones.
const MAX_MEMBERS: usize = 256;
