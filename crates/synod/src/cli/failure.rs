//! How a command fails: one line that says what to do, and an exit code.

use std::process::ExitCode;

use clap::error::ErrorKind;
use synod::client::{Advice, ClientError, OwnershipError, RequestError};
use synod::jobs::JobError;
use synod::kv::Refusal;
use synod::server::{RestoreFailure, SaveError, ServerError, SnapshotError};
use synod::tables::TableError;
use synod_state::auth::AuthRefusal;

/// Why a command did not do what it was asked.
#[derive(Debug)]
pub enum Failure {
    /// It failed: exit code 1.
    Failed(String),
    /// It was used wrongly: exit code 2.
    WrongUse(String),
    /// Nothing to say; end with this code.
    Code(u8),
}

impl Failure {
    /// A transaction's condition was false, and the script has asked to be told.
    pub const FALSE_CONDITION: Failure = Failure::Code(3);

    /// Prints the line; the exit code.
    pub fn report(self) -> ExitCode {
        match self {
            Failure::Failed(line) => {
                eprintln!("synod: {}{}", one_line(&line), login_hint(&line));
                ExitCode::from(1)
            }
            Failure::WrongUse(line) => {
                eprintln!("synod: {}", one_line(&line));
                ExitCode::from(2)
            }
            Failure::Code(code) => ExitCode::from(code),
        }
    }
}

/// Arguments that clap refuses, on one line; or the help that was asked for.
pub fn wrong_use(error: &clap::Error) -> ExitCode {
    let asks_for_help = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
    let help_is_due = error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    if asks_for_help || help_is_due {
        // A closed pipe is no reason to say more.
        drop(error.print());
        return if asks_for_help { ExitCode::SUCCESS } else { ExitCode::from(2) };
    }
    let text = error.to_string();
    let mut paragraphs = text.trim_start_matches("error: ").split("\n\n");
    let what = one_line(paragraphs.next().unwrap_or_default());
    let tip = text.lines().find_map(|line| line.trim().strip_prefix("tip: "));
    let tip = tip.map(|tip| format!("; {tip}")).unwrap_or_default();
    Failure::WrongUse(format!("{what}{tip}; see `{} --help`", command_of(&text))).report()
}

/// `synod leases create` out of the usage line of a clap error.
fn command_of(text: &str) -> String {
    let usage = text.lines().find_map(|line| line.strip_prefix("Usage: ")).unwrap_or("synod");
    let is_name = |word: &&str| word.chars().all(|c| c.is_ascii_lowercase() || c == '-');
    let words: Vec<&str> =
        usage.split(' ').take_while(is_name).take_while(|word| !word.starts_with('-')).collect();
    words.join(" ")
}

/// Whether the server has rejected the password. Each further request would be another failed login.
pub fn is_failed_login(error: &dyn std::fmt::Display) -> bool {
    error.to_string().ends_with(&AuthRefusal::Failed.to_string())
}

/// etcd's message for a missing login does not say what is wrong. Every feature's error can wrap it.
fn login_hint(line: &str) -> &'static str {
    match line.rsplit(": ").next() {
        Some("user name is empty") => "; authentication is enabled, so log in with --user",
        _ => "",
    }
}

fn one_line(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ")
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let hint = match (&error, error.advice()) {
            (ClientError::Unreachable { reason, .. }, _) if reason.contains("certificate") => {
                "; see --cacert, --cert and --key"
            }
            (ClientError::Unreachable { .. }, _) => {
                "; start a node with `synod up`, or specify another with --endpoints"
            }
            (ClientError::ConnectionLost { reason, .. }, _) if reason.contains("uses TLS") => {
                "; give its CA with --cacert"
            }
            (_, Advice::ReadFirst) => {
                "; the request may have been applied, so check before retrying"
            }
            (_, Advice::Retry | Advice::Wait) => "; the request was not applied, try again",
            (_, Advice::GoElsewhere) => {
                "; the request was not applied, try again or specify another node with \
                 --endpoints"
            }
            (ClientError::Request(error), Advice::Stop | Advice::Fix) => fix_of(error),
            (_, Advice::Stop | Advice::Fix) => "",
        };
        Failure::Failed(format!("{error}{hint}"))
    }
}

