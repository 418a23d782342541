//! Creates the data directory of a new cluster's member from a snapshot.
//!
//! The identity is written last, and a directory without one does not start, so a partial restore is
//! never used. Members are restored independently; the same snapshot and options give them the same
//! cluster and state.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_backup::{Bump, HashCheck, Snapshot, restore_keys};
use synod_base::disk::RealDisk;
use synod_base::{ConsensusProtocol, FormatVersion, Instant, Revision};
use synod_node::{LogRetention, NodeConfig, PieceSize, Rules, Storage, boot};
use synod_state::kv::Imported;
use synod_storage::engine::{Engine, EngineError, FjallEngine, FjallOptions};
use synod_storage::files::FileStore;
use synod_storage::wal::WalLimits;
use thiserror::Error;

use super::catalog::start_tables_empty;
use super::file::{SnapshotError, SnapshotFile};
use super::users;
use crate::bootstrap::{Origin, bootstrap_cluster};
use crate::cluster_naming::restored_cluster_id;
use crate::data_folder::{DataFolder, Identity, Stage, store_peer_urls};
use crate::error::{FolderError, OptionsError};
use crate::options::ServerOptions;

/// What is restored, and for whom.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    pub snapshot: PathBuf,
    /// Whether its hash must be there.
    pub check: HashCheck,
    /// Raises the revision, and compacts all below it.
    pub bump: Bump,
    /// Leave the snapshot's users and roles out: then nobody is asked who it is.
    pub without_auth: bool,
    /// The member, as it will be started: its folder, its name, its cluster's token and first members, its
    /// own peer addresses.
    pub member: ServerOptions,
}

/// What there is now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restored {
    /// The state's revision.
    pub revision: Revision,
    /// Events of its history.
    pub events: u64,
    pub leases: u64,
    /// Keys whose lease was not there; they hang on none now.
    pub unleased_keys: u64,
}

/// Why there is no data folder.
#[derive(Debug, Error)]
pub enum RestoreFailure {
    /// Options that cannot work.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The file is no snapshot, or not a whole one.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The folder cannot be used.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// Something in the snapshot cannot be restored.
    #[error("{path}: {source}")]
    Keys {
        path: PathBuf,
        /// What is wrong.
        source: synod_backup::RestoreError,
    },
    /// The store does not take it.
    #[error("cannot write the key-value store: {0}")]
    Engine(#[from] EngineError),
    /// A node would not start on it.
    #[error("cannot start from the restored data: {0}")]
    Boot(#[from] synod_node::BootError),
}

/// Makes the data folder of a member of a new cluster. If it fails, the folder is as empty as it was.
pub fn restore(options: RestoreOptions) -> Result<Restored, RestoreFailure> {
    restore_with(options, ConsensusProtocol::default())
}

/// As [`restore`], for a cluster that runs this consensus protocol.
pub fn restore_with(
    options: RestoreOptions,
    protocol: ConsensusProtocol,
) -> Result<Restored, RestoreFailure> {
    let member = options.member.checked()?;
    let path = options.snapshot;
    let file = SnapshotFile::open(&path)?;
    let snapshot = Snapshot::open(&file, options.check)
        .map_err(|source| SnapshotError::Open { path: path.clone(), source })?;
    let folder = DataFolder::create(&member.data)?;
    let write_state = |storage: &Storage, origin: &Origin| {
        let imported =
            import(&snapshot, &path, &*storage.engine, options.bump, options.without_auth)?;
        start_tables_empty(storage, origin)?;
        Ok((imported, ()))
    };
    match fill(&folder, &member, protocol, FjallOptions::default(), write_state, |()| Ok(())) {
        Ok(restored) => Ok(restored),
        Err(error) => {
            folder.discard()?;
            Err(error)
        }
    }
}

/// Writes a snapshot's keys, leases and users into an empty engine.
pub(super) fn import(
    snapshot: &Snapshot<'_>,
    path: &Path,
    engine: &dyn Engine,
    bump: Bump,
    without_auth: bool,
) -> Result<Imported, RestoreFailure> {
    let unusable = |source| RestoreFailure::Keys { path: path.to_owned(), source };
    let restored = restore_keys(snapshot, engine, bump).map_err(unusable)?;
    if !without_auth {
        users::import(&snapshot.auth, engine).map_err(|error| match error {
            users::ImportError::Engine(error) => RestoreFailure::Engine(error),
            users::ImportError::Record(error) => unusable(error.into()),
        })?;
    }
    Ok(restored)
}

/// Completes a new data directory whose engine `write_state` fills. `write_replicas` follows the first start,
/// which would load a record for each of their files.
pub(super) fn fill<T, E: From<RestoreFailure>>(
    folder: &DataFolder,
    member: &ServerOptions,
    protocol: ConsensusProtocol,
    sizes: FjallOptions,
    write_state: impl FnOnce(&Storage, &Origin) -> Result<(Imported, T), E>,
    write_replicas: impl FnOnce(T) -> Result<(), E>,
) -> Result<Restored, E> {
    let engine = FjallEngine::open(&folder.engine_path(), sizes);
    let engine: Arc<dyn Engine> = Arc::new(engine.map_err(RestoreFailure::from)?);
    let origin = bootstrap_cluster(member, member.advertised_peer_urls(), protocol);
    let files =
        FileStore::open(Arc::new(RealDisk::new(folder.path()))).map_err(RestoreFailure::from)?;
    files.set_format(origin.identity.format);
    let (state, rest) = write_state(&Storage { engine: engine.clone(), files }, &origin)?;
    if origin.identity.format >= FormatVersion::V6 {
        users::skip_generations(&*engine).map_err(RestoreFailure::from)?;
    }
    let Origin { mut identity, start, known, .. } = origin;
    if known.len() > 1 {
        identity.cluster = restored_cluster_id(identity.cluster, &state);
    }
    found(folder.path(), engine.clone(), &identity, start)?;
    write_replicas(rest)?;
    engine.persist().map_err(RestoreFailure::from)?;
    drop(engine);
    // Otherwise a start with `--secure` would take this for the only member, and create an authority.
    let others = known.iter().filter(|other| other.id != identity.node);
    let urls = Vec::from_iter(others.filter_map(|other| other.peer_urls.first().cloned()));
    store_peer_urls(folder.path(), &urls).map_err(RestoreFailure::from)?;
    folder.store(&Identity { stage: Stage::Started, ..identity }).map_err(RestoreFailure::from)?;
    Ok(Restored {
        revision: state.revision,
        events: state.events,
        leases: state.leases,
        unleased_keys: state.unleased_keys,
    })
}

/// Starts the node once, which writes what a first start writes, and shows that the state can be opened.
fn found(
    folder: &Path,
    engine: Arc<dyn Engine>,
    identity: &Identity,
    start: synod_node::Start,
) -> Result<(), RestoreFailure> {
    let disk = Arc::new(RealDisk::new(folder));
    boot(disk, engine, offline_config(identity), start, Instant::ZERO)?;
    Ok(())
}

/// For a node that is booted without a network.
pub(super) fn offline_config(identity: &Identity) -> NodeConfig {
    NodeConfig {
        node: identity.node,
        cluster: identity.cluster,
        name: identity.name.clone(),
        client_urls: Vec::new(),
        seed: 0,
        min_start_number: 0,
        timing: synod_node::Timing::default(),
        log_retention: LogRetention::default(),
        wal_limits: WalLimits::default(),
        rules: Rules::default(),
        piece: PieceSize::default(),
    }
}
