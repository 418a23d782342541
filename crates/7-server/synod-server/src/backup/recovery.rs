//! Turns the data directory of a stopped member into a new cluster of that member alone.
//!
//! It writes a backup of all that the member has, verifies it, and restores it in place. So the result has a
//! new cluster ID, which the old members reject, and revisions and tokens above the old cluster's. A record
//! in the directory keeps the node from starting until an interrupted recovery has been repeated.

use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use synod_archive::{BackupError, Manifest, Reader, Record};
use synod_base::{GroupId, address};
use synod_request::groups::{BackupCall, CallError, CallResult, Outcome};
use synod_storage::engine::{Engine, EngineError, FjallEngine, FjallOptions};
use synod_tables::{Capture, CapturedPartition, Section};
use thiserror::Error;

use super::archive_restore::{BackupRestore, BackupRestoreError, restore_into};
use super::archive_writer::ArchiveWriter;
use super::catalog::catalog_records;
use super::offline_node::OfflineNode;
use crate::data_folder::{DataFolder, FormerMember, Identity, Rebuild};
use crate::error::{FolderError, OptionsError, ServerError};
use crate::options::{ServerOptions, check_url};

/// Why a data directory was not recovered. It has lost nothing, and the recovery can be repeated.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RecoverError {
    #[error("the data directory has no member's data")]
    NoData,
    #[error("a copy of its data needs up to {needed} bytes, and only {free} are free")]
    NoSpace { needed: u64, free: u64 },
    #[error(transparent)]
    Options(#[from] OptionsError),
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Node(#[from] ServerError),
    #[error("cannot read the member's data: {0}")]
    Read(String),
    #[error("cannot write a copy of the data: {0}")]
    Copy(#[from] io::Error),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Restore(#[from] BackupRestoreError),
}

/// Like [`recover`], but only if a node with these options can then start on the directory.
pub fn recover_for(options: &ServerOptions) -> Result<Option<Manifest>, RecoverError> {
    let ServerOptions { data, name, cluster_token, advertise_peer, .. } =
        options.clone().checked()?;
    if let Some(identity) = DataFolder::stored_identity(&data)? {
        identity.check(&data, &name, &cluster_token)?;
    }
    recover(&data, &advertise_peer)
}

/// Makes the member with this data directory the only member of a new cluster. It keeps its peer URLs, unless
/// others are given. Returns what it had, or `None` if it already was the only member.
pub fn recover(data: &Path, peer_urls: &[String]) -> Result<Option<Manifest>, RecoverError> {
    if !data.exists() {
        return Err(RecoverError::NoData);
    }
    let peer_urls = address::urls(peer_urls);
    peer_urls.iter().try_for_each(|url| check_url(url))?;
    let (folder, copy) = (DataFolder::open(data)?, data.join(COPY_NAME));
    let former = match Rebuild::Recovery.load(data)? {
        Some(former) if copy.exists() => former,
        resumed => {
            let identity = folder.identity()?.ok_or(RecoverError::NoData)?;
            let engine =
                Arc::new(FjallEngine::open(&folder.engine_path(), FjallOptions::default())?);
            folder.upgrade_format()?;
            if resumed.is_none() && OfflineNode::is_only_member(data, &identity, engine.clone())? {
                return Ok(None);
            }
            // An earlier recovery may have left its copy.
            if copy.exists() {
                fs::remove_file(&copy)?;
            }
            // Once it has begun, the member cannot return to its cluster.
            engine.verify(&mut |_| ControlFlow::Continue(()))?;
            let (needed, free) = (
                engine.disk_bytes() + tree_bytes(&data.join(synod_storage::files::DIRECTORY)),
                DataFolder::free_bytes(data)?,
            );
            if free < needed {
                return Err(RecoverError::NoSpace { needed, free });
            }
            let former = FormerMember::from(&identity);
            Rebuild::Recovery.begin(data, &former)?;
            write_copy(data, &identity, engine)?;
            former
        }
    };
    let open = || Reader::new(Box::new(BufReader::new(File::open(&copy)?)));
    let mut verified = open()?;
    while verified.next_record()?.is_some() {}

    folder.clear()?;
    let mut member = ServerOptions::new(data, former.name);
    member.cluster_token = former.cluster_token;
    member.advertise_peer = if peer_urls.is_empty() { former.peer_urls } else { peer_urls };
    restore_into(
        &folder,
        open()?,
        BackupRestore::new(member, synod_client::system_time_ms() / 1000),
        &mut |_| {},
    )?;
    Rebuild::Repair.end(data)?;
    Rebuild::Recovery.end(data)?;
    fs::remove_file(&copy)?;
    Ok(Some(verified.manifest))
}

fn tree_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| tree_bytes(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

fn write_copy(
    data: &Path,
    identity: &Identity,
    engine: Arc<dyn Engine>,
) -> Result<(), RecoverError> {
    let mut offline = OfflineNode::with_whole_log(data, identity, engine.clone())?;
    // This marks the damaged segment files, of which the copy then gets what is readable.
    match offline.node.storage().files.verify(&mut |_| ControlFlow::Continue(())) {
        Ok(()) | Err(EngineError::Damaged(_)) => {}
        Err(error) => return Err(error.into()),
    }
    let mut capture =
        Capture::of_catalog(fastrand::u64(..), catalog_records(&*engine)?).map_err(unreadable)?;
    let mut groups = Vec::from_iter(capture.catalog.claims().into_iter().map(|claim| claim.group));
    groups.sort_unstable();
    for group in groups {
        let (position, bytes) = match offline.capture(group)? {
            Ok(Outcome::Captured(position)) => (position, 0),
            Ok(Outcome::CapturedDamaged(position)) => (position, CapturedPartition::DAMAGED),
            Err(CallError::NoReplica) => continue,
            other => return Err(unexpected(group, other)),
        };
        capture.partitions.push(CapturedPartition { group, node: identity.node, position, bytes });
    }
    let manifest = Manifest {
        time_ms: synod_client::system_time_ms(),
        cluster: identity.cluster.0,
        revision: offline.node.header().revision.0.unsigned_abs(),
        is_stale: true,
        protocol: offline.node.protocol(),
        expected_bytes: offline.node.status().stored_bytes,
        capture,
    };
    let partial = data.join(format!("{COPY_NAME}.part"));
    let mut file = File::create(&partial)?;
    let mut sink = |bytes: bytes::Bytes| file.write_all(&bytes);
    let mut writer = ArchiveWriter::start(&manifest, &mut sink)?;
    writer.key_value_store(&*engine.snapshot()?).map_err(unreadable)?;
    for section in [Section::Metadata, Section::Data] {
        for partition in &manifest.capture.partitions {
            copy_section(&mut offline, partition.group, section, &mut writer)?;
        }
    }
    writer.finish()?;
    file.sync_all()?;
    fs::rename(partial, data.join(COPY_NAME))?;
    Ok(File::open(data)?.sync_all()?)
}

fn copy_section(
    offline: &mut OfflineNode,
    group: GroupId,
    section: Section,
    writer: &mut ArchiveWriter<'_>,
) -> Result<(), RecoverError> {
    let mut next = Some(section.start());
    while let Some(from) = next {
        match offline.call(BackupCall::Read { group, from, to: section.end() })? {
            Ok(Outcome::StateChunk(chunk)) => {
                writer.record(&Record::Partition { group, pairs: chunk.pairs })?;
                next = chunk.next;
            }
            other => return Err(unexpected(group, other)),
        }
    }
    Ok(())
}

fn unreadable(error: impl ToString) -> RecoverError {
    RecoverError::Read(error.to_string())
}

fn unexpected(group: GroupId, result: CallResult) -> RecoverError {
    let why = result.err().map_or("unexpected response".into(), |error| error.to_string());
    RecoverError::Read(format!("group {group}: {why}"))
}

const COPY_NAME: &str = "recovery.backup";
