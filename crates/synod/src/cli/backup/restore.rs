//! `synod backups restore`: the data directory of a new cluster's member, or a part of a live cluster.

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use bytes::Bytes;
use clap::{ArgGroup, Args};
use futures_util::future::try_join_all;
use synod::backup::TableRows;
use synod::client::Remote;
use synod::server::{BackupRestore, BackupRestoreError, ServerOptions, restore_backup};
use synod::tables::{Key, MAX_TXN_STEPS, TableError, Tables};
use synod_base::readable::counted;
use synod_client::system_time_ms;
use synod_resp::limits::DATABASES;
use tokio::runtime::Handle;

use super::bar::Bar;
use super::copy::PartCopy;
use super::key_selection::KeySelection;
use super::keys::KeyRestore;
use super::{KeyFile, blocking, failure, open, time_of, warn_if_stale};
use crate::allocator;
use crate::cli::Outcome;
use crate::cli::connect::{Cluster, block_on};
use crate::cli::dates::Date;
use crate::cli::deleted::{Kind, discard};
use crate::cli::failure::Failure;
use crate::cli::restore::MemberFlags;
use crate::cli::server::start_log;
use crate::cli::table::{with_retries, write_rows};

/// Create the data directory of a new cluster's member, or copy a table, a topic, a directory or
/// keys into a live cluster
#[derive(Args, Debug)]
#[command(
    after_help = "The new cluster may have any number of members. Run this once for each, with the same backup
and the same --restore-time. The first member in --initial-cluster prints one if it is omitted.

Examples:
  synod backups restore backups --data new       then: synod server --data new
  synod backups restore backups --data drill --copy
  synod backups restore backups --data new1 --name n1 \\
    --initial-cluster n1=10.0.0.1:2380,n2=10.0.0.2:2380,n3=10.0.0.3:2380
  synod backups restore backups --table users --as old_users
  synod backups restore backups --topic orders --as old_orders
  synod backups restore backups --directory reports --as old/reports
  synod backups restore backups --redis redis://127.0.0.1:6379 --database 0
  synod backups restore backups --etcd --prefix /config/ --replace"
)]
#[command(group(ArgGroup::new("part").conflicts_with_all(MEMBER_FLAGS)))]
#[command(group(ArgGroup::new("keys").args(["redis", "etcd"])))]
#[command(group(
    ArgGroup::new("key_flags")
        .args(["prefix", "database", "replace"])
        .multiple(true)
        .requires("keys")
))]
pub struct Restore {
    /// Backup file, or a location for its newest backup
    backup: String,
    #[command(flatten)]
    key_file: KeyFile,
    #[command(flatten)]
    member: MemberFlags,
    /// Current time in seconds since 1970, the same for all members; revisions and fencing tokens
    /// continue from a number derived from it
    #[arg(long, value_name = "SECONDS")]
    restore_time: Option<u64>,
    /// Do not restore users and roles; every client will have read and write access
    #[arg(long)]
    without_auth: bool,
    /// Set retention.ms of all topics to -1, so that the records of an old backup are not deleted;
    /// give it for all members or none
    #[arg(long, conflicts_with_all = ["table", "directory", "keys"])]
    keep_records: bool,
    /// Restore a copy, which touches nothing outside itself until `synod promote`; give it for all
    /// members or none [default: only if the original is found alive]
    #[arg(long)]
    copy: bool,
    /// Restore only this table, into the running cluster at --endpoints
    #[arg(long, value_name = "NAME", group = "part")]
    table: Option<String>,
    /// Restore only the committed records of this topic, with new offsets; needs their space in TMPDIR
    #[arg(long, value_name = "NAME", group = "part")]
    topic: Option<String>,
    /// Restore only the files below this directory; needs their space in TMPDIR
    #[arg(long, value_name = "PATH", group = "part")]
    directory: Option<String>,
    /// Restore only Redis keys, to this Redis port of a running node instead of --endpoints; needs the
    /// space of all Redis keys in TMPDIR
    #[arg(long, value_name = "URL", group = "part")]
    redis: Option<String>,
    /// Restore only keys of the key-value store, except those with a lease or under synod/; needs
    /// twice the store's space in TMPDIR
    #[arg(long, group = "part")]
    etcd: bool,
    /// With --redis or --etcd: only the keys that start with this
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// With --redis: only the keys of these databases
    #[arg(long, value_name = "N,..", value_delimiter = ',', conflicts_with = "etcd")]
    #[arg(value_parser = clap::value_parser!(u64).range(..u64::from(DATABASES)))]
    database: Vec<u64>,
    /// With --redis or --etcd: overwrite existing keys instead of keeping them
    #[arg(long)]
    replace: bool,
    /// Name of the copy, which must not exist; for keys, the prefix that takes the place of --prefix
    /// [default: the name in the backup]
    #[arg(long = "as", value_name = "NAME", requires = "part")]
    new_name: Option<String>,
    #[command(flatten)]
    cluster: Cluster,
}

