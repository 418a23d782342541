//! Deletes the pieces that no backup lists. It needs no lock and no key, and may stop or pause at any point.
//!
//! A backup keeps a [`Marker`] in the location from before it reads an earlier backup until it is complete.
//! Retention lists the pieces first, and then the location. If that has no marker, every later backup can use
//! only new pieces and those of the listed backups, so the others are unused for good.
//!
//! A marker that is not renewed is deleted. Its backup then fails, so a wrong clock loses no data.

use std::collections::BTreeSet;
use std::io;

use synod_base::readable::hex;
use synod_client::system_time_ms;
use synod_worker::Folder;

use crate::encryption::random;
use crate::error::BackupError;
use crate::location::{Location, delete};
use crate::name::SUFFIX;

/// The result of [`Location::delete_unused_pieces`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Collected {
    Deleted {
        count: usize,
        bytes: u64,
    },
    /// A backup is running, or was killed a short time ago.
    Postponed,
}

impl Location {
    /// Deletes none unless it can read the list of every backup in the location.
    #[doc(hidden)]
    pub fn delete_unused_pieces(&self) -> Result<Collected, BackupError> {
        let pieces = self.pieces()?;
        let mut unused = pieces.list()?;
        let Some(names) = self.names_while_idle()? else { return Ok(Collected::Postponed) };
        for name in names.iter().filter(|name| name.ends_with(SUFFIX)) {
            if unused.is_empty() {
                break;
            }
            let envelope = self.envelope_of(name).map_err(|error| {
                io::Error::other(format!("no piece was deleted, because of {name}: {error}"))
            })?;
            envelope.pieces.unwrap_or_default().keys().for_each(|piece| _ = unused.remove(piece));
        }
        // A deleted backup must not return without its pieces after a power failure.
        self.folder.sync()?;
        unused.keys().try_for_each(|name| delete(&*pieces.folder, name))?;
        Ok(Collected::Deleted { count: unused.len(), bytes: unused.values().sum() })
    }

    /// The files of the location at a moment when no backup ran.
    fn names_while_idle(&self) -> io::Result<Option<BTreeSet<String>>> {
        let list = || Ok::<_, io::Error>(self.folder.list()?.into_iter().map(|(name, _)| name));
        let mut names = BTreeSet::new();
        for name in list()? {
            match marker_time_ms(&name).map(|time| time.abs_diff(system_time_ms())) {
                Some(..MARKER_EXPIRY_MS) => return Ok(None),
                Some(_) => delete(&*self.folder, &name)?,
                None => _ = names.insert(name),
            }
        }
        // A listing is not atomic: it can miss both a new backup and the marker that was deleted after it.
        Ok((names == list()?.collect()).then_some(names))
    }
}

/// Empty files named `ID-TIME.running`, which are deleted when it is dropped.
pub(super) struct Marker<'a> {
    folder: &'a dyn Folder,
    pub id: String,
    time_ms: u64,
    /// Its file stays until the next renewal, so that a listing during a renewal cannot miss both.
    previous_ms: Option<u64>,
}

impl<'a> Marker<'a> {
    pub fn create(folder: &'a dyn Folder) -> io::Result<Self> {
        let (id, time_ms) = (hex(&random::<12>()?), system_time_ms());
        let marker = Marker { folder, id, time_ms, previous_ms: None };
        folder.put(&marker.name(time_ms), Vec::new()).map(|()| marker)
    }

    pub fn renew_if_due(&mut self, now_ms: u64) -> Result<(), BackupError> {
        if now_ms.abs_diff(self.time_ms) < MARKER_RENEWAL_MS {
            return Ok(());
        }
        if let Some(previous_ms) = self.previous_ms {
            delete(self.folder, &self.name(previous_ms))?;
        }
        self.folder.put(&self.name(now_ms), Vec::new())?;
        let checked = self.check();
        self.previous_ms = Some(std::mem::replace(&mut self.time_ms, now_ms));
        checked
    }

    /// Fails unless the location has had a marker of this backup all the time.
    pub fn check(&self) -> Result<(), BackupError> {
        match self.folder.open(&self.name(self.time_ms)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let why = "retention took it for abandoned, because it stalled or a clock is wrong";
                Err(BackupError::Unavailable(why.into()))
            }
            opened => Ok(opened.map(drop)?),
        }
    }

    fn name(&self, time_ms: u64) -> String {
        format!("{}-{time_ms}{MARKER_SUFFIX}", self.id)
    }
}

impl Drop for Marker<'_> {
    fn drop(&mut self) {
        for time_ms in self.previous_ms.into_iter().chain([self.time_ms]) {
            // If this fails, it expires.
            drop(self.folder.delete(&self.name(time_ms)));
        }
    }
}

fn marker_time_ms(name: &str) -> Option<u64> {
    let (id, time) = name.trim_end_matches(".part").strip_suffix(MARKER_SUFFIX)?.split_once('-')?;
    time.parse().ok().filter(|_| id.len() == 24)
}

const MARKER_SUFFIX: &str = ".running";
const MARKER_RENEWAL_MS: u64 = 5 * 60 * 1000;
const MARKER_EXPIRY_MS: u64 = 30 * 60 * 1000;
