//! [`Standby`]: a data directory that follows a continuous backup, and serves nothing until it is promoted.
//!
//! It copies the log files up to a cut before it applies any of them, so after a crash it reaches that cut
//! without the location. If the files do not continue its state, it loads a base beside that state, and
//! gives the old one up only when the new one is at a cut.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use synod_archive::{BackupError, BackupKey, Chains, Location, Restorable};
use synod_base::ConsensusProtocol;
use synod_base::disk::create_dir_durably;
use synod_client::system_time_ms;
use synod_recovery::{BaseName, End, Listing, LogFile, LogName, Replay};

use super::loading::{load_base, read_logs};
use super::member::{finish_in_place, remove_if_exists};
use super::standby_state::{
    DIRECTORY, PROMOTION, ReplicaState, STOP_REQUEST, StandbyStatus, State,
};
use super::{Replayed, Result, open_storage};
use crate::backup::archive_restore::{
    BackupRestore, BackupRestoreError, RestoredBackup, check_options,
};
use crate::backup::restoring::RestoreFailure;
use crate::data_folder::{DataFolder, sync_dir};
use crate::error::FolderError;

/// It holds the lock of its data directory.
pub struct Standby {
    folder: DataFolder,
    state: State,
    /// Closed after an error, and opened again from its files.
    replica: Option<Replica>,
    /// When all files of the location were last listed.
    listed_at: Option<Instant>,
}

/// What a promotion has done.
pub struct Promotion {
    /// `None` if an interrupted promotion had already written the member.
    pub restored: Option<RestoredBackup>,
    pub moment_ms: u64,
    /// Why the location was not asked for later cuts.
    pub unchecked: Option<String>,
    /// The path of a backup that is newer than the moment.
    pub newer_backup: Option<String>,
}

/// The states from one base.
struct Replica {
    number: u64,
    base: BaseName,
    replay: Replay,
    protocol: ConsensusProtocol,
    /// The local copies of log files.
    copies: Chains,
}

type Read<'a> = &'a (dyn Fn(&LogName) -> std::result::Result<LogFile, BackupError> + Sync);

impl Standby {
    /// Takes an empty directory, or one that has followed before.
    pub fn open(data: &Path, source: &str, key_file: Option<&Path>) -> Result<Self> {
        let is_new = State::load(data)?.is_none();
        if is_new {
            State::remove_unsaved(data)?;
        }
        let folder = if is_new { DataFolder::create(data) } else { DataFolder::open(data) };
        let folder = folder.map_err(RestoreFailure::from)?;
        if Standby::is_promotion_pending(data) || is_member(data)? {
            return Err(refusal("its promotion has begun; finish it with `synod backups promote`"));
        }
        create_dir_durably(&data.join(DIRECTORY))?;
        let mut state = State::load(data)?.unwrap_or_default();
        state.source = match source.contains("://") {
            true => source.to_owned(),
            false => std::path::absolute(source)?.display().to_string(),
        };
        state.key_file = key_file.map(std::path::absolute).transpose()?;
        state.save(data)?;
        remove_if_exists(&data.join(DIRECTORY).join(STOP_REQUEST))?;
        Ok(Standby { folder, state, replica: None, listed_at: None })
    }

    /// Reads the status of a standby, also while it follows.
    pub fn status_of(data: &Path) -> Result<StandbyStatus> {
        Ok(State::load(data)?.ok_or_else(not_a_standby)?.status()?)
    }

    /// Whether a promotion waits for the following process to exit, which is safe at any time.
    #[must_use]
    pub fn is_asked_to_stop(data: &Path) -> bool {
        data.join(DIRECTORY).join(STOP_REQUEST).exists()
    }

    fn is_promotion_pending(data: &Path) -> bool {
        data.join(DIRECTORY).join(PROMOTION).exists()
    }

