//! The number of cores for which a node, a worker or a gateway sizes its threads.

use std::ffi::OsStr;
use std::num::NonZeroUsize;
use std::sync::LazyLock;

use thiserror::Error;

/// `SYNOD_CORES` is set, but not to a number of cores.
#[derive(Debug, Error)]
#[error("{VARIABLE} must be a whole number from 1 to {MAX_CORES}, not '{0}'")]
pub struct InvalidCores(String);

/// `SYNOD_CORES`, or else the cores that this process may use, given its CPU affinity and its cgroup's quota.
pub fn core_count() -> NonZeroUsize {
    static COUNT: LazyLock<NonZeroUsize> = LazyLock::new(|| {
        let configured = configured_cores().unwrap_or_else(|error| {
            tracing::warn!("{error}; using the machine's number of cores");
            None
        });
        configured
            .or_else(|| std::thread::available_parallelism().ok())
            .unwrap_or(NonZeroUsize::MIN)
    });
    *COUNT
}

/// The value of `SYNOD_CORES`. An empty variable counts as unset.
pub fn configured_cores() -> Result<Option<NonZeroUsize>, InvalidCores> {
    std::env::var_os(VARIABLE).filter(|text| !text.is_empty()).map(|text| parse(&text)).transpose()
}

fn parse(text: &OsStr) -> Result<NonZeroUsize, InvalidCores> {
    let text = text.to_string_lossy();
    let count = text.trim().parse::<NonZeroUsize>().ok();
    count.filter(|count| count.get() <= MAX_CORES).ok_or_else(|| InvalidCores(text.into_owned()))
}

const VARIABLE: &str = "SYNOD_CORES";
const MAX_CORES: usize = 1024;
