//! Services: the registry over each kind of store, its commands, the channel, xDS, and restarts under load.

mod channel;
mod commands;
mod registry;
mod restarts;
mod xds;

use synod::client::{Remote, RemoteOptions};
use synod_testkit::TIMEOUT;
use synod_testkit::cluster::Cluster;

fn remote(cluster: &Cluster) -> Remote {
    Remote::new(&cluster.clients(), RemoteOptions::default()).unwrap()
}

async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect(what)
}
