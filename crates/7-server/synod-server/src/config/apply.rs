//! Copies the node's own settings into its options, and checks the rules that involve several of them.

use std::num::NonZeroUsize;
use std::time::Duration;

use synod_archive::{BackupKey, Location};
use synod_protocol::Settings;

use super::ConfigError::{self, Invalid};
use super::flags::identity;
use super::settings::*;
use super::{host_name, listeners};
use crate::{BackupSchedule, ExtraOptions, InitialState, KeepHistory, ServerOptions};

pub(super) fn apply(
    options: &mut ServerOptions,
    extra: &mut ExtraOptions,
) -> Result<(), ConfigError> {
    let given = &extra.settings;
    assign(&mut options.name, given.value(&NAME));
    assign(&mut options.data, given.value(&DATA));
    assign(&mut options.listen_client, given.value(&LISTEN_CLIENT));
    assign(&mut options.listen_peer, given.value(&LISTEN_PEER));
    assign(&mut options.listen_metrics, given.value(&LISTEN_METRICS));
    assign(&mut options.advertise_client, given.value(&ADVERTISE_CLIENT));
    assign(&mut options.advertise_peer, given.value(&ADVERTISE_PEER));
    assign(&mut options.initial_cluster, given.value(&INITIAL_CLUSTER));
    assign(&mut options.initial_state, given.value(&INITIAL_CLUSTER_STATE));
    assign(&mut options.cluster_token, given.value(&INITIAL_CLUSTER_TOKEN));
    assign(&mut options.disk_reserve_bytes, given.value(&DISK_RESERVE_BYTES));
    assign(&mut options.rules.quota_bytes, given.value(&QUOTA_BYTES));
    assign(&mut options.rules.max_request_bytes, given.value(&MAX_REQUEST_BYTES));
    assign(&mut options.max_client_connections, given.value(&MAX_CLIENT_CONNECTIONS));
    assign(&mut options.join_timeout, given.value(&JOIN_TIMEOUT));
    assign(&mut options.jobs.enabled, given.value(&JOBS));
    assign(&mut options.jobs.slots, given.value(&JOB_SLOTS));
    assign(&mut options.jobs.memory_bytes, given.value(&JOB_MEMORY));
    assign(&mut options.jobs.commands, given.value(&JOB_COMMANDS));
    assign(&mut options.jobs.ahead_percent, given.value(&JOB_AHEAD_PERCENT));
    assign(&mut options.check_commands, given.value(&CHECK_COMMANDS));
    assign(&mut options.insecure, given.value(&INSECURE));
    assign(&mut options.client_tls.authorities, given.value(&CLIENT_CA));
    assign(&mut options.client_tls.auto, given.value(&AUTO_TLS));
    assign(&mut options.peer_tls.authorities, given.value(&PEER_CA));
    assign(&mut options.peer_tls.auto, given.value(&PEER_AUTO_TLS));
    assign(&mut extra.partition_threads, given.value(&PARTITION_THREADS));
    assign(&mut extra.network_threads, given.value(&NETWORK_THREADS));
    assign(&mut extra.transfer_bytes_per_second, given.value(&TRANSFER_RATE));
    assign(&mut extra.memory_budget_bytes, given.value(&MEMORY_BUDGET));
    assign(&mut extra.consensus, given.value(&CONSENSUS));
    assign(&mut extra.auto_join, given.value(&AUTO_JOIN));
    assign(&mut options.keep_history, given.value(&KEEP_HISTORY).map(KeepHistory::For));
    assign(&mut extra.backups, backup_schedule(given)?);
    check_backup_format(given, extra.backups.is_some())?;
    let (cert, key) = (given.value(&CERT), given.value(&KEY));
    assign(&mut options.client_tls.identity, identity(["--cert", "--key"], cert, key)?);
    let (cert, key) = (given.value(&PEER_CERT), given.value(&PEER_KEY));
    assign(&mut options.peer_tls.identity, identity(["--peer-cert", "--peer-key"], cert, key)?);
    if extra.auto_join && given.value(&JOIN).is_none() {
        join_unless_listed(options)?;
    }
    host_name::expand(options, extra)?;
    crate::pki::configure(options, extra)?;
    listeners::pair_client_addresses(options, extra)?;
    listeners::check_security(options, extra)
}

fn assign<T>(field: &mut T, value: Option<impl Into<T>>) {
    if let Some(value) = value {
        *field = value.into();
    }
}

fn backup_schedule(given: &Settings) -> Result<Option<BackupSchedule>, ConfigError> {
    let (interval, keep) = (given.value(&BACKUP_EVERY), given.value(&BACKUP_KEEP));
    let Some(location) = given.value(&BACKUP_TO) else {
        return match interval.is_some() || keep.is_some() {
            true => Err(Invalid("--backup-every and --backup-keep require --backup-to".into())),
            false => Ok(None),
        };
    };
    Location::open(&location).map_err(|why| Invalid(format!("--backup-to {location}: {why}")))?;
    let (interval, keep) = (interval.unwrap_or(DEFAULT_INTERVAL), keep.unwrap_or(DEFAULT_KEEP));
    if interval < Duration::from_secs(1) {
        return Err(Invalid("--backup-every must be at least 1s".into()));
    }
    Ok(Some(BackupSchedule { location, interval, keep }))
}

fn check_backup_format(given: &Settings, has_schedule: bool) -> Result<(), ConfigError> {
    let key_file = given.value(&BACKUP_KEY_FILE);
    if !has_schedule && (key_file.is_some() || given.value(&BACKUP_INCREMENTAL) == Some(true)) {
        return Err(Invalid(
            "--backup-incremental and --backup-key-file require --backup-to".into(),
        ));
    }
    match given.value(&RECOVERY_WINDOW) {
        Some(_) if !has_schedule => {
            return Err(Invalid("--recovery-window requires --backup-to".into()));
        }
        Some(window) if window < Duration::from_secs(1) => {
            return Err(Invalid("--recovery-window must be at least 1s".into()));
        }
        _ => {}
    }
    let Some(path) = key_file else { return Ok(()) };
    let invalid = |why| Invalid(format!("--backup-key-file {}: {why}", path.display()));
    BackupKey::read(&path).map(drop).map_err(invalid)
}

/// Lets all nodes share one `--initial-cluster`: those that it names create the cluster, and the others join.
fn join_unless_listed(options: &mut ServerOptions) -> Result<(), ConfigError> {
    if options.initial_cluster.iter().any(|(name, _)| *name == options.name) {
        return Ok(());
    }
    if options.initial_cluster.is_empty() || options.advertise_peer.is_empty() {
        return Err(Invalid("--auto-join requires --initial-cluster and --advertise-peer".into()));
    }
    let own = options.advertise_peer.iter().map(|url| (options.name.clone(), url.clone()));
    options.initial_cluster.extend(own);
    options.initial_state = InitialState::Existing;
    Ok(())
}

const DEFAULT_INTERVAL: Duration = Duration::from_hours(24);
const DEFAULT_KEEP: NonZeroUsize = NonZeroUsize::new(7).expect("7 is not zero");