impl Restore {
    pub fn is_of_member(&self) -> bool {
        let parts = [&self.table, &self.topic, &self.directory, &self.redis];
        !self.etcd && parts.into_iter().all(Option::is_none)
    }

    pub fn run(self) -> Outcome {
        let new_name = self.new_name.as_deref();
        let copy = || PartCopy::open(&self.backup, self.key_file.read()?, &self.cluster);
        match (&self.table, &self.topic, &self.directory) {
            (Some(table), ..) => self.restore_table(table, new_name.unwrap_or(table)),
            (_, Some(topic), _) => {
                copy()?.topic(topic, new_name.unwrap_or(topic), self.keep_records)
            }
            (.., Some(directory)) => copy()?.directory(directory, new_name.unwrap_or(directory)),
            _ if self.redis.is_some() || self.etcd => self.restore_keys(copy()?),
            _ => self.restore_member(),
        }
    }

    fn restore_keys(&self, copy: PartCopy<'_>) -> Outcome {
        if self.new_name.is_some() && self.prefix.is_none() {
            let why = "for keys, --as needs the --prefix that it replaces, which may be ''";
            return Err(Failure::WrongUse(why.into()));
        }
        allocator::avoid_huge_pages();
        let prefix = self.prefix.as_deref().unwrap_or_default().as_bytes();
        let new_prefix = self.new_name.as_ref().map_or(prefix, String::as_bytes);
        let selection = KeySelection { prefix, new_prefix, databases: &self.database };
        let restore = KeyRestore { copy, selection, replace: self.replace };
        match &self.redis {
            Some(url) => restore.redis(url),
            None => restore.etcd(),
        }
    }

    fn restore_member(&self) -> Outcome {
        // Otherwise the freed buffers of pieces stay resident between the records of files.
        allocator::give_back_at_once();
        allocator::avoid_huge_pages_if_tight(0);
        let member = self.member.options()?;
        let has_peers = member.initial_cluster.iter().any(|(name, _)| *name != member.name);
        let time = self.restore_time.map_or_else(|| choose_time(&member), Ok)?;
        let (reader, path, bytes) = open(&self.backup, self.key_file.read()?)?;
        let taken = time_of(&reader.manifest);
        warn_if_stale(&reader.manifest);
        start_log();
        let mut options = BackupRestore::new(member, time);
        options.without_auth = self.without_auth;
        options.keep_records = self.keep_records;
        options.as_copy = self.copy;
        let mut bar = Bar::new("restoring");
        let restored = restore_backup(reader, options, &mut |done| bar.show(done, bytes));
        drop(bar);
        let restored = restored.map_err(|error| match error {
            BackupRestoreError::Backup(error) => failure(&path, error),
            BackupRestoreError::Directory(error) => error.into(),
            error => Failure::Failed(error.to_string()),
        })?;
        let (mut out, data) = (std::io::stdout().lock(), self.member.data.display());
        let replicas = counted(restored.replicas, "partition");
        writeln!(out, "restored the cluster as of {taken} to {data}, with {replicas}")?;
        writeln!(out, "revisions continue after {}", restored.revision)?;
        if restored.is_copy {
            if !self.copy {
                writeln!(out, "its original is alive, or is a copy itself")?;
            }
            writeln!(out, "it is a copy, and touches nothing outside until `synod promote`")?;
        }
        if has_peers && self.restore_time.is_none() {
            let keep = if self.keep_records { " --keep-records" } else { "" };
            let copy = if self.copy { " --copy" } else { "" };
            writeln!(
                out,
                "restore the other members from {path} with --restore-time {time}{keep}{copy}"
            )?;
        }
        Ok(())
    }

