//! The command line, one file per command. This file dispatches to them and sets the exit code.
//!
//! Every command has an example in its help. An error is one line on stderr that says what to do.

mod access;
mod access_keys;
mod admin_api;
mod alerts;
mod auth;
mod background;
mod backup;
mod can_stop;
mod certificates;
mod child;
mod client_config;
mod command_guard;
mod compact;
mod connect;
mod connection_flags;
mod consensus;
mod counter;
mod dates;
mod deleted;
mod denied;
mod doctor;
mod elect;
mod etcd;
mod explain;
mod failure;
mod feeds;
mod files;
mod gateway;
mod generate;
mod get;
mod give_up;
mod grammar;
mod health;
mod http;
mod id;
mod import;
mod job_help;
mod jobs;
mod join_tokens;
mod key_service;
mod lease;
mod lock;
mod member;
mod member_move;
mod mesh;
mod minio;
mod moving;
mod open_files;
mod output;
mod parse;
mod partitions;
mod pipeline;
mod progress;
mod promote;
mod put;
mod queues;
mod quota;
mod recover;
mod redis;
mod restore;
mod run;
mod run_flags;
mod running_job;
mod server;
mod services;
mod signals;
mod site;
mod snapshot;
mod source_tls;
mod sql;
mod status;
mod stdin;
mod store_flags;
mod streaming;
mod summary;
mod systemd;
mod table;
mod task_output;
mod tasks;
mod teams;
mod threads;
mod topics;
mod txn;
mod up;
mod upgrade;
mod watch;
mod work;
mod worker;
mod workflows;
mod xds;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::sync::LazyLock;

use clap::{Args, Parser, Subcommand};
use synod_base::version::Build;

use crate::allocator;
use failure::Failure;

/// How a command ends.
type Outcome = Result<(), Failure>;

/// One replicated server for the clients of etcd, Redis, Kafka, S3 and Consul, with MySQL sharding,
/// tables, locks, task queues, a gateway and MapReduce.
#[derive(Parser, Debug)]
#[command(name = "synod", version = VERSION.as_str(), after_help = EXAMPLES)]
#[command(max_term_width = grammar::HELP_WIDTH)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

static VERSION: LazyLock<String> = LazyLock::new(|| Build::current().to_string());

const EXAMPLES: &str = "Examples:
  synod up                                 start a local node with data in ./synod-data
  synod put greeting hello                 then: synod get greeting
  synod run wordcount *.txt --output out   count words (no server needed)

Collections share the verbs create, list, describe, alter and delete. Every report takes --json.
Connection flags such as --endpoints and --user can come before or after the command.

Exit codes: 0 success, 1 failure, 2 usage error; 130 if Ctrl-C interrupted a job or the wait for a
lock. When `synod lock` runs a command, it exits with that command's exit code.";

/// Adds the flags, the help and the subcommands of one top-level command.
type Definition = fn(clap::Command) -> clap::Command;