/// What to change before the same request can succeed.
fn fix_of(error: &RequestError) -> &'static str {
    match error {
        RequestError::Refused(refusal) => match refusal {
            Refusal::EmptyKey => "; specify a key",
            Refusal::Compacted { .. } => "; specify a later revision",
            Refusal::FutureRevision { .. } => "; specify an existing revision, see `synod status`",
            Refusal::LeaseNotFound => {
                "; it may have expired or been revoked, create a new one with `synod leases create`"
            }
            Refusal::TooManyOps => "; split it into smaller transactions",
            Refusal::DuplicateKey => "; write each key only once per transaction",
            _ => "",
        },
        RequestError::TooLarge => "; the default request size limit is 1.5 MiB",
        RequestError::DiskFull => {
            "; free up disk space on the servers, or look for a stalled feed in `synod feeds list` or a \
             full team in `synod teams list`"
        }
        RequestError::MemberNotFound => "; see `synod members list`",
        RequestError::Unsteady => "; retry in a few seconds, see `synod status`",
        RequestError::NotEnoughMembers => "; start the other members first, see `synod status`",
        _ => "",
    }
}

impl From<TableError> for Failure {
    fn from(error: TableError) -> Self {
        let hint = match error {
            TableError::NoSuchTable(_) => "; see `synod tables list`",
            TableError::NoSuchIndex(_) => "; see `synod tables indexes list`",
            TableError::CrossPartition(_) => "; keep the keys in one partition, see `synod locate`",
            TableError::Unknown(_) => "; check whether it was applied before retrying",
            _ => "",
        };
        Failure::Failed(format!("{error}{hint}"))
    }
}

impl From<OwnershipError> for Failure {
    fn from(error: OwnershipError) -> Self {
        match error {
            OwnershipError::Client(error) => error.into(),
            other => Failure::Failed(format!("{other}; run the command again")),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            // The reader of our output has seen enough.
            std::io::ErrorKind::BrokenPipe => Failure::Code(0),
            _ => Failure::Failed(error.to_string()),
        }
    }
}

impl From<JobError> for Failure {
    fn from(error: JobError) -> Self {
        match error {
            JobError::BadSpec { .. } | JobError::UnknownJob { .. } => {
                Failure::WrongUse(error.to_string())
            }
            _ => Failure::Failed(error.to_string()),
        }
    }
}

impl From<ServerError> for Failure {
    fn from(error: ServerError) -> Self {
        match error {
            ServerError::Options(error) => Failure::WrongUse(error.to_string()),
            error => Failure::Failed(error.to_string()),
        }
    }
}

impl From<synod_server::ConfigError> for Failure {
    fn from(error: synod_server::ConfigError) -> Self {
        match error {
            synod_server::ConfigError::HostName(_) => Failure::Failed(error.to_string()),
            _ => Failure::WrongUse(error.to_string()),
        }
    }
}

impl From<RestoreFailure> for Failure {
    fn from(error: RestoreFailure) -> Self {
        match error {
            RestoreFailure::Options(error) => Failure::WrongUse(error.to_string()),
            error => Failure::Failed(error.to_string()),
        }
    }
}

impl From<SnapshotError> for Failure {
    fn from(error: SnapshotError) -> Self {
        Failure::Failed(error.to_string())
    }
}

impl From<SaveError> for Failure {
    fn from(error: SaveError) -> Self {
        match error {
            SaveError::Client(error) => error.into(),
            error => Failure::Failed(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_is_read_from_a_usage_line() {
        let text = "error: x\n\nUsage: synod leases create [OPTIONS] <SECONDS>\n";
        assert_eq!(command_of(text), "synod leases create");
        assert_eq!(command_of("error: x\n\nUsage: synod up --nodes <N>"), "synod up");
    }

    #[test]
    fn a_failure_is_one_line() {
        assert_eq!(one_line("a\n   b\tc\n"), "a b c");
    }
}
