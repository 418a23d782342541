//! Runs a node ([`Server`]) or a worker ([`run_worker`]) in this process, and submits jobs.

pub use synod_routing::network::Network;
pub use synod_server::{
    AllowedNames, BackupSchedule, Builder, Cancelling, ConfigError, DEFAULT_CLUSTER_TOKEN,
    Datacenter, DiscoveryAddresses, ExtraOptions, FolderError, IdentityFiles, InitialState,
    InvalidDatacenter, JobsOptions, JoinError, JwtOptions, KeepHistory, Listeners,
    MAX_PARTITION_THREADS, OptionsError, ReadyInfo, RedisMode, Rules, Server, ServerError,
    ServerOptions, SubmitError, Timing, TlsError, TlsOptions, TlsRules, TlsVersion, Tuning,
    WorkerOptions, WorkerReady, cancel_job, fix_topic_offsets, follow_job, local_stores,
    local_stores_with, retry_job, retry_job_with, run, run_with, run_worker, run_worker_within,
    submit, submit_job, submit_job_with, submit_with, wait_for_job,
};

/// The built-in settings, for [`Builder::set`]. Each is a flag of `synod server`.
pub mod settings {
    pub use synod_server::settings::{
        ADVERTISE_CLIENT, ADVERTISE_KAFKA, ADVERTISE_PEER, ADVERTISE_REDIS, AUDIT_LOG,
        AUTHORITY_KEY, AUTO_CREATE_TOPICS, AUTO_JOIN, AUTO_TLS, BACKUP_EVERY, BACKUP_INCREMENTAL,
        BACKUP_KEEP, BACKUP_KEY_FILE, BACKUP_TO, CERT, CERT_HOSTS, CERT_LIFETIME, CHECK_COMMANDS,
        CLIENT_CA, CLIENT_CERT_PORTS, CONSENSUS, DATA, DATACENTER, DISK_RESERVE_BYTES,
        GATEWAY_ACCESS_LOG, GATEWAY_THREADS, GATEWAY_TRUSTED_PROXIES, GATEWAY_UPSTREAM_CA,
        GATEWAY_UPSTREAM_CERT, GATEWAY_UPSTREAM_KEY, GATEWAY_ZONE, INITIAL_CLUSTER,
        INITIAL_CLUSTER_STATE, INITIAL_CLUSTER_TOKEN, INSECURE, JOB_AHEAD_PERCENT, JOB_COMMANDS,
        JOB_DIRECTORIES, JOB_MEMORY, JOB_SANDBOX, JOB_SLOTS, JOBS, JOIN, JOIN_TIMEOUT, JOIN_TOKEN,
        KAFKA_CONFIG, KEEP_HISTORY, KEY, LEADER_LEASES, LISTEN_CLIENT, LISTEN_CONSUL, LISTEN_DNS,
        LISTEN_GATEWAY, LISTEN_GATEWAY_TCP, LISTEN_KAFKA, LISTEN_METRICS, LISTEN_MYSQL,
        LISTEN_PEER, LISTEN_REDIS, LISTEN_S3, LISTENER_USERS, MAX_CLIENT_CONNECTIONS,
        MAX_REQUEST_BYTES, MAX_VOTERS, MEMORY_BUDGET, NAME, NETWORK_THREADS, OPEN_DNS,
        PARTITION_THREADS, PEER_AUTO_TLS, PEER_CA, PEER_CERT, PEER_KEY, QUOTA_BYTES,
        RECOVERY_WINDOW, REDIS_MODE, REPLACE_AFTER, S3_ACCESS_KEY, S3_BUCKETS, S3_DOMAINS,
        S3_LIKE_MINIO, S3_SECRET_KEY, SCRUB_EVERY, SECURE, SELF_TUNING, SQL_CONSISTENT_READS,
        SQL_MAX_GATHER_BYTES, TOPIC_PARTITIONS, TRANSFER_RATE, WAL_DIR, ZONE,
    };
}

#[doc(hidden)]
pub use synod_server::{
    API_VERSION, BackupRestore, BackupRestoreError, Bump, HashCheck, PROTOCOLS, Probes,
    RecoverError, RestoreFailure, RestoreOptions, Restored, RestoredBackup, SaveError,
    SnapshotError, SnapshotStatus, WalDirError, is_repair_pending, read_job, read_jobs, recover,
    recover_for, restore, restore_backup, restore_with, run_and_tell, save_snapshot, set_wal_dir,
    snapshot_status, stores_of_job,
};

#[doc(hidden)]
pub mod protocol {
    pub use synod_server::protocol::{
        AlertSource, ApiGuard, ApiMetrics, Context, DefaultPort, Listener, MetricRegistry,
        PeerExchange, Protocol, Security, Service, Setting, SettingError, SettingKind, Settings,
        Sockets, TcpPort, Topic, Transport, json_response, objects, sites, sql,
    };
}
