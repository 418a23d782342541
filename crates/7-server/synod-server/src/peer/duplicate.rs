//! Keeps a copy of a data directory from starting beside its original. It has the same IDs and knows the same
//! peers, so they could not tell the two apart.

use std::io;
use std::path::Path;
use std::time::Duration;

use synod_base::NodeId;
use synod_node::member::host_and_port;
use tokio::time::timeout;

use super::dialer::Dialer;
use super::hello::{Hello, HelloAnswer, Topic};
use super::outdated::ask_any_version;
use crate::data_folder::{DataFolder, Identity, load_peer_urls};
use crate::error::FolderError;
use crate::options::ServerOptions;

/// If the node has another address than its identity records, fails if its member still responds there.
pub(crate) async fn refuse_running_copy(
    options: &ServerOptions,
    data: &Path,
    dialer: &Dialer,
) -> Result<(), FolderError> {
    let Some(identity) = DataFolder::stored_identity(data)? else { return Ok(()) };
    let mut own = options.advertised_peer_urls();
    own.extend(options.listen_peer.iter().cloned());
    let has_moved = |old: &String| own.iter().all(|url| host_and_port(url) != host_and_port(old));
    // The copy of a single node disturbs nobody.
    if !identity.peer_urls.first().is_some_and(has_moved)
        || load_peer_urls(data).is_ok_and(|peers| peers.is_empty())
    {
        return Ok(());
    }
    let Some(url) = find_running_member(&identity, dialer).await else { return Ok(()) };
    let name = &identity.name;
    let why = format!(
        "it is a copy of the directory of member '{name}', which is running at {url}. To make a \
         separate cluster of the copy, run `synod recover` on it"
    );
    Err(FolderError::Unusable { path: data.into(), source: io::Error::other(why) })
}

/// The address in this identity, if its member responds there.
pub(crate) async fn find_running_member<'a>(
    identity: &'a Identity,
    dialer: &Dialer,
) -> Option<&'a String> {
    let (url, cluster, to) = (identity.peer_urls.first()?, identity.cluster, identity.node);
    let hello = Hello::Gossip { topic: Topic::Redis, cluster, from: NodeId::NONE, to };
    let answer = timeout(ASK_TIMEOUT, ask_any_version(dialer, url, hello)).await;
    matches!(answer, Ok(Ok(HelloAnswer::Welcome))).then_some(url)
}

const ASK_TIMEOUT: Duration = Duration::from_secs(1);
