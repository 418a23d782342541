//! `synod backups restore`: the data directory of a new cluster's member, or a part of a live cluster.

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;

use clap::{ArgGroup, Args};
use synod::server::{BackupRestore, RestoredBackup, ServerOptions, restore_backup};
use synod_base::readable::counted;
use synod_request::groups::PartitionKind;
use synod_resp::limits::DATABASES;
use synod_server::restore_moment;
use synod_tables::{QUEUE_PREFIX, REDIS_TABLE};

use super::bar::Bar;
use synod_tasks::workflows::TABLE_SUFFIX;

use super::copy::PartCopy;
use super::directory::restore_directory;
use super::draft::Names;
use super::key_selection::KeySelection;
use super::keys::{KeyRestore, RedisRestore};
use super::moment::{Moment, parse_time, restore_failure, time_text};
use super::queue::{restore_queue, restore_runs};
use super::table::restore_table;
use super::topic::restore_topic;
use super::{KeyFile, open, time_of, warn_if_stale};
use crate::allocator;
use crate::cli::Outcome;
use crate::cli::connect::Cluster;
use crate::cli::dates::Date;
use crate::cli::deleted::Kind;
use crate::cli::failure::Failure;
use crate::cli::restore::MemberFlags;
use crate::cli::server::start_log;

/// Create the data directory of a new cluster's member, or copy a table, a topic, a directory, a
/// queue or keys into a live cluster
#[derive(Args, Debug)]
#[command(
    after_help = "The new cluster may have any number of members. Run this once for each, with the same backup
and the same --restore-time. The first member in --initial-cluster prints one if it is omitted.

Examples:
  synod backups restore backups --data new       then: synod server --data new
  synod backups restore backups --data drill --copy
  synod backups restore backups --data new1 --name n1 \\
    --initial-cluster n1=10.0.0.1:2380,n2=10.0.0.2:2380,n3=10.0.0.3:2380
  synod backups restore backups --data new --at 2027-01-04T14:06:55Z
  synod backups restore backups --table users --as old_users
  synod backups restore backups --table users --as old_users --at '10m ago'
  synod backups restore backups --table users --replace
  synod backups restore backups --topic orders --as old_orders
  synod backups restore backups --directory reports --as old/reports
  synod backups restore backups --redis redis://127.0.0.1:6379 --database 0
  synod backups restore backups --etcd --prefix /config/ --replace
  synod backups restore backups --consul --prefix web/
  synod backups restore backups --queue emails"
)]
#[command(group(ArgGroup::new("part").conflicts_with_all(MEMBER_FLAGS)))]
#[command(group(ArgGroup::new("keys").args(["redis", "etcd", "consul"])))]
#[command(group(
    ArgGroup::new("key_flags")
        .args(["prefix", "database"])
        .multiple(true)
        .requires("keys")
))]
pub struct Restore {
    /// Backup file, or a location for its newest backup
    backup: String,
    #[command(flatten)]
    key_file: KeyFile,
    /// Restore the last moment up to this time from the continuous backup: a time with a zone, such
    /// as 2027-01-04T14:06:55Z, or '10m ago', or now
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    at: Option<u64>,
    /// With --at: accept a moment at which some partitions were unavailable, and so are older; with
    /// --replace: accept a backup that lacks some
    #[arg(long)]
    partial: bool,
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
    #[arg(long, conflicts_with_all = ["table", "directory", "queue", "keys"])]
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
    /// With --redis: copy the keys of this team to the Redis of the URL's user [default: the team of
    /// that user, if it has one]
    #[arg(long, value_name = "NAME", requires = "redis")]
    from_team: Option<String>,
    /// Restore only keys of the key-value store, except those with a lease or under synod/; needs
    /// twice the store's space in TMPDIR
    #[arg(long, group = "part")]
    etcd: bool,
    /// Restore only Consul's keys, except those that were locked; needs space in TMPDIR like --etcd
    #[arg(long, group = "part")]
    consul: bool,
    /// Restore only the tasks, cron entries and limits of this queue; needs space in TMPDIR like --etcd
    #[arg(long, value_name = "NAME", group = "part")]
    queue: Option<String>,
    /// With --redis, --etcd or --consul: only the keys that start with this
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<OsString>,
    /// With --redis: only the keys of these databases
    #[arg(long, value_name = "N,..", value_delimiter = ',', conflicts_with_all = ["etcd", "consul"])]
    #[arg(value_parser = clap::value_parser!(u64).range(..u64::from(DATABASES)))]
    database: Vec<u64>,
    /// With one --database: write its keys to this database instead
    #[arg(long, value_name = "N", requires = "database")]
    #[arg(value_parser = clap::value_parser!(u64).range(..u64::from(DATABASES)))]
    to_database: Option<u64>,
    /// Take the place of an existing table or topic, which is kept for `undelete`, or of a directory,
    /// which is kept under another name; overwrite existing keys and tasks
    #[arg(long, requires = "part", conflicts_with_all = MEMBER_FLAGS)]
    replace: bool,
    /// If the copy cannot be built out of sight, write it under its own name anyway; stop its clients
    /// first
    #[arg(long, requires = "part", conflicts_with_all = ["replace", "keys", "queue"])]
    in_place: bool,
    /// Name of the copy; for keys, the prefix that takes the place of --prefix
    /// [default: the name in the backup]
    #[arg(long = "as", value_name = "NAME", requires = "part")]
    new_name: Option<String>,
    #[command(flatten)]
    cluster: Cluster,
}

