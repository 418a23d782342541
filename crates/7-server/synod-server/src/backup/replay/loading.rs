//! Reads a base and its log files into a replay.

use std::sync::mpsc::sync_channel;
use std::thread;

use synod_archive::{BackupError, Choice, Part, Reader, Record};
use synod_base::{ConsensusProtocol, GroupId};
use synod_groups::Storage;
use synod_recovery::{LogFile, LogName, Replay};
use synod_request::groups::{PartitionKind, StateChunk};
use synod_request::logs::COORDINATION;

use super::{Replayed, Result};
use crate::backup::BackupRestoreError;

/// Brings an empty engine to the chosen cut. `kinds` limits the partitions.
pub(super) fn replay(
    choice: &Choice<'_>,
    storage: Storage,
    kinds: Option<Vec<PartitionKind>>,
    progress: &mut dyn FnMut(u64),
) -> Result<Replayed> {
    let (mut replay, protocol) = load_base(choice, storage, kinds)?;
    let (cut, mut done_bytes) = (choice.plan.cut(), 0);
    read_logs(&choice.plan.logs, &|name| choice.read_log(name), &mut |name, file| {
        replay.apply(&file)?;
        done_bytes += choice.size_of(name);
        progress(done_bytes);
        match *name == cut {
            true => Ok(replay.finish(&file.header, !cut.end.is_complete())?),
            false => Ok(()),
        }
    })?;
    Ok(Replayed { replay, cut, protocol })
}

/// Fills an empty engine. Also returns the protocol of the coordination group.
pub(super) fn load_base(
    choice: &Choice<'_>,
    storage: Storage,
    kinds: Option<Vec<PartitionKind>>,
) -> Result<(Replay, ConsensusProtocol)> {
    let (chains, base) = (choice.chains(), &choice.plan.base);
    let (file, mut header) =
        chains.open_base(base).map_err(|error| choice.explain(false, error))?;
    let backup = chains.open_backup_of(base).map_err(|error| choice.explain(true, error))?;
    let protocol = backup.manifest.protocol;
    header.partitions.retain(|one| kinds.as_ref().is_none_or(|kinds| kinds.contains(&one.kind)));
    let is_wanted = |group| {
        group == COORDINATION
            || header.partitions.binary_search_by_key(&group, |one| one.group).is_ok()
    };
    for (reader, is_backup) in [(file, false), (backup, true)] {
        receive(reader, &storage, &is_wanted).map_err(|error| match error {
            BackupRestoreError::Backup(error) => choice.explain(is_backup, error).into(),
            error => error,
        })?;
    }
    Ok((Replay::start(storage, &header, kinds)?, protocol))
}

fn receive(
    mut reader: Reader,
    storage: &Storage,
    is_wanted: &dyn Fn(GroupId) -> bool,
) -> Result<()> {
    let has_part =
        |part| matches!(part, Part::Keys(group) | Part::File(group, _) if is_wanted(group));
    while let Some(record) = reader.next_wanted(&has_part)? {
        if let Record::Partition { group, pairs } = record
            && is_wanted(group)
        {
            let pairs = StateChunk::decode_pairs(pairs).map_err(|error| reader.damaged(error))?;
            Replay::receive(storage, group, pairs)?;
        }
    }
    Ok(())
}

/// Passes the files to `take` in order, while other threads read the next ones.
pub(super) fn read_logs(
    names: &[LogName],
    read: &(dyn Fn(&LogName) -> std::result::Result<LogFile, BackupError> + Sync),
    take: &mut dyn FnMut(&LogName, LogFile) -> Result<()>,
) -> Result<()> {
    thread::scope(|scope| {
        let start_reader = |first| {
            let (sender, files) = sync_channel(0);
            // A reader ends when its file is no longer wanted.
            let mut own_names = names.iter().skip(first).step_by(READERS);
            scope.spawn(move || own_names.all(|name| sender.send(read(name)).is_ok()));
            files
        };
        let readers = Vec::from_iter((0..READERS.min(names.len())).map(start_reader));
        for (name, files) in names.iter().zip(readers.iter().cycle()) {
            take(name, files.recv().expect("a reader sends each of its files")?)?;
        }
        Ok(())
    })
}

/// Each holds one file. They hide the latency of a bucket.
const READERS: usize = 4;