    /// Applies the cuts that have arrived, and records the result. After an error it can be called again.
    pub fn catch_up(&mut self) -> Result<StandbyStatus> {
        let started_at_ms = system_time_ms();
        let result =
            self.follow().and_then(|()| self.check_series()).and_then(|()| self.check_later_logs());
        match &result {
            Ok(()) => (self.state.current_at_ms, self.state.error) = (Some(started_at_ms), None),
            Err(error) => self.state.error = Some(error.to_string()),
        }
        let saved = self.state.save(self.folder.path());
        result.and(Ok(saved?))?;
        Ok(self.state.status()?)
    }

    fn follow(&mut self) -> Result<()> {
        let (chains, backup) = open_source(&self.state)?;
        let Some(known) = self.state.replica.clone() else {
            let source = chains.find(backup.as_deref(), u64::MAX)?;
            return self.load(&chains, &source);
        };
        let cut = known.cut()?;
        let listing = Listing::new(chains.list_logs(&cut.chain.prefix(cut.sequence))?, Vec::new());
        let advanced = self.advance_in_chain(&chains, &known, &listing);
        let cut = self.state.replica.as_ref().unwrap_or(&known).cut()?;
        // A new chain sorts last, unless the cluster's clock was set back.
        let is_new_chain =
            |log: &LogName| log.chain.cluster == cut.chain.cluster && log.chain != cut.chain;
        let is_due = self.listed_at.is_none_or(|at| at.elapsed() >= FULL_LISTING_INTERVAL);
        if advanced.is_ok() && !is_due && !listing.logs().any(is_new_chain) {
            return Ok(());
        }
        self.listed_at = Some(Instant::now());
        let source = chains.find_after(&known.base()?)?;
        let plan = source.choose(&chains, u64::MAX, false)?.plan;
        let is_unreached = plan.base.chain != cut.chain
            || (advanced.is_err() && plan.base.first_sequence > cut.sequence);
        if is_unreached && plan.cut().time_ms > cut.time_ms {
            return self.load(&chains, &source);
        }
        advanced
    }

    /// Applies the listed cuts of the standby's chain. It fails at the first file that is missing or damaged.
    fn advance_in_chain(
        &mut self,
        chains: &Chains,
        known: &ReplicaState,
        listing: &Listing,
    ) -> Result<()> {
        let cut = known.cut()?;
        let later =
            || listing.logs().filter(|log| log.chain == cut.chain && log.sequence > cut.sequence);
        let last_path_before = |end: u64| {
            let last = later().rfind(|log| log.end.is_complete() && log.sequence < end);
            listing.path(cut.sequence, last.unwrap_or(&cut))
        };
        let whole =
            last_path_before(u64::MAX).ok().filter(|_| listing.last_of(cut.chain).is_some());
        let is_whole = whole.is_some();
        let mut path = whole.unwrap_or_else(|| {
            let after_gap = later().find(|log| listing.path(log.sequence - 1, log).is_err());
            after_gap.and_then(|log| last_path_before(log.sequence).ok()).unwrap_or_default()
        });
        path.retain(|log| *log != cut);
        let read = |log: &LogName| {
            let name_file = |error| io::Error::other(format!("the log file {log}: {error}"));
            Ok(chains.read_log(log).map_err(name_file)?)
        };
        let mut replica = self.take_replica(known)?;
        self.advance(&mut replica, &path, &|log| listing.size_of(log), &read)?;
        self.replica = Some(replica);
        let reached = path.last().unwrap_or(&cut);
        if is_whole {
            Ok(())
        } else {
            Err(refusal(&format!("a log file after {reached} is missing")))
        }
    }

    /// Fails if the cluster may go on in another series. The end of its own looks like an idle cluster.
    fn check_series(&self) -> Result<()> {
        let Some(known) = &self.state.replica else { return Ok(()) };
        let (chains, backup) = open_source(&self.state)?;
        let newer =
            chains.find_newer_series(&known.base()?, known.cut()?.time_ms, backup.is_some())?;
        let Some(newer) = newer else { return Ok(()) };
        Err(refusal(&format!(
            "a newer series has begun with {newer}; if that is the same cluster, follow that file in an \
             empty directory, and otherwise follow a backup file of the right one"
        )))
    }