impl Restore {
    pub fn is_of_member(&self) -> bool {
        let parts = [&self.table, &self.topic, &self.directory, &self.queue, &self.redis];
        !self.etcd && !self.consul && parts.into_iter().all(Option::is_none)
    }

    pub fn run(mut self) -> Outcome {
        if self.is_of_member() {
            return self.restore_member();
        }
        if self.table.is_some() && self.new_name.as_deref() == Some(REDIS_TABLE) {
            return Err(Failure::WrongUse(format!(
                "the name {REDIS_TABLE} is that of Redis's keys"
            )));
        }
        let prepare = |url| {
            RedisRestore::prepare(url, self.from_team.as_deref(), self.replace, &self.cluster)
        };
        let redis = self.redis.as_deref().map(prepare).transpose()?;
        let file =
            self.moment()?.map(|moment| moment.write_file(self.needed_kinds())).transpose()?;
        if let Some(file) = &file {
            (self.backup, self.key_file) = (file.path.clone(), KeyFile { key_file: None });
        }
        if self.replace && !self.partial {
            self.backup = self.find_complete(redis.as_ref())?;
        }
        self.restore_part(redis.as_ref())
    }

    /// Returns the path of the backup, unless it lacks something of the part to restore.
    fn find_complete(&self, redis: Option<&RedisRestore>) -> Result<String, Failure> {
        let (reader, path, _) = open(&self.backup, self.key_file.read()?)?;
        let topic = self.topic.as_ref().map(|name| Kind::Topic.catalog_name(name));
        let queue = self.source_queue().map(|name| format!("{QUEUE_PREFIX}{name}"));
        let names = [self.table.clone(), topic, queue, redis.map(RedisRestore::table)];
        let names = Vec::from_iter(names.into_iter().flatten());
        let gaps = reader.manifest.gaps_of(|table| match names.is_empty() {
            true => self.needed_kinds().contains(&table.kind()),
            false => names.contains(&table.name),
        });
        if gaps.is_empty() {
            return Ok(path);
        }
        Err(Failure::Failed(format!(
            "nothing was replaced, because {path} has {}; choose another backup, or accept that with \
             --partial",
            gaps.join(", and ")
        )))
    }

    /// If the table has a queue's runs, that queue's names in the backup and in the cluster.
    fn queue_of_runs(&self) -> Option<(&str, &str)> {
        let source = self.table.as_deref()?;
        let target = self.new_name.as_deref().unwrap_or(source);
        source.strip_suffix(TABLE_SUFFIX).zip(target.strip_suffix(TABLE_SUFFIX))
    }

    /// The backup's queue whose tasks are restored, alone or with its runs.
    fn source_queue(&self) -> Option<&str> {
        self.queue.as_deref().or(self.queue_of_runs().map(|(source, _)| source))
    }

    fn moment(&self) -> Result<Option<Moment>, Failure> {
        let find = |at_ms| Moment::find(&self.backup, self.key_file.read()?, at_ms, self.partial);
        self.at.map(find).transpose()
    }

