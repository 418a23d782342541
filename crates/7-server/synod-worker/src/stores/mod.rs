//! Job inputs and outputs other than files.
//!
//! `kv/` implements `kv://PREFIX`, a key range of a replicated store: the cluster's own, or for a local job
//! the one at the given endpoints. `s3/` implements `s3://BUCKET/KEY`, objects in an S3-compatible store.

mod background;
mod folder;
mod kv;
#[cfg(feature = "s3")]
mod s3;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_base::address;
use synod_client::{Access, Kv, Remote, RemoteOptions};
use synod_jobs::{JobError, Stores};
use tokio::runtime::Handle;

pub use folder::{Folder, NewFile, open_bucket_folder};
pub(super) use kv::{input_range, output_range};

/// What one job of a cluster may read and write: files, objects, and the keys of `store`, all at the
/// revision that is the present one when the job is planned.
///
/// Calls into it block: they are for threads that are not the runtime's. They use `runtime`, which must
/// run meanwhile.
pub fn stores_of_job<K: Kv>(store: K, runtime: Handle) -> Stores {
    let open = move |_: &Path| Ok((store.clone(), runtime.clone()));
    with_all(kv::KeyRanges::new(open))
}

/// The same, but no keys can be read outside these inputs, whatever the job's stored plan says.
pub(super) fn stores_for_inputs<K: Kv>(store: K, runtime: Handle, inputs: &[PathBuf]) -> Stores {
    let open = move |_: &Path| Ok((store.clone(), runtime.clone()));
    with_all(kv::KeyRanges::new(open).restricted_to(inputs))
}

/// What one job in this process may read: files, and the keys of the store at these endpoints, `host:port`.
/// It is asked only if the job names keys. Calls into it block.
pub fn local_stores(endpoints: &[String]) -> Stores {
    local_stores_with(endpoints, Access::default())
}

/// Like [`local_stores`], for a store that requires authentication.
pub fn local_stores_with(endpoints: &[String], access: Access) -> Stores {
    let endpoints = address::endpoints(endpoints);
    let open = move |name: &Path| {
        let bad = |what: String| JobError::BadSpec { what: format!("{}: {what}", name.display()) };
        if endpoints.is_empty() {
            let what = "no key-value store is specified: pass --store HOST:PORT, or run the job \
                        on the store's cluster with --endpoints HOST:PORT";
            return Err(bad(what.to_owned()));
        }
        let runtime = background::runtime().map_err(|error| JobError::io("read", name, error))?;
        // The client's connections belong to the runtime.
        let _inside = runtime.enter();
        let remote = Remote::with_access(&endpoints, RemoteOptions::default(), &access);
        Ok((remote.map_err(|error| bad(error.to_string()))?, runtime.clone()))
    };
    with_all(kv::KeyRanges::new(open))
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