    fn restore_table(&self, table: &str, name: &str) -> Outcome {
        let key = self.key_file.read()?;
        let (reader, path, bytes) = open(&self.backup, key.clone())?;
        let mut rows = TableRows::new(reader, table).map_err(|error| failure(&path, error))?;
        let (settings, protocol) =
            (rows.table.settings, rows.reader.manifest.capture.protocols.of(&rows.table));
        let mut bar = Bar::new("verifying");
        while rows.next_rows().map_err(|error| failure(&path, error))?.is_some() {
            bar.show(rows.reader.offset(), bytes);
        }
        drop(bar);
        warn_if_stale(&rows.reader.manifest);
        let rows =
            TableRows::new(open(&path, key)?.0, table).map_err(|error| failure(&path, error))?;
        let count = block_on(async {
            let remote = self.cluster.connect()?;
            remote.create_table_with(name, settings, protocol).await?;
            let (target, new_name) = (remote.clone(), name.to_owned());
            let copied =
                blocking(move || copy_rows(rows, &path, bytes, &target, &new_name)).await?;
            if copied.is_err() {
                let delete = with_retries(|| remote.remove_table(name));
                Box::pin(discard(Kind::Table, name, &remote, delete)).await;
            }
            copied
        })?;
        Ok(writeln!(std::io::stdout(), "restored {} to table {name}", counted(count, "row"))?)
    }
}

/// Only one member may read the clock, because all must derive the same state.
fn choose_time(member: &ServerOptions) -> Result<u64, Failure> {
    match member.initial_cluster.first() {
        Some((first, _)) if *first != member.name => Err(Failure::WrongUse(format!(
            "all members need the same --restore-time: restore {first} first, which prints one, or \
             give all of them the output of one `date +%s`"
        ))),
        _ => Ok(Date::now().seconds()),
    }
}

/// Runs on a blocking thread. Returns the number of rows.
fn copy_rows(
    mut rows: TableRows,
    path: &str,
    bytes: u64,
    remote: &Remote,
    name: &str,
) -> Result<usize, Failure> {
    let (mut bar, mut count) = (Bar::new("restoring"), 0);
    while let Some(mut some) = rows.next_rows().map_err(|error| failure(path, error))? {
        let now_ms = system_time_ms();
        some.retain(|(key, _)| rows.deadline_ms(key).is_none_or(|at_ms| at_ms > now_ms));
        count += some.len();
        let expiring =
            Vec::from_iter(some.extract_if(.., |row| rows.deadline_ms(&row.0).is_some()));
        for batch in expiring.chunks(EXPIRING_ROWS_AT_ONCE) {
            let writes = batch.iter().filter_map(|row| {
                let at_ms = rows.deadline_ms(&row.0)?;
                Some(with_retries(move || Box::pin(put_until(remote, name, row, at_ms))))
            });
            Handle::current().block_on(try_join_all(writes))?;
        }
        let mut rest: &[(Key, Bytes)] = &some;
        while !rest.is_empty() {
            let batch;
            (batch, rest) = rest.split_at(batch_length(rest));
            Handle::current().block_on(with_retries(|| write_rows(remote, name, batch)))?;
        }
        bar.show(rows.reader.offset(), bytes);
    }
    Ok(count)
}

async fn put_until(
    remote: &Remote,
    table: &str,
    (key, value): &(Key, Bytes),
    deadline_ms: u64,
) -> Result<(), TableError> {
    let ttl = Duration::from_millis(deadline_ms.saturating_sub(system_time_ms()).max(1));
    remote
        .put_row_with_ttl(table, key.clone(), value.clone(), ttl)
        .await
        .map_err(TableError::into_retryable)
}

/// How many of these rows fit into one transaction. A batch ends with the row that brings it to 1 MiB.
fn batch_length(rows: &[(Key, Bytes)]) -> usize {
    let mut bytes = 0;
    let fits = |(key, value): &&(Key, Bytes)| {
        let before = bytes;
        bytes += key.stored().len() + value.len();
        before < 1 << 20
    };
    rows.iter().take(MAX_TXN_STEPS).take_while(fits).count()
}

const EXPIRING_ROWS_AT_ONCE: usize = 128;
const MEMBER_FLAGS: [&str; 6] =
    ["data", "name", "initial_cluster", "restore_time", "without_auth", "copy"];
