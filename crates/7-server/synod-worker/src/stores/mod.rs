//! Job inputs and outputs other than local files.
//!
//! `kv/` implements `kv://PREFIX`, a key range of a replicated store: the cluster's own, or for a local job
//! the one at the given endpoints. `s3/` implements `s3://BUCKET/KEY`, objects in an S3-compatible store.
//! `topic/` implements `topic://NAME`, `table/` `table://NAME` and `files/` `synod://PATH`, all on the same
//! cluster as the keys.

mod background;
mod cluster;
mod files;
mod folder;
mod kv;
#[cfg(feature = "s3")]
mod s3;
mod table;
mod topic;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_base::address;
use synod_client::{Access, Kv, Remote, RemoteOptions};
use synod_jobs::input::scheme_of;
use synod_jobs::{JobError, JobSpec, Stores};
use tokio::runtime::Handle;

pub use cluster::ClusterData;
use cluster::Connection;
pub(super) use files::{
    input_ranges as file_input_ranges, is_file_url, local_maps, output_range as file_output_range,
};
pub use folder::{Folder, NewFile, open_bucket_folder};
pub(super) use kv::{input_range, input_revision, output_range};
pub use table::HeldSnapshot;
pub(super) use table::{Renewal, permission_range as table_range, renew_snapshots};
pub(super) use topic::permission_range as topic_range;

/// What one job of a cluster may read and write: files, objects, and the keys of `store`, all at the
/// revision that is the present one when the job is planned.
///
/// Calls into it block: they are for threads that are not the runtime's. They use `runtime`, which must
/// run meanwhile.
pub fn stores_of_job<K: Kv>(store: K, runtime: Handle) -> Stores {
    let open = move |_: &Path| Ok((store.clone(), runtime.clone()));
    with_all(kv::KeyRanges::new(open))
}

/// The same with topics, tables and files. Nothing in the cluster can be read outside these inputs, whatever
/// the job's stored plan says.
pub(super) fn stores_for_inputs<K: Kv>(
    store: K,
    data: Option<ClusterData>,
    runtime: Handle,
    inputs: &[PathBuf],
) -> Stores {
    let connection = data.map(|data| (data, runtime.clone()));
    let open = move |_: &Path| Ok((store.clone(), runtime.clone()));
    let stores = with_all(kv::KeyRanges::new(open).restricted_to(inputs));
    let Some(connection) = connection else { return stores };
    with_cluster(stores, &Connection::new(move |_| Ok(connection.clone())), Some(inputs))
}

/// What one job in this process may read: files, and the keys and topics of the cluster at these endpoints,
/// `host:port`. It is asked only if the job names any. Calls into it block.
pub fn local_stores(endpoints: &[String]) -> Stores {
    local_stores_with(endpoints, Access::default())
}

/// Like [`local_stores`], for a store that requires authentication.
pub fn local_stores_with(endpoints: &[String], access: Access) -> Stores {
    let keys = kv::KeyRanges::new(connector(endpoints, access.clone(), "key-value store"));
    with_cluster(with_all(keys), &remote(endpoints, access), None)
}

/// Writes the current offsets into the job's `topic://` inputs. The spec then shows what is read, and every
/// pass or retry reads the same. Without this call, each is planned with its own offsets. It blocks.
pub fn fix_topic_offsets(
    spec: &mut JobSpec,
    endpoints: &[String],
    access: Access,
) -> Result<(), JobError> {
    let topics = topic::Topics::new(remote(endpoints, access), None);
    for input in spec.inputs.iter_mut().filter(|input| scheme_of(input) == Some(topic::SCHEME)) {
        *input = topics.with_offsets(input)?;
    }
    Ok(())
}

fn remote(endpoints: &[String], access: Access) -> Arc<Connection> {
    let connect = connector(endpoints, access, "store for topics, tables and files");
    Connection::new(move |url| connect(url).map(|(remote, runtime)| (remote.into(), runtime)))
}

fn connector(
    endpoints: &[String],
    access: Access,
    store: &'static str,
) -> impl Fn(&Path) -> Result<(Remote, Handle), JobError> + use<> {
    let endpoints = address::endpoints(endpoints);
    move |name: &Path| {
        let bad = |what: String| JobError::BadSpec { what: format!("{}: {what}", name.display()) };
        if endpoints.is_empty() {
            return Err(bad(format!(
                "no {store} is specified: pass --store HOST:PORT, or run the job on the store's \
                 cluster with --endpoints HOST:PORT"
            )));
        }
        let runtime = background::runtime().map_err(|error| JobError::io("read", name, error))?;
        // The client's connections belong to the runtime.
        let _inside = runtime.enter();
        let remote = Remote::with_access(&endpoints, RemoteOptions::default(), &access);
        Ok((remote.map_err(|error| bad(error.to_string()))?, runtime.clone()))
    }
}

fn with_cluster(
    stores: Stores,
    connection: &Arc<Connection>,
    inputs: Option<&[PathBuf]>,
) -> Stores {
    let topics = Arc::new(topic::Topics::new(connection.clone(), inputs.map(<[_]>::to_vec)));
    let files = Arc::new(files::ClusterFiles::new(connection.clone(), inputs));
    stores
        .with(topic::SCHEME, topics.clone())
        .with_output(topic::SCHEME, topics)
        .with(files::SCHEME, files.clone())
        .with_output(files::SCHEME, files)
        .with(table::SCHEME, Arc::new(table::TableRows::new(connection.clone(), inputs)))
}

fn with_all<K: Kv>(keys: kv::KeyRanges<K>) -> Stores {
    let keys = Arc::new(keys);
    let stores = Stores::local().with(kv::SCHEME, keys.clone()).with_output(kv::SCHEME, keys);
    #[cfg(feature = "s3")]
    let stores = {
        let buckets = Arc::new(s3::Buckets::new(background::runtime));
        stores.with(s3::SCHEME, buckets.clone()).with_output(s3::SCHEME, buckets)
    };
    stores
}
