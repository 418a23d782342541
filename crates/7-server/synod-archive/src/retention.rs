//! Deletes old backups. Only newer backups of the same series and with the same key replace one, and only if
//! they are intact. Having no key counts as a key. `incremental/retention.rs` then deletes the unused pieces.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;

use crate::claims::Claims;
use crate::encryption::KeyId;
use crate::error::BackupError;
use crate::incremental::{Entry, PieceReader, Pieces};
use crate::location::{Location, check_name, delete};
use crate::name::{self, Series};
use crate::order::{self, BackupFile};

/// What retention has done and found, by path.
#[derive(Debug, Default)]
pub struct Pruned {
    pub deleted: Vec<String>,
    /// These stay, and do not count among the kept ones. With `BackupError::Io`, one may be intact.
    pub damaged: Vec<(String, BackupError)>,
    /// The number of expired backups that stay, because their replacements need another key to be verified.
    pub other_key_count: usize,
}

/// Which backups stay.
struct Policy<'a> {
    keep: usize,
    claims: &'a Claims,
}

impl Location {
    /// Deletes a cluster's scheduled backups except the newest `keep` and the newest `keep` complete ones,
    /// and the unfinished files that killed nodes left before the newest. Returns their paths. Damaged ones
    /// do not count, and each timeline and each key counts on its own. Those that the location's key does
    /// not open stay.
    pub fn prune(&self, cluster: u64, keep: usize) -> Result<Vec<String>, BackupError> {
        let (files, mut pruned) = (self.files()?, Pruned::default());
        let policy = Policy { keep, claims: &Claims::default() };
        for (series, files) in order::by_series(&files, name::scheduled_series) {
            if series.cluster == cluster {
                self.prune_scheduled(series, &files, &policy, &mut pruned)?;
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
        let policy = Policy { keep, claims };
        for (series, own) in order::by_series(&files, name::scheduled_series) {
            // If the listing failed while it was named, it may sort as old, and must not be deleted at once.
            let is_newest = own.last().is_some_and(|newest| self.path_of(&newest.name) == saved);
            if Some(series) == own_series && is_newest {
                self.prune_scheduled(series, &own, &policy, &mut pruned)?;
            }
        }
        Ok(pruned)
    }

    /// Like [`Location::prune`], for the manual and scheduled backups of each series together.
    #[doc(hidden)]
    pub fn prune_all(&self, keep: usize) -> Result<Pruned, BackupError> {
        let (files, mut pruned) = (self.files()?, Pruned::default());
        let policy = Policy { keep, claims: &Claims::default() };
        for (_, files) in order::by_series(&files, name::series) {
            self.prune_series(&files, &policy, &mut pruned)?;
        }
        Ok(pruned)
    }

    fn prune_scheduled(
        &self,
        series: Series,
        files: &[&BackupFile],
        policy: &Policy<'_>,
        pruned: &mut Pruned,
    ) -> Result<(), BackupError> {
        self.prune_series(files, policy, pruned)?;
        let newest = policy.claims.unclaimed(files).last().map(|file| file.sequence);
        let is_abandoned = |stem: &str| {
            name::scheduled_series(stem) == Some(series) && name::sequence(stem) <= newest
        };
        for (name, _) in self.folder.list()? {
            if name.strip_suffix(".part").is_some_and(is_abandoned) {
                delete(&*self.folder, &name)?;
                pruned.deleted.push(self.path_of(&name));
            }
        }
        Ok(())
    }

    fn prune_series(
        &self,
        files: &[&BackupFile],
        policy: &Policy<'_>,
        pruned: &mut Pruned,
    ) -> Result<(), BackupError> {
        if files.len() <= policy.keep {
            return Ok(());
        }
        let readable = [KeyId::of(None), KeyId::of(self.key.as_ref())];
        for (key_id, files) in self.by_key(files, pruned) {
            let files = policy.claims.unclaimed(&files);
            if readable.contains(&key_id) {
                self.delete_expired(&files, policy.keep, pruned)?;
            } else {
                pruned.other_key_count += order::expired(&files, policy.keep).len();
            }
        }
        Ok(())
    }

    /// Groups sorted files by their keys. A file that may be intact, but whose key is unknown, is left out.
    fn by_key<'a>(
        &self,
        files: &[&'a BackupFile],
        pruned: &mut Pruned,
    ) -> BTreeMap<KeyId, Vec<&'a BackupFile>> {
        let mut identified = Vec::new();
        for file in files {
            match self.key_id_of(&file.name) {
                Ok(key_id) => identified.push((*file, Some(key_id))),
                Err(error @ (BackupError::Io(_) | BackupError::NewerFormat(_))) => {
                    pruned.add_damaged(self.path_of(&file.name), error);
                }
                // No key opens a file with a damaged header, so it expires among those of the newest key.
                Err(error) => {
                    pruned.add_damaged(self.path_of(&file.name), error);
                    identified.push((*file, None));
                }
            }
        }
        let newest = identified.iter().rev().find_map(|(_, key_id)| key_id.clone());
        let mut groups = BTreeMap::<KeyId, Vec<_>>::new();
        for (file, key_id) in identified {
            groups
                .entry(key_id.or_else(|| newest.clone()).unwrap_or_default())
                .or_default()
                .push(file);
        }
        groups
    }

    /// All of `files` have one series and one key.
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
        let candidates = order::expired(files, keep).into_iter().map(pieces_of);
        let Some(skipped) = candidates.reduce(|all, one| &all & &one) else { return Ok(()) };
        let mut verifier = Verifier { location: self, skipped, complete_count: 0, read_bytes: 0 };
        // A backup whose manifest is unreadable may be complete.
        let is_incomplete = |name: &str| {
            name::is_partial(name) || self.manifest_of(name).is_ok_and(|manifest| manifest.is_stale)
        };
        let expired = order::expired_by(files, keep, is_incomplete, |name| {
            verifier
                .verify(name)
                .map_err(|error| pruned.add_damaged(self.path_of(name), error))
                .ok()
        });
        let bases = self.backups_of_bases()?;
        for name in expired.into_iter().filter(|name| !bases.contains(*name)) {
            delete(&*self.folder, name)?;
            let path = self.path_of(name);
            pruned.damaged.retain(|(damaged, _)| *damaged != path);
            pruned.deleted.push(path);
        }
        Ok(())
    }
}

