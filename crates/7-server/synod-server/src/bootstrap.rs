//! Determines a node's identity: read from its data directory, derived for a new cluster, or obtained by
//! joining one.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use synod_archive::Location;
use synod_base::{ClusterId, ConsensusProtocol, FormatVersion, NodeId};
use synod_node::member::host_and_port;
use synod_node::{Member, Start};
use tokio::sync::watch;

use crate::cluster_naming::{cluster_id, first_members};
use crate::data_folder::{DataFolder, DirectoryId, Identity, Stage};
use crate::error::{FoundingError, JoinError, ServerError};
use crate::extra_options::ExtraOptions;
use crate::listeners::Listeners;
use crate::options::{InitialState, ServerOptions};
use crate::peer::{
    Dialer, check_founder, join_cluster, recorded_directories, request_addition, wait_for_founders,
};

/// What the folder, or the first start, says.
pub(crate) struct Origin {
    pub(crate) identity: Identity,
    pub(crate) start: Start,
    /// Members that are known before the node knows any.
    pub(crate) known: Vec<Member>,
    /// For a member that joins or starts late, the data directories of the others.
    pub(crate) directories: BTreeMap<NodeId, DirectoryId>,
}

/// Whose folder is it? A new one gets an identity, worked out or asked for.
pub(crate) async fn find_origin(
    options: &ServerOptions,
    extra: &ExtraOptions,
    folder: &DataFolder,
    listeners: &Listeners,
    dialer: &Dialer,
    caller: watch::Receiver<Option<String>>,
) -> Result<Origin, ServerError> {
    if let Some(identity) = folder.identity()? {
        identity.check(folder.path(), &options.name, &options.cluster_token)?;
        return Ok(Origin {
            identity,
            start: Start::Restart,
            known: Vec::new(),
            directories: BTreeMap::new(),
        });
    }
    let mut own_urls = options.advertised_peer_urls();
    if own_urls.is_empty() {
        own_urls = listeners.peer_urls();
    }
    let others: Vec<String> = options
        .initial_cluster
        .iter()
        .filter(|(name, _)| *name != options.name)
        .map(|(_, url)| url.clone())
        .chain(extra.settings.value(&crate::settings::JOIN).unwrap_or_default())
        .filter(|url| own_urls.iter().all(|u| host_and_port(u) != host_and_port(url)))
        .collect();
    if options.initial_state == InitialState::New {
        // No other machine can reach a loopback address, so such a node starts without the delay.
        if others.is_empty() && !listeners.are_peers_loopback() {
            refuse_if_expected(caller).await?;
        }
        let mut origin =
            bootstrap_cluster(options, own_urls.clone(), extra.consensus.unwrap_or_default());
        let Identity { cluster, node, .. } = origin.identity;
        // Such a program may have bound the others' ports too, and start them only after this one.
        let time_limit =
            if listeners.is_from_caller { Duration::ZERO } else { options.join_timeout };
        let can_wait = !others.is_empty() && !listeners.is_from_caller;
        let waits = extra.auto_join || (can_wait && has_backups(extra, cluster).await);
        let checked = match waits {
            true => wait_for_founders(cluster, node, &others, dialer, !extra.auto_join).await,
            false => check_founder(cluster, node, &others, dialer, time_limit).await,
        };
        match checked {
            Ok(format) => {
                if let Start::Bootstrap(.., first_format) = &mut origin.start {
                    (*first_format, origin.identity.format) = (format, format);
                }
                if can_wait {
                    origin.directories = recorded_directories(cluster, &others, dialer).await;
                }
                folder.store(&origin.identity)?;
                return Ok(origin);
            }
            Err(FoundingError::Join(JoinError::Removed { .. })) if extra.auto_join => {}
            Err(FoundingError::Join(error)) => return Err(error.into()),
            Err(error) => return Err(ServerError::Runtime(io::Error::other(error))),
        }
    }
    if extra.auto_join {
        request_addition(options, &own_urls, &others, dialer).await?;
    }
    let (answer, member) = join_cluster(&own_urls, &others, dialer, options.join_timeout).await?;
    let identity = Identity {
        cluster: answer.cluster,
        cluster_token: options.cluster_token.clone(),
        node: member.id,
        name: options.name.clone(),
        peer_urls: own_urls,
        stage: Stage::Starting,
        format: answer.format.max(FormatVersion::V4),
    };
    folder.store(&identity)?;
    Ok(Origin {
        identity,
        start: Start::Join,
        known: answer.members,
        directories: answer.directories,
    })
}

/// Fails if a running cluster has a member at this node's address. The node would otherwise serve that
/// cluster's clients an empty store.
async fn refuse_if_expected(
    mut caller: watch::Receiver<Option<String>>,
) -> Result<(), ServerError> {
    let called = tokio::time::timeout(CALLER_TIMEOUT, caller.wait_for(Option::is_some)).await;
    let Ok(Ok(Some(peer))) = called.map(|url| url.map(|url| url.clone())) else { return Ok(()) };
    Err(ServerError::Runtime(io::Error::other(format!(
        "the data directory is empty, but the member at {peer} expects a member of its cluster at \
         this address. If this node has lost its disk, remove its member with `synod members \
         remove`, and add it again. To create a new cluster here, stop the old one first"
    ))))
}

/// Whether the location of `--backup-to` shows that this cluster has existed before.
async fn has_backups(extra: &ExtraOptions, cluster: ClusterId) -> bool {
    let Some(schedule) = &extra.backups else { return false };
    let (location, path) = (&schedule.location, schedule.location.clone());
    let listing =
        tokio::task::spawn_blocking(move || Location::open(&path)?.has_cluster(cluster.0));
    let why = match tokio::time::timeout(LISTING_TIMEOUT, listing).await {
        Ok(Ok(Ok(false))) => return false,
        Ok(Ok(Ok(true))) => {
            tracing::warn!(
                "{location} has backups of this cluster, so other members may have data"
            );
            return true;
        }
        Ok(Ok(Err(error))) => error.to_string(),
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    // Credentials may only allow writes.
    tracing::warn!("cannot look for earlier backups in {location}: {why}");
    false
}

/// The cluster that these options found, and this member of it.
pub(crate) fn bootstrap_cluster(
    options: &ServerOptions,
    own_urls: Vec<String>,
    protocol: ConsensusProtocol,
) -> Origin {
    let mut initial = options.initial_cluster.clone();
    if initial.is_empty() {
        initial = own_urls.iter().map(|url| (options.name.clone(), url.clone())).collect();
    }
    let members = first_members(&options.cluster_token, &initial);
    let own = members
        .iter()
        .find(|member| member.name == options.name)
        .expect("checked options name this member");
    let cluster = match &members[..] {
        // Nobody else has to work it out, and a later cluster with these flags is another one: members
        // that were added to this one must not take its founder back if it lost its folder, since it
        // would have nobody to ask.
        [_] => ClusterId(fastrand::u64(1..)),
        _ => cluster_id(&options.cluster_token, &members),
    };
    let identity = Identity {
        cluster,
        cluster_token: options.cluster_token.clone(),
        node: own.id,
        name: options.name.clone(),
        peer_urls: own_urls,
        stage: Stage::Starting,
        format: FormatVersion::CURRENT,
    };
    let start = Start::Bootstrap(members.clone(), protocol, identity.format);
    Origin { identity, start, known: members, directories: BTreeMap::new() }
}

/// An unreachable backup location delays a first start by at most this.
const LISTING_TIMEOUT: Duration = Duration::from_secs(10);

/// Members try to connect to a missing one about once a second.
const CALLER_TIMEOUT: Duration = Duration::from_secs(3);
