//! Runs a node on a real machine: options, data directory, sockets, threads, clock, signals and metrics.
//!
//! The node's decisions are made in `synod-node` and below. [`PROTOCOLS`] lists what clients can connect
//! to, and [`protocol`] is the interface for adding to it.

mod address_change;
mod backup;
mod bootstrap;
mod cluster_naming;
mod cluster_time;
mod config;
mod data_folder;
mod deprecated;
mod error;
mod extra_options;
mod health;
mod job_confinement;
mod listeners;
mod methods;
mod metrics;
mod node_loop;
mod options;
mod original;
mod peer;
mod pki;
mod protocols;
mod repair;
mod repair_log;
mod running;
mod server;
mod threads;
mod timed_engine;
mod worker;

#[doc(hidden)]
pub use address_change::{MoveError, move_member};
pub use backup::{
    BackupRestore, BackupRestoreError, Bump, ExtractError, ExtractedDirectory, ExtractedKey,
    ExtractedKeys, ExtractedQueue, ExtractedTopic, HashCheck, RecoverError, RestoreFailure,
    RestoreOptions, Restored, RestoredBackup, SaveError, Scratch, SnapshotError, SnapshotStatus,
    extract_redis_keys, recover, recover_for, restore, restore_backup, restore_with, save_snapshot,
    snapshot_status,
};
#[doc(hidden)]
pub use backup::{Extent, Losses, PartitionLoss, Recovery, SourceSnapshot};
#[doc(hidden)]
pub use backup::{Promotion, Standby, StandbyStatus, restore_moment, write_moment};
#[doc(hidden)]
pub use config::flags;
pub use config::{Builder, ConfigError, settings};
pub use data_folder::{WalDirError, set_wal_dir};
#[allow(deprecated, reason = "a released name")]
pub use deprecated::run_and_tell;
pub use error::{FolderError, JoinError, OptionsError, ServerError};
pub use extra_options::{
    BackupSchedule, ExtraOptions, MAX_PARTITION_THREADS, machine_memory_budget_bytes,
};
pub use listeners::Listeners;
pub use options::{DEFAULT_CLUSTER_TOKEN, InitialState, KeepHistory, ServerOptions};
#[doc(hidden)]
pub use original::{COPY_METRIC, PROMOTE_PATH, Promoted};
pub use protocols::PROTOCOLS;
pub use protocols::released::DiscoveryAddresses;
pub use protocols::services::Probes;
pub use repair::is_repair_pending;
pub use server::{ReadyInfo, Server, run, run_with};
pub use synod_api::consul::{Datacenter, InvalidDatacenter};
pub use synod_api::etcd::API_VERSION;
pub use synod_net::auth::JwtOptions;
pub use synod_net::tls::{AllowedNames, IdentityFiles, TlsError, TlsOptions, TlsRules, TlsVersion};
pub use synod_node::{Rules, Timing, Tuning};
pub use synod_protocol as protocol;
pub use synod_redis::RedisMode;
#[doc(hidden)]
pub use synod_s3_server::password_of_secret;
pub use synod_worker::{
    Cancelling, JobsOptions, SubmitError, cancel_job, fix_topic_offsets, follow_job, local_stores,
    local_stores_with, read_job, read_jobs, retry_job, retry_job_with, stores_of_job, submit,
    submit_job, submit_job_with, submit_with, wait_for_job,
};
pub use worker::{WorkerOptions, WorkerReady, run_worker, run_worker_within};
