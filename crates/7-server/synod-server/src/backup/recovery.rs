//! Turns the data directories of a cluster's stopped survivors into a new cluster of one of them.
//!
//! It writes a backup of the best replica of each group, verifies it, and restores it in the first directory.
//! So the result has a new directory ID, which the old members reject, and revisions and tokens above the
//! old cluster's.
//!
//! Logs are applied only to copies of the directories, so every survivor can return to its cluster until the
//! restore begins. From then on, a record keeps the node from starting, and the copy of its own state takes
//! the place of that state. So an interrupted recovery starts over, with any survivors.

mod losses;
mod merge;
mod survivor;

use std::fs::{self, File};
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};

use synod_archive::{BackupError, Manifest, Reader};
use synod_base::address;
use synod_storage::engine::EngineError;
use thiserror::Error;

use super::archive_restore::{BackupRestore, BackupRestoreError, restore_into};
use crate::data_folder::{DataFolder, FormerMember, Rebuild};
use crate::error::{FolderError, OptionsError, ServerError};
use crate::options::{ServerOptions, check_url};
pub use losses::{Extent, Losses, PartitionLoss};
use merge::{Merge, Source};
use survivor::{Survivor, remove_tree};

/// What is recovered. Start from [`Recovery::new`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Recovery {
    /// The data directory that becomes the new cluster.
    pub data: PathBuf,
    /// The data directories of further survivors. Their data is not changed.
    pub others: Vec<PathBuf>,
    /// If this is empty, the member keeps its peer URLs.
    pub peer_urls: Vec<String>,
    /// Whether partitions that no survivor has may start empty.
    pub discards_missing: bool,
}

/// Why a data directory was not recovered. It has lost nothing, and the recovery can be repeated.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RecoverError {
    #[error("the data directory has no member's data")]
    NoData,
    #[error("copies of the data need about {needed} bytes, and only {free} are free")]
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
    /// One of the further survivors cannot be used.
    #[error("{path}: {source}")]
    Survivor { path: PathBuf, source: Box<RecoverError> },
    /// The directories cannot be used together.
    #[error("{0}; nothing was changed")]
    Mismatch(String),
    #[error(
        "nothing was changed, because these partitions would start empty: {}. They were on {}. \
         Give `synod recover` the data directory of every surviving member with a further --data, \
         and if there is no other, add --discard-missing",
        partitions.join(", "),
        members.join(", ")
    )]
    MissingPartitions { partitions: Vec<String>, members: Vec<String> },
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
/// others are given. Returns what it had, or `None` if it already was the only member. It refuses a member
/// that lacks partitions.
pub fn recover(data: &Path, peer_urls: &[String]) -> Result<Option<Manifest>, RecoverError> {
    Recovery { peer_urls: peer_urls.to_vec(), ..Recovery::new(data) }.run(&mut |_| Ok(()))
}

impl Recovery {
    /// A recovery from one survivor, which must have all partitions.
    #[must_use]
    pub fn new(data: &Path) -> Self {
        let (others, peer_urls) = Default::default();
        Recovery { data: data.into(), others, peer_urls, discards_missing: false }
    }

    /// Returns what was recovered, or `None` if the member already was the only one. `report` gets the losses
    /// before anything changes.
    pub fn run(
        &self,
        report: &mut dyn FnMut(&Losses) -> io::Result<()>,
    ) -> Result<Option<Manifest>, RecoverError> {
        address::urls(&self.peer_urls).iter().try_for_each(|url| check_url(url))?;
        let (data, folder) = (&self.data, survivor::lock(&self.data)?);
        let pending = Rebuild::Recovery.load(data)?;
        if let Some(former) = pending.clone().filter(|_| data.join(RELEASED_BACKUP_NAME).exists()) {
            return self.complete_released(&folder, former).map(Some);
        }
        let first = Survivor::open(data, folder)?;
        let mut others = Vec::new();
        for path in &self.others {
            survivor::check_distinct([&first].into_iter().chain(&others), path)?;
            let opened = survivor::lock(path).and_then(|folder| Survivor::open(path, folder));
            others.push(opened.map_err(of_survivor(path))?);
        }
        if pending.is_none() && first.is_only_member()? {
            remove_copies(data)?;
            return check_recovered(&first, &others).map(|()| None);
        }
        survivor::check_one_cluster(&Vec::from_iter([&first].into_iter().chain(&others)))?;

        remove_copies(data)?;
        let recovered = self.replace(&first, &others, report);
        let removed = remove_copies(data);
        let manifest = recovered?;
        Ok(removed.map(|()| Some(manifest))?)
    }