    /// The kinds of partitions that have the part to restore, or the decisions and messages of its
    /// transactions.
    fn needed_kinds(&self) -> &'static [PartitionKind] {
        match self {
            _ if self.source_queue().is_some() => &[PartitionKind::TASKS, PartitionKind::ROWS],
            Restore { table: Some(_), .. } => &[PartitionKind::ROWS],
            Restore { topic: Some(_), .. } => {
                &[PartitionKind::TOPIC, PartitionKind::TOPIC_COORDINATOR, PartitionKind::ROWS]
            }
            Restore { directory: Some(_), .. } => {
                &[PartitionKind::FILE_INDEX, PartitionKind::FILE_CHUNKS]
            }
            Restore { redis: Some(_), .. } => &[PartitionKind::REDIS],
            _ => &[],
        }
    }

    fn restore_part(&self, redis: Option<&RedisRestore>) -> Outcome {
        let names = |source| {
            let target = self.new_name.as_deref().unwrap_or(source);
            Names { source, target, replace: self.replace, in_place: self.in_place }
        };
        let copy = || {
            PartCopy::open(&self.backup, self.key_file.read()?, self.at.is_some(), &self.cluster)
        };
        match (&self.table, &self.topic, &self.directory, &self.queue) {
            (Some(table), ..) => {
                let names = names(table);
                let restore =
                    || restore_table(&self.backup, self.key_file.read()?, names, &self.cluster);
                match self.queue_of_runs() {
                    Some((source, target)) => {
                        restore_runs(&copy()?, Names { source, target, ..names }, restore)
                    }
                    None => restore(),
                }
            }
            (_, Some(topic), ..) => restore_topic(&copy()?, names(topic), self.keep_records),
            (.., Some(directory), _) => restore_directory(&copy()?, names(directory)),
            (.., Some(queue)) => restore_queue(&copy()?, names(queue)),
            _ => self.restore_keys(copy()?, redis),
        }
    }

    fn restore_keys(&self, copy: PartCopy<'_>, redis: Option<&RedisRestore>) -> Outcome {
        if self.new_name.is_some() && self.prefix.is_none() {
            let why = "for keys, --as needs the --prefix that it replaces, which may be ''";
            return Err(Failure::WrongUse(why.into()));
        }
        if self.to_database.is_some() && self.database.len() != 1 {
            return Err(Failure::WrongUse("--to-database needs exactly one --database".into()));
        }
        allocator::avoid_huge_pages();
        let prefix = self.prefix.as_deref().unwrap_or_default().as_bytes();
        let new_prefix = self.new_name.as_ref().map_or(prefix, String::as_bytes);
        let (databases, new_database) = (&self.database, self.to_database);
        let selection = KeySelection { prefix, new_prefix, databases, new_database };
        let restore = KeyRestore { copy, selection, replace: self.replace };
        match redis {
            Some(redis) => restore.redis(redis),
            None if self.consul => restore.consul(),
            None => restore.etcd(),
        }
    }

    /// Also returns the time of the data, and the arguments that choose it again.
    fn create_member(
        &self,
        options: BackupRestore,
    ) -> Result<(RestoredBackup, String, String), Failure> {
        if let Some(moment) = self.moment()? {
            let choice = moment.choose()?;
            let (mut bar, all_bytes) = (Bar::new("replaying"), choice.log_bytes());
            let restored = restore_moment(&choice, options, &mut |done| bar.show(done, all_bytes));
            let restored = restored.map_err(|error| restore_failure(&self.backup, error))?;
            let time = time_text(choice.plan.cut().time_ms);
            let source = format!(
                "{} --at {time}{}",
                self.backup,
                if self.partial { " --partial" } else { "" }
            );
            return Ok((restored, time, source));
        }
        let (reader, path, bytes) = open(&self.backup, self.key_file.read()?)?;
        let (taken, mut bar) = (time_of(&reader.manifest), Bar::new("restoring"));
        warn_if_stale(&reader.manifest);
        let restored = restore_backup(reader, options, &mut |done| bar.show(done, bytes));
        Ok((restored.map_err(|error| restore_failure(&path, error))?, taken, path))
    }

    fn restore_member(&self) -> Outcome {
        // Otherwise the freed buffers of pieces stay resident between the records of files.
        allocator::give_back_at_once();
        allocator::avoid_huge_pages_if_tight(0);
        let member = self.member.options()?;
        let has_peers = member.initial_cluster.iter().any(|(name, _)| *name != member.name);
        let time = self.restore_time.map_or_else(|| choose_time(&member), Ok)?;
        start_log();
        let mut options = BackupRestore::new(member, time);
        options.without_auth = self.without_auth;
        options.keep_records = self.keep_records;
        options.as_copy = self.copy;
        let (restored, taken, path) = self.create_member(options)?;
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

const MEMBER_FLAGS: [&str; 6] =
    ["data", "name", "initial_cluster", "restore_time", "without_auth", "copy"];