impl Pruned {
    /// A backup that another retention has just deleted is not damaged.
    fn add_damaged(&mut self, path: String, error: BackupError) {
        let is_gone =
            matches!(&error, BackupError::Io(error) if error.kind() == ErrorKind::NotFound);
        if !is_gone && self.damaged.iter().all(|(known, _)| *known != path) {
            self.damaged.push((path, error));
        }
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
    /// Returns whether the backup is complete: neither partial nor stale.
    fn verify(&mut self, name: &str) -> Result<bool, BackupError> {
        let is_thorough = self.complete_count < MIN_VERIFIED || self.read_bytes < VERIFIED_BYTES;
        let (envelope, body, size_bytes) = self.location.open_file(name)?;
        let key = self.location.key.clone().filter(|_| envelope.is_encrypted());
        let pieces = Pieces { key, ..self.location.pieces()? };
        if let Some(sizes) = envelope.pieces.clone().filter(|_| is_thorough) {
            PieceReader::new(pieces.clone(), sizes)?;
        }
        let mut reader = envelope.reader(body, pieces.key.as_ref())?;
        check_name(name, &reader)?;
        let is_complete = !name::is_partial(name) && !reader.manifest.is_stale;
        match &envelope.pieces {
            _ if !is_thorough => return Ok(is_complete),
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
        self.complete_count += usize::from(is_complete);
        Ok(is_complete)
    }
}

/// After so many intact, complete backups and so many bytes, only the manifests of the others are read.
const MIN_VERIFIED: usize = 2;
const VERIFIED_BYTES: u64 = 1 << 30;