    /// Fails if the cluster has gone on for a while without a cut that a standby can take. That would look
    /// like an idle cluster too.
    fn check_later_logs(&self) -> Result<()> {
        let Some(cut) = self.state.replica.as_ref().map(ReplicaState::cut).transpose()? else {
            return Ok(());
        };
        let later = open_source(&self.state)?.0.list_logs(&cut.chain.prefix(cut.sequence))?;
        let mut far_ahead = later.iter().map(|(log, _)| log).filter(|log| {
            log.chain.cluster == cut.chain.cluster && log.time_ms > cut.time_ms + MAX_SKIPPED_MS
        });
        match far_ahead.rfind(|log| log.chain != cut.chain || log.end == End::PartialCut) {
            None => Ok(()),
            Some(log) if log.chain != cut.chain => Err(refusal(
                "the cluster has gone on in a new chain, which has no base and complete cut yet",
            )),
            Some(_) => Err(refusal(
                "some partitions were unavailable at the later cuts; `synod backups restore --at now \
                 --partial` has the changes of the others",
            )),
        }
    }

    /// Loads the newest base into a new directory, and brings it to the newest cut.
    fn load(&mut self, chains: &Chains, source: &Restorable) -> Result<()> {
        let choice = source.choose(chains, u64::MAX, false)?;
        self.replica = None;
        self.remove_other_replicas()?;
        let number = self.state.replica.as_ref().map_or(1, |old| old.number + 1);
        let path = self.path_of(number);
        create_dir_durably(&path)?;
        let (replay, protocol) = load_base(&choice, open_storage(&path)?, None)?;
        replay.storage.engine.persist()?;
        let base = choice.plan.base.clone();
        let mut replica = Replica { number, base, replay, protocol, copies: copies_in(&path)? };
        self.advance(&mut replica, &choice.plan.logs, &|log| choice.size_of(log), &|log| {
            choice.read_log(log)
        })?;
        self.replica = Some(replica);
        Ok(())
    }

    /// Applies consecutive files, in batches that each end at a cut.
    fn advance(
        &mut self,
        replica: &mut Replica,
        mut logs: &[LogName],
        size_of: &dyn Fn(&LogName) -> u64,
        read: Read<'_>,
    ) -> Result<()> {
        let base_revision = replica.base.revision;
        let is_usable = |log: &LogName| log.end.is_complete() && log.revision >= base_revision;
        while !logs.is_empty() {
            let mut size_bytes = 0;
            let ends_batch = |log: &LogName| {
                size_bytes += size_of(log);
                size_bytes >= BATCH_BYTES && is_usable(log)
            };
            let last = logs.iter().position(ends_batch).unwrap_or(logs.len() - 1);
            let mut copied_count = 0;
            let copied = read_logs(&logs[..=last], read, &mut |log, file| {
                replica.copies.write_log(log, &file)?;
                copied_count += 1;
                Ok(())
            });
            // The cuts before a bad file are still worth having.
            let old_cut = self.state.replica.as_ref().map(ReplicaState::cut).transpose()?;
            let is_progress = |log: &LogName| {
                is_usable(log) && old_cut.is_none_or(|old| old.time_ms < log.time_ms)
            };
            let intact = logs[..copied_count].iter().rposition(is_progress);
            let Some(last) = (if copied.is_ok() { Some(last) } else { intact }) else {
                return copied;
            };
            let (batch, cut) = (&logs[..=last], logs[last]);
            let mut state = self.state.clone();
            state.replica = Some(ReplicaState {
                number: replica.number,
                base: replica.base.to_string(),
                cut: cut.to_string(),
                is_paxos: replica.protocol == ConsensusProtocol::Paxos,
            });
            // A new base takes the place of the old state only when it has proved to reach a cut.
            let is_new = self.state.replica.as_ref().is_none_or(|old| old.number != replica.number);
            if is_new {
                replica.apply_copies(batch, &cut)?;
            }
            state.save(self.folder.path())?;
            self.state = state;
            match is_new {
                true => self.remove_other_replicas()?,
                false => replica.apply_copies(batch, &cut)?,
            }
            copied?;
            logs = &logs[last + 1..];
        }
        Ok(())
    }

