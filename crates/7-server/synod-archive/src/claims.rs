//! The backups that retention leaves alone after a start, because it may be the start of a clone.
//!
//! Each scheduled backup stores a [`Claim`], and each start adds that to the stored [`Claims`]. It stays
//! there until a running original must have attempted a backup, which ends the series (`attempts`).

use std::time::Duration;

use synod_base::Revision;
use synod_client::Kv;
use synod_state::kv::Change;

use crate::error::BackupError;
use crate::name::{self, Stamp};
use crate::order::{self, BackupFile};

/// The backups that a schedule counts on: the newest `keep` up to its last one.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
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

    fn decode(text: &str) -> Option<Self> {
        let mut words = text.split(' ');
        Some(Claim {
            last_seconds: words.next()?.parse().ok()?,
            keep: words.next()?.parse().ok()?,
            interval: Duration::from_millis(words.next()?.parse().ok()?),
        })
    }
}

/// The claims that starts have found, each with the second of the last such start.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Claims(Vec<(u64, Claim)>);

impl Claims {
    /// Call it after a start, before the node stores a claim of its own.
    pub async fn inherit(kv: &impl Kv, now_seconds: u64) -> Result<(), BackupError> {
        let Some(claim) = Claim::decode(&read(kv, Claim::KEY).await?.0) else { return Ok(()) };
        loop {
            let (text, revision) = read(kv, INHERITED_KEY).await?;
            let value = Claims::decode(&text, now_seconds).with(claim, now_seconds).encode();
            let change =
                Change::new().if_unchanged(INHERITED_KEY, revision).put(INHERITED_KEY, value);
            let (_, result) = kv.txn(change.into_txn()).await.map_err(unavailable)?;
            if result.succeeded {
                return Ok(());
            }
        }
    }

    /// Those that still hold. Read them before `Location::begin_attempt`, which looks for the original.
    pub async fn load(kv: &impl Kv, now_seconds: u64) -> Result<Self, BackupError> {
        Ok(Claims::decode(&read(kv, INHERITED_KEY).await?.0, now_seconds))
    }

    pub(crate) fn with(mut self, claim: Claim, now_seconds: u64) -> Self {
        self.0.retain(|(_, other)| *other != claim);
        self.0.push((now_seconds, claim));
        self
    }

    pub(crate) fn encode(&self) -> String {
        let line = |(start, claim): &(u64, Claim)| format!("{start} {}", claim.encode());
        Vec::from_iter(self.0.iter().map(line)).join("\n")
    }

    /// An original makes an attempt in every interval, so a claim holds for two.
    pub(crate) fn decode(text: &str, now_seconds: u64) -> Self {
        let holding = text.lines().filter_map(|line| {
            let (start, claim) = line.split_once(' ')?;
            let (start, claim) = (start.parse::<u64>().ok()?, Claim::decode(claim)?);
            // A start far in the future comes from a wrong clock.
            let elapsed = Duration::from_secs(now_seconds.abs_diff(start));
            (elapsed <= claim.interval.saturating_mul(2)).then_some((start, claim))
        });
        Claims(holding.collect())
    }

    /// The others of these sorted files. A backup that was under way at a start is claimed too.
    pub(crate) fn unclaimed<'a>(&self, files: &[&'a BackupFile]) -> Vec<&'a BackupFile> {
        let mut unclaimed = files.to_vec();
        for (start, claim) in &self.0 {
            let mut earlier = files.to_vec();
            earlier.retain(|file| !is_after(file, claim.last_seconds));
            let expired = order::expired(&earlier, claim.keep);
            let end = claim.last_seconds.max(*start);
            unclaimed.retain(|file| is_after(file, end) || expired.contains(&file.name.as_str()));
        }
        unclaimed
    }
}

fn is_after(file: &BackupFile, seconds: u64) -> bool {
    name::stamp(&file.name).map(Stamp::second) > Some(Stamp::at(seconds.saturating_mul(1000)))
}

async fn read(kv: &impl Kv, key: &str) -> Result<(String, Revision), BackupError> {
    let (_, record) = kv.get(key.to_owned()).await.map_err(unavailable)?;
    let Some(record) = record else { return Ok((String::new(), Revision(0))) };
    Ok((String::from_utf8_lossy(&record.value).into_owned(), record.mod_revision))
}

fn unavailable(why: impl std::fmt::Display) -> BackupError {
    BackupError::Unavailable(format!("{INHERITED_KEY}: {why}"))
}

const INHERITED_KEY: &str = "synod/backup/inherited";