/// Declares the top-level commands.
macro_rules! commands {
    ($($name:literal => $variant:ident($arguments:ty),)*) => {
        #[derive(Subcommand, Debug)]
        enum Command {
            $(#[command(name = $name)] $variant($arguments),)*
        }

        /// An invocation builds only the command that it names, because building all of them is slow.
        const DEFINITIONS: &[(&str, Definition)] = &[$(($name, <$arguments>::augment_args),)*];

        impl Command {
            fn run(self) -> Outcome {
                match self {
                    $(Command::$variant(command) => command.run(),)*
                }
            }
        }
    };
}

commands! {
    "up" => Up(up::Up),
    "server" => Server(server::ServerCommand),
    "etcd" => Etcd(etcd::Etcd),
    "minio" => Minio(minio::Minio),
    "run" => Run(run::Run),
    "streaming" => Streaming(streaming::Streaming),
    "hadoop" => Hadoop(streaming::Hadoop),
    "pipeline" => Pipeline(pipeline::Pipeline),
    "jobs" => Jobs(jobs::Jobs),
    "worker" => Worker(worker::Worker),
    "put" => Put(put::Put),
    "get" => Get(get::Get),
    "del" => Del(get::Del),
    "watch" => Watch(watch::Watch),
    "txn" => Txn(txn::Txn),
    "compact" => Compact(compact::Compact),
    "leases" => Lease(lease::Lease),
    "lock" => Lock(lock::Lock),
    "counters" => Counter(counter::CounterCommand),
    "ids" => Id(id::Id),
    "tasks" => Tasks(tasks::Tasks),
    "work" => Work(work::Work),
    "workflows" => Workflows(workflows::WorkflowsCommand),
    "services" => Services(services::Services),
    "gateway" => Gateway(Box<gateway::GatewayCommand>),
    "mesh" => Mesh(Box<mesh::Mesh>),
    "xds" => Xds(xds::Xds),
    "elect" => Elect(elect::Elect),
    "tables" => Table(table::TableCommand),
    "topics" => Topics(topics::Topics),
    "feeds" => Feeds(feeds::Feeds),
    "files" => Files(files::FileCommands),
    "access-keys" => AccessKeys(access_keys::AccessKeys),
    "certificates" => Certificates(certificates::Certificates),
    "join-tokens" => JoinTokens(join_tokens::JoinTokens),
    "sql" => Sql(sql::Sql),
    "redis" => Redis(redis::Redis),
    "sites" => Site(site::Site),
    "locate" => Locate(partitions::Locate),
    "rebalance" => Rebalance(partitions::Rebalance),
    "ring" => Ring(partitions::RingCommand),
    "members" => Member(member::MemberCommand),
    "consensus" => Consensus(consensus::Consensus),
    "quotas" => Quota(quota::Quota),
    "backups" => Backup(backup::Backup),
    "snapshots" => Snapshot(snapshot::Snapshot),
    "restore" => Restore(restore::Restore),
    "promote" => Promote(promote::Promote),
    "recover" => Recover(recover::Recover),
    "give-up" => GiveUp(give_up::GiveUp),
    "import" => Import(import::Import),
    "move" => Move(Box<moving::Move>),
    "teams" => Teams(teams::Teams),
    "users" => Users(auth::Users),
    "roles" => Roles(auth::Roles),
    "auth" => Auth(auth::Auth),
    "status" => Status(status::Status),
    "health" => Health(health::Health),
    "can-stop" => CanStop(can_stop::CanStop),
    "upgrade" => Upgrade(upgrade::Upgrade),
    "alerts" => Alerts(alerts::AlertsCommand),
    "doctor" => Doctor(doctor::Doctor),
    "explain" => Explain(explain::Explain),
    "generate" => Generate(generate::Generate),
}

/// Does what the arguments say.
pub fn main(arguments: Vec<OsString>) -> ExitCode {
    let arguments = match as_synod(arguments) {
        Ok(arguments) => arguments,
        Err(failure) => return failure.report(),
    };
    let arguments = connection_flags::after_command(arguments);
    // A node may be about to create that file.
    let is_node =
        |name: &OsString| matches!(name.to_str(), Some("server" | "up" | "etcd" | "minio"));
    let configured =
        if arguments.get(1).is_some_and(is_node) { Ok(()) } else { client_config::apply() };
    // A proxy runs beside every instance. Parsing its flags would already touch several huge pages.
    if arguments.get(1).is_some_and(|name| name == "mesh") {
        allocator::avoid_huge_pages();
    }
    let arguments = table::resolve_key_flag(arguments);
    let cli = match grammar::parse(arguments.clone()) {
        Ok(cli) => cli,
        Err(error) => return failure::wrong_use(&error),
    };
    // The file may have been lost with the data directory that is being restored.
    if let Err(failure) = configured
        && !cli.command.is_offline_recovery()
    {
        return failure.report();
    }
    if let Err(error) = synod_net::cores::configured_cores() {
        return Failure::WrongUse(error.to_string()).report();
    }
    if cli.command.only_runs_jobs() {
        allocator::give_back_at_once();
    }
    if cli.command.opens_many_files() {
        open_files::raise_limit();
    }
    let outcome = cli.command.run().map_err(|failure| denied::explain(failure, arguments));
    outcome.map_or_else(Failure::report, |()| ExitCode::SUCCESS)
}

impl Command {
    /// Whether jobs are all that the process does, if it does any.
    fn only_runs_jobs(&self) -> bool {
        use Command::{Hadoop, Pipeline, Run, Streaming, Worker};
        matches!(self, Run(_) | Streaming(_) | Hadoop(_) | Pipeline(_) | Worker(_))
    }

    /// Whether it works on backups or data directories, and connects to no node.
    fn is_offline_recovery(&self) -> bool {
        matches!(self, Command::Restore(_) | Command::Recover(_))
            || matches!(self, Command::Backup(backup) if backup.is_offline())
    }

    /// Whether it serves, or runs tasks.
    fn opens_many_files(&self) -> bool {
        use Command::{Backup, Etcd, Gateway, Mesh, Minio, Server, Up};
        // A command under `synod up` keeps the user's limit.
        self.only_runs_jobs()
            || matches!(self, Up(up) if !up.has_command())
            || matches!(self, Server(_) | Etcd(_) | Minio(_))
            || matches!(self, Backup(_) | Gateway(_) | Mesh(_))
    }
}

/// Called by the name of a program whose place it takes, the arguments are those of that program:
/// `etcd` is `synod etcd`, and `minio` is `synod minio`; `hadoop`, `mapred` and `hdfs` are `synod hadoop`.
fn as_synod(mut arguments: Vec<OsString>) -> Result<Vec<OsString>, Failure> {
    let called = arguments.first().and_then(|path| Path::new(path).file_stem());
    let command = called.and_then(|name| match name.to_str() {
        Some("etcd") => Some("etcd"),
        Some("minio") => Some("minio"),
        Some("hadoop" | "mapred" | "hdfs") => Some("hadoop"),
        _ => None,
    });
    if let Some(command) = command {
        arguments.splice(0..1, ["synod".into(), command.into()]);
    }
    // MinIO's image also takes a command that starts with the program's name.
    if command == Some("minio") && arguments.get(2).is_some_and(|word| word == "minio") {
        arguments.remove(2);
    }
    if arguments.get(1).is_some_and(|command| command == "etcd") {
        let rest = arguments.split_off(2);
        arguments.extend(etcd::arguments(rest)?);
    }
    Ok(arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_are_well_formed() {
        grammar::command().debug_assert();
    }

    #[test]
    fn a_binary_called_etcd_takes_etcds_arguments() {
        let arguments = ["/usr/bin/etcd", "-name", "a", "--data-dir=b"].map(OsString::from);
        let read = as_synod(arguments.to_vec()).unwrap();
        assert_eq!(read, ["synod", "etcd", "--name=a", "--data-dir=b"].map(OsString::from));
    }
    #[test]
    fn a_binary_called_hadoop_takes_hadoops_arguments() {
        for name in ["hadoop", "/opt/bin/mapred", "hdfs"] {
            let read = as_synod([name, "version"].map(OsString::from).to_vec()).unwrap();
            assert_eq!(read, ["synod", "hadoop", "version"].map(OsString::from));
        }
        let words = ["synod", "streaming", "-help", "-D", "a=b", "--check"].map(OsString::from);
        assert!(Cli::try_parse_from(words).is_ok());
    }
}