    /// The replica at the recorded cut.
    fn take_replica(&mut self, known: &ReplicaState) -> Result<Replica> {
        if let Some(replica) = self.replica.take() {
            return Ok(replica);
        }
        let (path, cut) = (self.path_of(known.number), known.cut()?);
        let protocol =
            if known.is_paxos { ConsensusProtocol::Paxos } else { ConsensusProtocol::Raft };
        let (replay, copies) = (Replay::open(open_storage(&path)?)?, copies_in(&path)?);
        let mut replica =
            Replica { number: known.number, base: known.base()?, replay, protocol, copies };
        replica.copies.delete_unfinished(cut.chain, u64::MAX)?;
        let listing = Listing::new(replica.copies.list_logs("")?, Vec::new());
        let earlier = listing.logs().filter(|log| log.sequence < cut.sequence);
        replica.apply_copies(&Vec::from_iter(earlier.copied().chain([cut])), &cut)?;
        Ok(replica)
    }

    fn path_of(&self, number: u64) -> PathBuf {
        self.folder.path().join(DIRECTORY).join(number.to_string())
    }

    fn remove_other_replicas(&self) -> Result<()> {
        let current = self.state.replica.as_ref().map(|replica| replica.number);
        for entry in fs::read_dir(self.folder.path().join(DIRECTORY))? {
            let number = entry?.file_name().to_str().and_then(|name| name.parse().ok());
            if let Some(number) = number.filter(|number| Some(*number) != current) {
                remove_if_exists(&self.path_of(number))?;
            }
        }
        Ok(())
    }

    /// Stops the following process, applies the last cuts, and makes the directory that of a new cluster's
    /// only member. With `as_it_is`, the location is not asked. An interrupted promotion can be repeated.
    pub fn promote(options: BackupRestore, as_it_is: bool) -> Result<Promotion> {
        let data = options.member.data.clone();
        let state = State::load(&data)?.ok_or_else(not_a_standby)?;
        let no_cut = || refusal("the standby has not reached a cut yet");
        let options = check_options(options, state.status()?.moment_ms.ok_or_else(no_cut)?)?;
        let folder = take_from_follower(&data)?;
        let state = State::load(&data)?.ok_or_else(not_a_standby)?;
        if is_member(&data)? {
            let moment_ms = state.status()?.moment_ms.ok_or_else(no_cut)?;
            remove_if_exists(&data.join(DIRECTORY))?;
            return Ok(Promotion {
                restored: None,
                moment_ms,
                unchecked: None,
                newer_backup: None,
            });
        }
        let mut standby = Standby { folder, state, replica: None, listed_at: None };
        let (store, mut unchecked, mut newer_backup) =
            (data.join(DIRECTORY).join(PROMOTION), None, None);
        if !store.exists() {
            unchecked = if as_it_is { None } else { standby.catch_up_if_reachable()? };
            let known = standby.state.replica.clone().ok_or_else(no_cut)?;
            if !as_it_is && unchecked.is_none() {
                let (chains, _) = open_source(&standby.state)?;
                newer_backup = chains.find_newer_backup(
                    known.cut()?.time_ms,
                    u64::MAX,
                    Some(&known.base()?),
                )?;
            }
            let Replica { replay, protocol, .. } = standby.take_replica(&known)?;
            let unfinished = store.with_extension("part");
            Replayed { replay, cut: known.cut()?, protocol }.write_backup(&unfinished, false)?;
            fs::rename(unfinished, &store)?;
            sync_dir(&data.join(DIRECTORY))?;
        }
        let known = standby.state.replica.clone().ok_or_else(no_cut)?;
        let replica = standby.path_of(known.number);
        for name in ["engine", synod_storage::files::DIRECTORY] {
            if replica.join(name).exists() {
                fs::rename(replica.join(name), data.join(name))?;
            }
        }
        sync_dir(&data).and_then(|()| sync_dir(&replica))?;
        let restored = Some(finish_in_place(&standby.folder, &store, options)?);
        remove_if_exists(&data.join(DIRECTORY))?;
        Ok(Promotion { restored, moment_ms: known.cut()?.time_ms, unchecked, newer_backup })
    }

