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

use clap::{Parser, Subcommand};
use synod_base::version::Build;

use crate::allocator;
use failure::Failure;

/// How a command ends.
type Outcome = Result<(), Failure>;

/// One replicated server for the clients of etcd, Redis, Kafka, S3 and Consul, with MySQL sharding,
/// tables, locks, task queues, a gateway and MapReduce.
#[derive(Parser, Debug)]
#[command(name = "synod", version = VERSION.as_str(), max_term_width = 100, after_help = EXAMPLES)]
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

#[derive(Subcommand, Debug)]
enum Command {
    Up(up::Up),
    Server(server::ServerCommand),
    Etcd(etcd::Etcd),
    Minio(minio::Minio),
    Run(run::Run),
    Streaming(streaming::Streaming),
    Hadoop(streaming::Hadoop),
    Pipeline(pipeline::Pipeline),
    Jobs(jobs::Jobs),
    Worker(worker::Worker),
    Put(put::Put),
    Get(get::Get),
    #[command(aliases = ["delete", "rm"])]
    Del(get::Del),
    Watch(watch::Watch),
    Txn(txn::Txn),
    Compact(compact::Compact),
    #[command(name = "leases")]
    Lease(lease::Lease),
    Lock(lock::Lock),
    #[command(name = "counters")]
    Counter(counter::CounterCommand),
    #[command(name = "ids")]
    Id(id::Id),
    Tasks(tasks::Tasks),
    Work(work::Work),
    Workflows(workflows::WorkflowsCommand),
    Services(services::Services),
    Gateway(Box<gateway::GatewayCommand>),
    Mesh(Box<mesh::Mesh>),
    Xds(xds::Xds),
    Elect(elect::Elect),
    #[command(name = "tables")]
    Table(table::TableCommand),
    Topics(topics::Topics),
    Feeds(feeds::Feeds),
    Files(files::FileCommands),
    AccessKeys(access_keys::AccessKeys),
    Certificates(certificates::Certificates),
    JoinTokens(join_tokens::JoinTokens),
    Sql(sql::Sql),
    Redis(redis::Redis),
    #[command(name = "sites")]
    Site(site::Site),
    Locate(partitions::Locate),
    Rebalance(partitions::Rebalance),
    Ring(partitions::RingCommand),
    #[command(name = "members")]
    Member(member::MemberCommand),
    Consensus(consensus::Consensus),
    #[command(name = "quotas")]
    Quota(quota::Quota),
    #[command(name = "backups")]
    Backup(backup::Backup),
    #[command(name = "snapshots")]
    Snapshot(snapshot::Snapshot),
    Restore(restore::Restore),
    Promote(promote::Promote),
    Recover(recover::Recover),
    GiveUp(give_up::GiveUp),
    Import(import::Import),
    Move(Box<moving::Move>),
    Teams(teams::Teams),
    Users(auth::Users),
    Roles(auth::Roles),
    Auth(auth::Auth),
    Status(status::Status),
    Health(health::Health),
    CanStop(can_stop::CanStop),
    Upgrade(upgrade::Upgrade),
    Alerts(alerts::AlertsCommand),
    Doctor(doctor::Doctor),
    Explain(explain::Explain),
    Generate(generate::Generate),
}

/// Does what the arguments say.
pub fn main(arguments: Vec<OsString>) -> ExitCode {
    let arguments = match as_synod(arguments) {
        Ok(arguments) => arguments,
        Err(failure) => return failure.report(),
    };
    let arguments = connection_flags::after_command(arguments, grammar::command);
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
    let outcome = match cli.command {
        Command::Up(command) => command.run(),
        Command::Server(command) => command.run(),
        Command::Etcd(command) => command.run(),
        Command::Minio(command) => command.run(),
        Command::Run(command) => command.run(),
        Command::Streaming(command) => command.run(),
        Command::Hadoop(command) => command.run(),
        Command::Pipeline(command) => command.run(),
        Command::Jobs(command) => command.run(),
        Command::Worker(command) => command.run(),
        Command::Put(command) => command.run(),
        Command::Get(command) => command.run(),
        Command::Del(command) => command.run(),
        Command::Watch(command) => command.run(),
        Command::Txn(command) => command.run(),
        Command::Compact(command) => command.run(),
        Command::Lease(command) => command.run(),
        Command::Lock(command) => command.run(),
        Command::Counter(command) => command.run(),
        Command::Id(command) => command.run(),
        Command::Tasks(command) => command.run(),
        Command::Workflows(command) => command.run(),
        Command::Work(command) => command.run(),
        Command::Services(command) => command.run(),
        Command::Gateway(command) => command.run(),
        Command::Mesh(command) => command.run(),
        Command::Xds(command) => command.run(),
        Command::Elect(command) => command.run(),
        Command::Table(command) => command.run(),
        Command::Topics(command) => command.run(),
        Command::Files(command) => command.run(),
        Command::AccessKeys(command) => command.run(),
        Command::Certificates(command) => command.run(),
        Command::JoinTokens(command) => command.run(),
        Command::Sql(command) => command.run(),
        Command::Site(command) => command.run(),
        Command::Locate(command) => command.run(),
        Command::Rebalance(command) => command.run(),
        Command::Ring(command) => command.run(),
        Command::Member(command) => command.run(),
        Command::Consensus(command) => command.run(),
        Command::Feeds(command) => command.run(),
        Command::Quota(command) => command.run(),
        Command::Backup(command) => command.run(),
        Command::Snapshot(command) => command.run(),
        Command::Restore(command) => command.run(),
        Command::Promote(command) => command.run(),
        Command::Recover(command) => command.run(),
        Command::GiveUp(command) => command.run(),
        Command::Import(command) => command.run(),
        Command::Move(command) => command.run(),
        Command::Redis(command) => command.run(),
        Command::Teams(command) => command.run(),
        Command::Users(command) => command.run(),
        Command::Roles(command) => command.run(),
        Command::Auth(command) => command.run(),
        Command::Status(command) => command.run(),
        Command::Health(command) => command.run(),
        Command::CanStop(command) => command.run(),
        Command::Upgrade(command) => command.run(),
        Command::Alerts(command) => command.run(),
        Command::Doctor(command) => command.run(),
        Command::Explain(command) => command.run(),
        Command::Generate(command) => command.run(grammar::command()),
    };
    let outcome = outcome.map_err(|failure| denied::explain(failure, arguments));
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
