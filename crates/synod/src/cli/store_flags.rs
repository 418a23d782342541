//! The flags that say where the stores are that a job in this process reads from.

use std::path::PathBuf;

use clap::Args;
use synod::jobs::Stores;
use synod::server::local_stores_with;

use super::access::AccessFlags;
use super::failure::Failure;

/// What names the replicated store if no flag does.
pub const ENDPOINTS_VARIABLE: &str = "SYNOD_ENDPOINTS";

/// Where the stores are.
#[derive(Args, Debug)]
pub struct StoreFlags {
    /// Key-value store for kv:// paths when the job runs locally; a job on a cluster uses that
    /// cluster's store
    #[arg(long, env = ENDPOINTS_VARIABLE, value_delimiter = ',', value_name = "HOST:PORT,..")]
    store: Vec<String>,
    /// Directory that holds part files until they are published to a kv:// or s3:// output; on a
    /// cluster, it must be shared by all nodes
    #[arg(long, value_name = "DIR")]
    pub staging: Option<PathBuf>,
}

impl StoreFlags {
    /// What one job may read.
    pub fn stores(&self, access: &AccessFlags) -> Result<Stores, Failure> {
        Ok(local_stores_with(&self.store, access.read()?))
    }
}
