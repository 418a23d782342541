//! Repairs a member whose engine or WAL is corrupt. The node stops and leaves a record. Its next start asks
//! the peers to replace it (`peer/replace.rs`), deletes its state, and joins as a new member.
//!
//! All partitions share the engine's files, and a corrupt block also stops their compaction. So it is the
//! whole node that is rebuilt. A damaged segment file only quarantines its replica.

use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use synod_node::{BootError, StopReason};
use synod_storage::engine::{Engine, EngineError};

use crate::data_folder::{DataFolder, FormerMember, Rebuild, Stage, load_peer_urls};
use crate::error::{DAMAGE_ADVICE, FolderError, ServerError};
use crate::options::{InitialState, ServerOptions};
use crate::peer::{Dialer, request_replacement};

/// Whether the node with this data directory has found its files corrupt, so that its next start rebuilds it
/// from the other members.
#[must_use]
pub fn is_repair_pending(data: &Path) -> bool {
    Rebuild::Repair.is_pending(data)
}

/// Schedules a repair if a start has failed because of corrupt files.
pub(crate) fn on_boot_error(options: &ServerOptions, error: &ServerError) {
    if error.is_damage() {
        schedule(&options.data, error, true);
    }
}

/// Keeps a restart from creating an empty engine.
pub(crate) fn check_engine_exists(folder: &DataFolder) -> Result<(), EngineError> {
    let path = folder.engine_path();
    match path.try_exists() {
        Ok(false) => Err(EngineError::Damaged(format!("{} is missing", path.display()))),
        // Opening it reports any other error.
        _ => Ok(()),
    }
}

/// A failed read of the engine does not say which file is corrupt.
pub(crate) fn name_corrupt_file(engine: &dyn Engine, error: BootError) -> BootError {
    let is_read = matches!(error, BootError::Engine(_) | BootError::Meta(_) | BootError::State(_));
    let damage = if is_read && error.is_damage() { find_damage(engine) } else { None };
    damage.map_or(error, BootError::Engine)
}

/// Schedules a repair if a running node has stopped because of corrupt files, and returns an error that names
/// them. For the engine the checksums decide: a compaction reports nothing but its failure, and a bug must
/// not cost a replica.
pub(crate) fn on_stop(data: &Path, engine: &dyn Engine, error: ServerError) -> ServerError {
    let error = match error {
        ServerError::Stopped(StopReason::LogLost(_)) => error,
        ServerError::Engine(_) | ServerError::Stopped(StopReason::Storage(_)) => {
            let Some(damage) = find_damage(engine) else { return error };
            damage.into()
        }
        _ => return error,
    };
    schedule(data, &error, false);
    error
}

fn find_damage(engine: &dyn Engine) -> Option<EngineError> {
    let error = engine.verify(&mut |_| ControlFlow::Continue(())).err();
    error.filter(|error| matches!(error, EngineError::Damaged(_)))
}

/// A member without peers has nobody to be rebuilt from.
fn schedule(data: &Path, cause: &ServerError, found_at_start: bool) {
    let begin = || {
        let identity = DataFolder::stored_identity(data)?.filter(|own| own.stage == Stage::Started);
        if let Some(identity) = identity
            && !load_peer_urls(data)?.is_empty()
        {
            let former = FormerMember { found_at_start, ..FormerMember::from(&identity) };
            Rebuild::Repair.begin(data, &former)?;
            let cause = cause.to_string();
            let cause = cause.trim_end_matches(DAMAGE_ADVICE);
            tracing::error!("this member will be rebuilt from the others: {cause}");
        }
        Ok::<(), FolderError>(())
    };
    if let Err(error) = begin() {
        tracing::error!("cannot schedule a repair: {error}");
    }
}

/// Runs a pending repair up to the join, and returns the options to join with.
pub(crate) async fn prepare(
    options: &ServerOptions,
    folder: &DataFolder,
    dialer: &Dialer,
) -> Result<Option<ServerOptions>, ServerError> {
    let data = folder.path();
    let refused =
        |why: String| FolderError::Unusable { path: data.into(), source: io::Error::other(why) };
    if Rebuild::Recovery.load(data)?.is_some() {
        return Err(
            refused("its recovery was interrupted: run `synod recover` again".into()).into()
        );
    }
    if let Err(error) = crate::backup::remove_copies(data) {
        tracing::warn!("cannot delete the copies of an interrupted `synod recover`: {error}");
    }
    let Some(former) = Rebuild::Repair.load(data)? else { return Ok(None) };
    let mut own = options.advertised_peer_urls();
    if own.is_empty() {
        own = former.peer_urls;
    }
    let others = load_peer_urls(data)?;
    if let Some(identity) =
        DataFolder::stored_identity(data)?.filter(|id| id.stage == Stage::Started)
    {
        if identity.node.to_string() != former.member_id {
            // The new member had started.
            return Ok(None);
        }
        identity.check(data, &options.name, &options.cluster_token)?;
        let replaced =
            request_replacement(data, &identity, &own, &others, dialer, options.join_timeout).await;
        if former.found_at_start
            && let Err(why) = &replaced
        {
            // A read error may have been temporary, and may have hit the other members too.
            tracing::error!("this member cannot be rebuilt now ({why}); reading its files again");
            return Ok(None);
        }
        replaced.map_err(|why| {
            refused(format!(
                "its files are corrupt, and the member cannot be rebuilt now ({why}). Start it \
                 again to retry, or delete {} to start with the files as they are",
                Rebuild::Repair.file_name()
            ))
        })?;
    } else if DataFolder::stored_identity(data)?.is_none() {
        // Clearing deletes the identity last. So this fails for state that no peer has released.
        folder.identity()?;
    }
    folder.clear()?;
    Ok(Some(ServerOptions {
        initial_state: InitialState::Existing,
        initial_cluster: others.into_iter().map(|url| (String::new(), url)).collect(),
        advertise_peer: own,
        ..options.clone()
    }))
}
