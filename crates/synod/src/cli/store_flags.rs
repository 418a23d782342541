//! The flags that say where the stores are that a job in this process reads from.

use std::path::PathBuf;

use clap::Args;
use synod::jobs::{JobSpec, Stores};
use synod::server::{fix_topic_offsets, local_stores_with};

use super::access::AccessFlags;
use super::connect::Cluster;
use super::failure::Failure;

/// What names the replicated store if no flag does.
pub const ENDPOINTS_VARIABLE: &str = "SYNOD_ENDPOINTS";

/// Where the stores are.
#[derive(Args, Debug)]
pub struct StoreFlags {
    /// Store for synod://, kv://, table:// and topic:// paths when the job runs locally; a job on a cluster
    /// uses that cluster's store
    #[arg(long, env = ENDPOINTS_VARIABLE, value_delimiter = ',', value_name = "HOST:PORT,..")]
    store: Vec<String>,
    /// Directory that holds part files until they are published to a kv://, topic:// or s3:// output; on a
    /// cluster, it must be shared by all nodes
    #[arg(long, value_name = "DIR")]
    pub staging: Option<PathBuf>,
}

impl StoreFlags {
    /// What one job may read.
    pub fn stores(&self, access: &AccessFlags) -> Result<Stores, Failure> {
        Ok(local_stores_with(&self.store, access.read()?))
    }

    /// Of the store that a job uses.
    pub fn endpoints<'a>(&'a self, cluster: &'a Cluster) -> &'a [String] {
        if cluster.endpoints.is_empty() { &self.store } else { &cluster.endpoints }
    }

    /// Fixes the offsets of a job's topics. `cluster` has no endpoints if the job runs locally.
    pub fn fix_offsets(&self, spec: &mut JobSpec, cluster: &Cluster) -> Result<(), Failure> {
        if topic_inputs(&spec.inputs).next().is_some() {
            fix_topic_offsets(spec, self.endpoints(cluster), cluster.access.read()?)?;
        }
        Ok(())
    }
}

/// Whether a URL names data that other engines cannot reach.
pub fn is_in_synod(url: &str) -> bool {
    matches!(url.split_once("://"), Some(("synod" | "kv" | "table" | "topic", _)))
}

/// The inputs that are topics.
pub fn topic_inputs(inputs: &[PathBuf]) -> impl Iterator<Item = &str> {
    inputs.iter().filter_map(|input| input.to_str().filter(|url| url.starts_with("topic://")))
}