    fn replace(
        &self,
        first: &Survivor,
        others: &[Survivor],
        report: &mut dyn FnMut(&Losses) -> io::Result<()>,
    ) -> Result<Manifest, RecoverError> {
        let (data, scratch) = (&self.data, self.data.join(SCRATCH_NAME));
        check_space(first, others)?;
        fs::create_dir(&scratch)?;
        let mut sources = vec![Source::open(&first.keep_state(&scratch)?, &first.identity)?];
        for other in others {
            let copy = scratch.join(other.identity.node.to_string());
            let source = other.copy_to(&copy).and_then(|()| Source::open(&copy, &other.identity));
            sources.push(source.map_err(of_survivor(&other.path))?);
        }
        let merge = Merge::new(sources)?;
        report(&merge.losses)?;
        if !self.discards_missing {
            merge.losses.refuse_missing()?;
        }
        let backup = scratch.join("backup");
        merge.write_backup(&backup)?;
        let manifest = verify(&backup)?;

        let former = FormerMember::from(&first.identity);
        // With the record, a file that an earlier release has left would count as this recovery's.
        remove_tree(&data.join(RELEASED_BACKUP_NAME))?;
        Rebuild::Recovery.begin(data, &former)?;
        self.restore(&first.folder, former, &backup, others)?;
        Ok(manifest)
    }

    /// Releases up to 0.4.0 keep only their backup while they restore it.
    fn complete_released(
        &self,
        folder: &DataFolder,
        former: FormerMember,
    ) -> Result<Manifest, RecoverError> {
        if !self.others.is_empty() {
            let why = "an earlier release has begun this recovery, so it takes no further survivor";
            return Err(RecoverError::Mismatch(why.into()));
        }
        let backup = self.data.join(RELEASED_BACKUP_NAME);
        let manifest = verify(&backup)?;
        self.restore(folder, former, &backup, &[])?;
        fs::remove_file(backup)?;
        Ok(manifest)
    }

    fn restore(
        &self,
        folder: &DataFolder,
        former: FormerMember,
        backup: &Path,
        others: &[Survivor],
    ) -> Result<(), RecoverError> {
        folder.clear()?;
        folder.renew_directory_id()?;
        let mut member = ServerOptions::new(&self.data, former.name);
        member.cluster_token = former.cluster_token;
        member.advertise_peer = match &self.peer_urls[..] {
            [] => former.peer_urls,
            given => address::urls(given),
        };
        let options = BackupRestore::new(member, synod_client::system_time_ms() / 1000);
        restore_into(folder, open(backup)?, options, &mut |_| {})?;
        let mut sources = File::create(self.data.join(SOURCES_NAME))?;
        sources.write_all(String::from_iter(others.iter().map(Survivor::label)).as_bytes())?;
        sources.sync_all()?;
        Rebuild::Repair.end(&self.data)?;
        Ok(Rebuild::Recovery.end(&self.data)?)
    }
}

/// Deletes the copies in a locked data directory, except one that has taken the place of its state.
pub(crate) fn remove_copies(data: &Path) -> io::Result<()> {
    remove_tree(&data.join(SCRATCH_NAME))?;
    if Rebuild::Recovery.is_pending(data) { Ok(()) } else { remove_tree(&data.join(STATE_NAME)) }
}

/// A cluster of one member is never replaced. The command may be repeated, but must not seem to have used a
/// survivor that the recovery lacked.
fn check_recovered(first: &Survivor, others: &[Survivor]) -> Result<(), RecoverError> {
    let sources = match fs::read_to_string(first.path.join(SOURCES_NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read?,
    };
    match others.iter().find(|other| !sources.contains(&other.label())) {
        None => Ok(()),
        Some(other) => Err(RecoverError::Mismatch(format!(
            "it already is a cluster of one member, and was not recovered from {}",
            other.path.display()
        ))),
    }
}

/// The backup is taken to be as large as the largest survivor. If that is too little, writing it fails.
fn check_space(first: &Survivor, others: &[Survivor]) -> Result<(), RecoverError> {
    let sizes = Vec::from_iter([first].into_iter().chain(others).map(Survivor::state_bytes));
    let copied = &sizes[usize::from(first.is_state_kept())..];
    let needed = copied.iter().chain(sizes.iter().max()).sum();
    let free = DataFolder::free_bytes(&first.path)?;
    if free < needed { Err(RecoverError::NoSpace { needed, free }) } else { Ok(()) }
}

fn open(backup: &Path) -> Result<Reader, BackupError> {
    Reader::new(Box::new(BufReader::new(File::open(backup)?)))
}

fn verify(backup: &Path) -> Result<Manifest, BackupError> {
    let mut reader = open(backup)?;
    while reader.next_record()?.is_some() {}
    Ok(reader.manifest)
}

fn of_survivor(path: &Path) -> impl FnOnce(RecoverError) -> RecoverError {
    |error| RecoverError::Survivor { path: path.into(), source: Box::new(error) }
}

/// The copy of the first survivor's state. It exists only when it is complete.
const STATE_NAME: &str = "recovery.state";
/// It has the copies of the other survivors, and the backup.
const SCRATCH_NAME: &str = "recovery.scratch";
/// It lists the other survivors of the last recovery.
const SOURCES_NAME: &str = "recovery.sources";
const RELEASED_BACKUP_NAME: &str = "recovery.backup";
