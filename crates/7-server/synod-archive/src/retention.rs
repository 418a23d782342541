//! Deletes old backups. Only newer backups of the same series replace one, and only if they are intact.
//! `incremental/retention.rs` then deletes the unused pieces.

use std::collections::BTreeSet;

use crate::claims::Claims;
use crate::error::BackupError;
use crate::incremental::{Entry, PieceReader, Pieces};
use crate::location::{Location, check_name};
use crate::name::{self, Series};
use crate::order::{self, BackupFile};

/// What retention has done and found, by path.
#[derive(Debug, Default)]
pub struct Pruned {
    pub deleted: Vec<String>,
    /// These stay, and do not count among the kept ones. With `BackupError::Io`, one may be intact.
    pub damaged: Vec<(String, BackupError)>,
}

impl Location {
    /// Deletes a cluster's scheduled backups except the newest `keep` and the newest `keep` complete ones,
    /// and the unfinished files that killed nodes left before the newest. Returns their paths. Damaged ones
    /// do not count, and each timeline counts on its own.
    pub fn prune(&self, cluster: u64, keep: usize) -> Result<Vec<String>, BackupError> {
        let (files, mut pruned) = (self.files()?, Pruned::default());
        for (series, own) in order::by_series(&files, name::scheduled_series) {
            if series.cluster == cluster {
                self.prune_scheduled(series, &own, keep, &mut pruned)?;
            }
        }
        Ok(pruned.deleted)
    }

    /// Like [`Location::prune`], for the backups that the owner has taken. `saved` is the path of its last.
    /// Those of `claims` stay in addition.
    #[doc(hidden)]
    pub fn prune_own(
        &self,
        saved: &str,
        keep: usize,
        claims: &Claims,
    ) -> Result<Pruned, BackupError> {
        let (files, mut pruned) = (self.files()?, Pruned::default());
        let (_, own_series) = self.own_series(&files)?;
        for (series, own) in order::by_series(&files, name::scheduled_series) {
            // If the listing failed while it was named, it may sort as old, and must not be deleted at once.
            let is_newest = own.last().is_some_and(|newest| self.path_of(&newest.name) == saved);
            if Some(series) == own_series && is_newest {
                self.prune_scheduled(series, &claims.unclaimed(&own), keep, &mut pruned)?;
            }
        }
        Ok(pruned)
    }

    /// Like [`Location::prune`], for the manual and scheduled backups of each series together.
    #[doc(hidden)]
    pub fn prune_all(&self, keep: usize) -> Result<Pruned, BackupError> {
        let (files, mut pruned) = (self.files()?, Pruned::default());
        for (_, own) in order::by_series(&files, name::series) {
            self.delete_expired(&own, keep, &mut pruned)?;
        }
        Ok(pruned)
    }

    fn prune_scheduled(
        &self,
        series: Series,
        files: &[&BackupFile],
        keep: usize,
        pruned: &mut Pruned,
    ) -> Result<(), BackupError> {
        self.delete_expired(files, keep, pruned)?;
        let newest = files.last().map(|file| file.sequence);
        let is_abandoned = |stem: &str| {
            name::scheduled_series(stem) == Some(series) && name::sequence(stem) <= newest
        };
        for (name, _) in self.folder.list()? {
            if name.strip_suffix(".part").is_some_and(is_abandoned) {
                self.folder.delete(&name)?;
                pruned.deleted.push(self.path_of(&name));
            }
        }
        Ok(())
    }

    fn delete_expired(
        &self,
        files: &[&BackupFile],
        keep: usize,
        pruned: &mut Pruned,
    ) -> Result<(), BackupError> {
        let pieces_of = |name: &str| {
            // If it is unreadable, more pieces are verified.
            let pieces = self.open_file(name).ok().and_then(|(envelope, ..)| envelope.pieces);
            BTreeSet::from_iter(pieces.unwrap_or_default().into_keys())
        };
        let candidates = order::expired(files, keep, |_| true).into_iter().map(pieces_of);
        let Some(skipped) = candidates.reduce(|all, one| &all & &one) else { return Ok(()) };
        let mut verifier = Verifier { location: self, skipped, complete_count: 0, read_bytes: 0 };
        let expired = order::expired(files, keep, |name| {
            let Err(error) = verifier.verify(name) else { return true };
            pruned.damaged.push((self.path_of(name), error));
            false
        });
        for name in expired {
            self.folder.delete(name)?;
            pruned.deleted.push(self.path_of(name));
        }
        Ok(())
    }
}

/// Reads the backups that stay, newest first.
struct Verifier<'a> {
    location: &'a Location,
    /// Pieces that are verified, or whose damage would also affect every backup that is to be deleted.
    skipped: BTreeSet<String>,
    complete_count: usize,
    read_bytes: u64,
}

impl Verifier<'_> {
    fn verify(&mut self, name: &str) -> Result<(), BackupError> {
        let is_thorough = self.complete_count < MIN_VERIFIED || self.read_bytes < VERIFIED_BYTES;
        let (envelope, body, size_bytes) = self.location.open_file(name)?;
        let key = self.location.key.clone().filter(|_| envelope.is_encrypted());
        let pieces = Pieces { key, ..self.location.pieces()? };
        if let Some(sizes) = envelope.pieces.clone().filter(|_| is_thorough) {
            PieceReader::new(pieces.clone(), sizes)?;
        }
        let mut reader = match envelope.reader(body, pieces.key.as_ref()) {
            // Retention also runs without the key, and after it has changed.
            Err(BackupError::NeedsKey | BackupError::WrongKey) => return Ok(()),
            reader => reader?,
        };
        check_name(name, &reader)?;
        match &envelope.pieces {
            _ if !is_thorough => return Ok(()),
            None => reader.copy_to(&mut std::io::sink(), &mut |_| {})?,
            Some(sizes) => {
                while let Some(entry) = reader.decode::<Entry>()? {
                    let new = entry.piece().filter(|piece| !self.skipped.contains(&piece.name));
                    let Some(piece) = new else { continue };
                    let unlisted = || reader.damaged("its header lacks a piece");
                    self.read_bytes += sizes.get(&piece.name).ok_or_else(unlisted)?;
                    pieces.read(piece)?;
                    self.skipped.insert(piece.name.clone());
                }
            }
        }
        self.read_bytes += size_bytes;
        self.complete_count += usize::from(!name::is_partial(name));
        Ok(())
    }
}

/// After so many intact, complete backups and so many bytes, only the manifests of the others are read.
const MIN_VERIFIED: usize = 2;
const VERIFIED_BYTES: u64 = 1 << 30;
