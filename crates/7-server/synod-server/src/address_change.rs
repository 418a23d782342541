//! `synod members move`: gives a stopped member a new peer address, and tells it those of the others.
//!
//! The command makes one atomic write, to `directory-ids.toml`, and needs no other member. The rest follows
//! when the node runs at that address: its hellos name the address, and it updates the member list once there
//! is a leader. The addresses of the others are used only to say hello (`peer/link/route.rs`). So only a
//! member itself can change where it is dialled, and a wrong or outdated address does no harm.
//!
//! The write also renews the directory's ID, which makes the peers reject every copy from before the move
//! (`peer/directories.rs`).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use synod_base::FormatVersion;
use synod_base::address::{self, AddressError, host_and_port};
use synod_net::tls::TlsError;
use thiserror::Error;

use crate::data_folder::{DataFolder, DirectoryIds, Identity, Rebuild, Stage};
use crate::error::FolderError;
use crate::options::ServerOptions;
use crate::peer::{Dialer, find_running_member};
use crate::pki;

/// Why a member was not moved. Unless its directory could not be written, nothing has changed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum MoveError {
    #[error("it is not the data directory of a member that has run")]
    NoMember,
    #[error("invalid address {address:?}: {source}")]
    BadAddress { address: String, source: AddressError },
    #[error("the other members cannot dial {0}; give the machine's own address and port")]
    NotDialable(String),
    #[error("{0} is listed twice")]
    Duplicate(String),
    #[error("it belongs to member {0}, so add {0}=HOST:PORT")]
    NotListed(String),
    #[error(
        "its cluster may have members of an older release; run `synod upgrade finish` at the old \
         addresses first, or use `synod recover`"
    )]
    OldFormat,
    #[error("it is being repaired or recovered; finish that first, or replace the member")]
    Rebuilding,
    #[error(
        "it is a copy, and member {name} is running at {url}; stop that node, and move the directory \
         that it has then"
    )]
    StillRunning { name: String, url: String },
    #[error(transparent)]
    Certificate(#[from] TlsError),
    #[error(transparent)]
    Folder(#[from] FolderError),
}

/// Records peer addresses, by member name, in a stopped member's directory. Returns that member's entry.
pub async fn move_member(
    data: &Path,
    entries: &[(String, String)],
) -> Result<(String, String), MoveError> {
    let addresses = check_entries(entries)?;
    // Opening would create a directory.
    DataFolder::stored_identity(data)?.ok_or(MoveError::NoMember)?;
    let _lock = DataFolder::open(data)?;
    let identity = DataFolder::stored_identity(data)?.filter(|found| found.stage == Stage::Started);
    let identity = identity.ok_or(MoveError::NoMember)?;
    let name = identity.name.clone();
    let address = addresses.get(&name).cloned().ok_or(MoveError::NotListed(name.clone()))?;
    if identity.format < FormatVersion::V6 {
        return Err(MoveError::OldFormat);
    }
    if Rebuild::is_any_pending(data) {
        return Err(MoveError::Rebuilding);
    }
    let dialer = Dialer::new(pki::stored_peer_tls(data)?);
    if let Some(url) = find_running_member(&identity, &dialer).await {
        return Err(MoveError::StillRunning { name, url: url.clone() });
    }
    let mut ids = DirectoryIds::load(data)?.unwrap_or_else(DirectoryIds::generate);
    if ids.addresses != addresses {
        ids.renew();
        ids.addresses = addresses;
    }
    ids.store(data)?;
    Ok((name, address))
}

fn check_entries(entries: &[(String, String)]) -> Result<BTreeMap<String, String>, MoveError> {
    let mut addresses = BTreeMap::<String, String>::new();
    for (name, url) in entries {
        let address = address::check(url)
            .map_err(|source| MoveError::BadAddress { address: url.clone(), source })?;
        let socket = address.parse::<SocketAddr>();
        if address.ends_with(":0") || socket.is_ok_and(|socket| socket.ip().is_unspecified()) {
            return Err(MoveError::NotDialable(address.into()));
        }
        if addresses.values().any(|other| host_and_port(other) == address) {
            return Err(MoveError::Duplicate(address.into()));
        }
        if addresses.insert(name.clone(), url.trim().into()).is_some() {
            return Err(MoveError::Duplicate(name.clone()));
        }
    }
    Ok(addresses)
}

/// Returns the node's peer URLs if it is started at the address to which it was moved, and makes `options`
/// advertise them. So an outdated `--initial-cluster` does not matter.
pub(crate) fn find_new_urls(
    options: &mut ServerOptions,
    data: &Path,
) -> Result<Option<Vec<String>>, FolderError> {
    // A first start does not read the IDs, which may be left from an earlier member.
    if DataFolder::stored_identity(data)?.is_none_or(|identity| identity.stage != Stage::Started) {
        return Ok(None);
    }
    let ids = DirectoryIds::load(data)?;
    let Some(address) = ids.as_ref().and_then(|ids| ids.addresses.get(&options.name)) else {
        return Ok(None);
    };
    let is_new = |url: &String| host_and_port(url) == host_and_port(address);
    let mut urls = options.advertised_peer_urls();
    if options.advertise_peer.is_empty() && !urls.iter().any(is_new) {
        urls = options.listen_peer.iter().filter(|url| is_new(url)).cloned().collect();
    }
    if !urls.iter().any(is_new) {
        tracing::warn!(
            "`synod members move` has given this member the address {address}, but the node does not \
             advertise it; check --listen-peer and --advertise-peer"
        );
        return Ok(None);
    }
    options.advertise_peer.clone_from(&urls);
    Ok(Some(urls))
}

/// Records where the member now runs, so that a later copy of its directory looks for it there.
pub(crate) fn record_new_urls(folder: &DataFolder, identity: &Identity, urls: &[String]) {
    if identity.peer_urls != urls
        && let Err(error) = folder.store(&Identity { peer_urls: urls.into(), ..identity.clone() })
    {
        // A node must be able to start on a full disk. The next start tries again.
        tracing::warn!("cannot record the new peer address: {error}");
    }
}