    /// Returns why the location does not answer, if it does not.
    fn catch_up_if_reachable(&mut self) -> Result<Option<String>> {
        let without_cuts = |error: BackupRestoreError| {
            refusal(&format!(
                "cannot apply the last cuts: {error}; --as-it-is promotes the standby without them"
            ))
        };
        let key = read_key(&self.state).map_err(without_cuts)?;
        let (source, (sender, answer)) = (self.state.source.clone(), mpsc::channel());
        // The thread is left behind if the location hangs.
        thread::spawn(move || {
            let listed =
                Chains::open_source(&source, key).and_then(|(chains, _)| chains.has_bases());
            drop(sender.send(listed));
        });
        match answer.recv_timeout(LOCATION_TIMEOUT) {
            Ok(Ok(true)) => {}
            Ok(Ok(false)) => return Ok(Some("it has no continuous backup".into())),
            Ok(Err(error)) => return Ok(Some(error.to_string())),
            Err(_) => return Ok(Some("it does not answer".into())),
        }
        self.catch_up().map(|_| None).map_err(without_cuts)
    }
}

impl Replica {
    /// Applies copies that lead to `cut`, and deletes those that a restart will not need.
    fn apply_copies(&mut self, logs: &[LogName], cut: &LogName) -> Result<()> {
        let Replica { replay, copies, .. } = self;
        read_logs(logs, &|log| copies.read_log(log), &mut |log, file| {
            replay.apply(&file)?;
            if log == cut {
                replay.finish(&file.header, false)?;
            }
            Ok(())
        })?;
        let partitions = &replay.partitions;
        let is_stored =
            partitions.stored().all(|(group, at)| partitions.applied(group) == Some(at));
        for (log, _) in copies.list_logs("")? {
            if log != *cut && (is_stored || log.sequence >= cut.sequence) {
                copies.delete_log(&log)?;
            }
        }
        Ok(())
    }
}

/// A promotion writes the identity last.
fn is_member(data: &Path) -> Result<bool> {
    Ok(DataFolder::stored_identity(data).map_err(RestoreFailure::from)?.is_some())
}

fn open_source(state: &State) -> Result<(Chains, Option<String>)> {
    Ok(Chains::open_source(&state.source, read_key(state)?)?)
}

fn read_key(state: &State) -> Result<Option<BackupKey>> {
    let key = state.key_file.as_deref().map(BackupKey::read).transpose();
    key.map_err(|why| refusal(&format!("the --key-file of `follow`: {why}")))
}

fn copies_in(replica: &Path) -> Result<Chains> {
    Ok(Chains::open(Location::open(&replica.display().to_string())?)?)
}

/// Asks the process that holds the directory to exit, and waits for that.
fn take_from_follower(data: &Path) -> Result<DataFolder> {
    let (request, started_at) = (data.join(DIRECTORY).join(STOP_REQUEST), Instant::now());
    fs::write(&request, "")?;
    let taken = loop {
        match DataFolder::open(data) {
            Err(FolderError::Locked { .. }) if started_at.elapsed() < STOP_TIMEOUT => {
                thread::sleep(STOP_POLL_INTERVAL);
            }
            taken => break taken,
        }
    };
    remove_if_exists(&request)?;
    Ok(taken.map_err(RestoreFailure::from)?)
}

fn not_a_standby() -> BackupRestoreError {
    refusal("it is not the directory of a standby, or was promoted already")
}

fn refusal(why: &str) -> BackupRestoreError {
    io::Error::other(why.to_owned()).into()
}

/// It bounds the space of the copies, unless a cut is further away.
const BATCH_BYTES: u64 = 64 << 20;
/// A cluster may lose so much of its last writes anyway, and an election is shorter.
const MAX_SKIPPED_MS: u64 = 10_000;
const FULL_LISTING_INTERVAL: Duration = Duration::from_mins(10);
const LOCATION_TIMEOUT: Duration = Duration::from_secs(3);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);
