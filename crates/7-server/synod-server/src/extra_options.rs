//! [`ExtraOptions`]: the settings that are not in [`ServerOptions`](crate::ServerOptions).
//!
//! Programs may construct `ServerOptions` with a struct literal, so it cannot gain fields.

use std::num::NonZeroUsize;
use std::time::Duration;

use synod_base::{ConsensusProtocol, MemoryBudget};
use synod_net::cores::core_count;
use synod_protocol::{Endpoint, Listener, Protocol, SettingError, Settings};

use crate::error::OptionsError;
use crate::options::{ServerOptions, check_certificate, check_url};
use crate::protocols::PROTOCOLS;
use crate::threads::has_spare_cores;

/// Further settings of a server. Start from the default and assign fields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ExtraOptions {
    /// The built-in protocols by default. A program may add its own.
    pub protocols: Vec<Protocol>,
    /// The protocols' settings. They override the fields of `ServerOptions` with the same names.
    pub settings: Settings,
    /// Threads that run table and Redis partitions; `None`: one per core. Capped at
    /// [`MAX_PARTITION_THREADS`].
    pub partition_threads: Option<NonZeroUsize>,
    /// Threads that serve client connections. With 0, the event loop serves them. `None`: 0 below four
    /// cores, otherwise half of the cores. Peer connections get a quarter as many, rounded up.
    pub network_threads: Option<u8>,
    /// The coordination group's protocol, if this start creates the cluster. `None`: Raft.
    pub consensus: Option<ConsensusProtocol>,
    /// Of the nodes that have a schedule, one takes each backup.
    pub backups: Option<BackupSchedule>,
    /// At its first start, a node adds itself if it joins a cluster, or was removed from the one that it
    /// would create. It creates one only if all initial members respond. The leader decides whether it votes.
    pub auto_join: bool,
    /// The memory for caches, write buffers, the retained log and connections; 256 MiB by default. A value
    /// below 64 MiB counts as 64 MiB. Nothing is allocated in advance.
    pub memory_budget_bytes: u64,
    /// Limits the snapshots, repairs and backups that the node sends to its peers; 256 MiB by default. 0
    /// means no limit.
    pub transfer_bytes_per_second: u64,
    /// The files that the settings came from, which jobs must not read.
    #[doc(hidden)]
    pub config_files: Vec<std::path::PathBuf>,
    /// One for each entry of `ServerOptions::listen_client`, if they have names or advertised addresses of
    /// their own.
    pub(crate) client_endpoints: Vec<Endpoint>,
}

/// The default budget of `synod server`: half of the memory of the machine, or of the process's cgroup.
pub fn machine_memory_budget_bytes() -> u64 {
    let half = synod_worker::half_of_this_machine();
    half.unwrap_or(MemoryBudget::DEFAULT_BYTES).max(MemoryBudget::MIN_BYTES)
}

/// Regular backups of the whole cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BackupSchedule {
    /// A directory on the node, or `s3://BUCKET/PREFIX`.
    pub location: String,
    pub interval: Duration,
    /// How many scheduled backups are kept.
    pub keep: NonZeroUsize,
}

/// The upper limit of [`ExtraOptions::partition_threads`].
pub const MAX_PARTITION_THREADS: NonZeroUsize = NonZeroUsize::new(64).expect("64 is not zero");

impl Default for ExtraOptions {
    fn default() -> Self {
        ExtraOptions {
            protocols: PROTOCOLS.to_vec(),
            settings: Settings::default(),
            partition_threads: None,
            network_threads: None,
            consensus: None,
            backups: None,
            auto_join: false,
            memory_budget_bytes: MemoryBudget::DEFAULT_BYTES,
            transfer_bytes_per_second: 256 << 20,
            config_files: Vec::new(),
            client_endpoints: Vec::new(),
        }
    }
}

impl ExtraOptions {
    /// Sets a protocol's setting as its flag would: `set("redis-mode", "cluster")`.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), SettingError> {
        let mut declared = self.protocols.iter().flat_map(Protocol::all_settings);
        match declared.find(|setting| setting.name == name) {
            Some(setting) => self.settings.set(setting, value),
            None => Err(SettingError::UnknownName { name: name.to_owned() }),
        }
    }

    /// The listeners of all protocols, including those without addresses.
    pub fn listeners(&self) -> impl Iterator<Item = &'static Listener> {
        self.protocols.iter().flat_map(|protocol| protocol.listeners)
    }

    pub(crate) fn new_memory_budget(&self) -> MemoryBudget {
        MemoryBudget::new(self.memory_budget_bytes.max(MemoryBudget::MIN_BYTES))
    }

    pub(crate) fn partition_thread_count(&self) -> NonZeroUsize {
        self.partition_threads.unwrap_or_else(core_count).min(MAX_PARTITION_THREADS)
    }

    pub(crate) fn network_thread_count(&self) -> usize {
        let default = if has_spare_cores() { core_count().get() / 2 } else { 0 };
        self.network_threads.map_or(default, usize::from)
    }

    /// Peers have threads of their own, so that a client's large request does not delay heartbeats.
    pub(crate) fn peer_thread_count(&self) -> usize {
        self.network_thread_count().div_ceil(4)
    }

    /// Adds the protocol settings that `options` has as fields.
    pub(crate) fn merged(self, options: &ServerOptions) -> Self {
        ExtraOptions { settings: self.settings.or(options.protocol_settings()), ..self }
    }

    /// As `merged`, and validates the listeners' addresses without resolving them.
    pub(crate) fn checked(self, options: &ServerOptions) -> Result<Self, OptionsError> {
        let extra = self.merged(options);
        for listener in extra.listeners() {
            let urls = listener.listen_urls(&extra.settings);
            let advertised = listener.advertised_urls(&extra.settings);
            urls.iter().chain(&advertised).try_for_each(|url| check_url(url))?;
            endpoints(listener, &extra.settings)?;
            if listener.uses_client_tls() {
                check_certificate(&options.client_tls, &urls)?;
            }
        }
        Ok(extra)
    }
}

pub(crate) fn endpoints(
    listener: &Listener,
    settings: &Settings,
) -> Result<Vec<Endpoint>, OptionsError> {
    listener.endpoints(settings).map_err(|why| OptionsError::BadAddress {
        address: settings.get(&listener.listen).unwrap_or_default().into(),
        why: why.to_string(),
    })
}
