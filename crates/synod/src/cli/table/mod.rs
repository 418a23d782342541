//! `synod tables`: its commands, and those among them that are one request. Where partitions lie is the
//! matter of `../partitions`.

pub mod alter;
mod create;
mod export;
pub mod import;
mod indexes;
mod read;
mod show;
mod txn;

use std::io::Write;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use synod::tables::{MAX_VALUE_BYTES, TableError, Tables};

use super::Outcome;
use super::connect::{Cluster, block_on};
use super::deleted::{Kind, PurgeFlags, Undelete};
use super::{parse, stdin};

pub use import::{first_error, resolve_key_flag, write_rows_once};
pub use indexes::build_index;

/// Manage tables, whose rows are partitioned across the nodes
#[derive(Args, Debug)]
#[command(
    after_help = "A key is an integer ID, such as 42, or a string. IDs sort numerically, before all strings.

Examples:
  synod tables create users --by range
  synod tables put users 42 ann@example.org
  synod tables scan users --from 1 --to 100"
)]
pub struct TableCommand {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    Create(create::Create),
    Alter(alter::Alter),
    List(show::List),
    Describe(show::Show),
    /// Delete a table and all its rows; `del` deletes one row
    #[command(after_help = "It can be undeleted for a day, or for the servers' --keep-deleted.
That needs a finished upgrade to 0.4.0 (see `synod upgrade`).
The table `redis` cannot be undeleted.

Examples:
  synod tables delete users
  synod tables delete users --purge")]
    Delete {
        /// Succeed if the table does not exist
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        purge: PurgeFlags,
        #[command(flatten)]
        named: Named,
    },
    /// Restore a deleted table with its rows and settings
    #[command(
        after_help = "Examples:\n  synod tables list --deleted\n  synod tables undelete users"
    )]
    Undelete(Undelete),
    /// Write a row
    #[command(after_help = "Examples:
  synod tables put users 42 ann@example.org
  synod tables put holds seat-7 ann --ttl 10m
  synod tables put photos 42 - < ann.jpg    read the value from standard input")]
    Put {
        /// Delete the row after this time
        #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
        ttl: Option<Duration>,
        #[command(flatten)]
        row: Row,
        /// Value, or `-` to read it from standard input
        #[arg(allow_negative_numbers = true, help_heading = None::<&str>)]
        value: String,
    },
    Get(read::Get),
    /// Delete a row and print the number of rows deleted
    #[command(after_help = "Example:\n  synod tables del users 42")]
    Del(Row),
    Scan(read::Scan),
    Indexes(indexes::Indexes),
    Txn(txn::Transact),
    /// Split a range at a key; the split remains until it is merged manually
    #[command(after_help = "Example:\n  synod tables split users 1000")]
    Split(Row),
    /// Merge the range that starts at a key into the preceding range
    #[command(after_help = "Example:\n  synod tables merge users 1000")]
    Merge(Row),
    Export(export::Export),
    Import(import::Import),
}

#[derive(Args, Debug)]
struct Named {
    /// Table name
    table: String,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Args, Debug)]
struct Row {
    /// Table name
    table: String,
    /// Row key (an integer ID or a string)
    key: String,
    #[command(flatten)]
    cluster: Cluster,
}

impl TableCommand {
    pub fn run(self) -> Outcome {
        block_on(Box::pin(self.command.run()))
    }
}

impl Command {
    async fn run(self) -> Outcome {
        let line = match self {
            Command::Create(command) => return command.run().await,
            Command::Alter(command) => return command.run().await,
            Command::List(command) => return command.run().await,
            Command::Describe(command) => return command.run().await,
            Command::Get(command) => return command.run().await,
            Command::Scan(command) => return command.run().await,
            Command::Indexes(command) => return command.run().await,
            Command::Txn(command) => return command.run().await,
            Command::Import(command) => return command.run().await,
            Command::Export(command) => return command.run().await,
            Command::Undelete(command) => return command.run(Kind::Table).await,
            Command::Delete { if_exists, purge, named: Named { table, cluster } } => {
                let remote = cluster.connect()?;
                let delete = Box::pin(async {
                    match remote.remove_table(&table).await {
                        Err(TableError::NoSuchTable(_)) if if_exists => Ok("does not exist"),
                        removed => Ok(removed.map(|()| "removed")?),
                    }
                });
                return purge.run(Kind::Table, &table, &remote, delete).await;
            }
            Command::Put { row: Row { table, key, cluster }, value, ttl } => {
                let value = match value.as_str() {
                    "-" => stdin::read("the value", MAX_VALUE_BYTES)?,
                    _ => value.into_bytes(),
                };
                let remote = cluster.connect()?;
                match ttl {
                    Some(ttl) => remote.put_row_with_ttl(&table, key, value, ttl).await?,
                    None => remote.put_row(&table, key, value).await?,
                }
                "OK".to_owned()
            }
            Command::Del(Row { table, key, cluster }) => {
                let result = cluster.connect()?.transact(&table, txn::deletion(&key)).await?;
                u8::from(result.succeeded).to_string()
            }
            Command::Split(Row { table, key, cluster }) => {
                let remote = cluster.connect()?;
                show::headline(&with_retries(|| remote.split(&table, key.as_str())).await?)
            }
            Command::Merge(Row { table, key, cluster }) => {
                let remote = cluster.connect()?;
                show::headline(&with_retries(|| remote.merge(&table, key.as_str())).await?)
            }
        };
        Ok(writeln!(std::io::stdout(), "{line}")?)
    }
}

/// Asks again, for a while, as long as nothing has happened and another try may help.
pub async fn with_retries<T, F>(ask: impl Fn() -> F) -> Result<T, TableError>
where
    F: Future<Output = Result<T, TableError>>,
{
    let began = Instant::now();
    loop {
        match ask().await {
            Err(TableError::Unavailable(_)) if began.elapsed() < RETRY_TIMEOUT => {
                tokio::time::sleep(PAUSE).await;
            }
            answer => return answer,
        }
    }
}

/// Enough for an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(100);
