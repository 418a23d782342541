//! `synod tables indexes`: creates, lists and deletes secondary indexes. `read.rs` scans them.

use std::io::Write;

use clap::{Args, Subcommand};
use serde_json::json;
use synod::client::Remote;
use synod::tables::{Index, TableError, Tables};

use super::{Named, with_retries};
use crate::cli::Outcome;
use crate::cli::failure::Failure;
use crate::cli::output::{print_objects, print_table};
use crate::cli::partitions::heading;

/// Manage the indexes on fields of JSON rows
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod tables indexes create devices by-owner owner seen
  synod tables scan devices --index by-owner --equal ann")]
pub struct Indexes {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Create an index, and wait until it has all rows; the table keeps serving
    #[command(after_help = "The build continues if this command is interrupted.

Examples:
  synod tables indexes create devices by-owner owner seen
  synod tables indexes create users by-city /address/city")]
    Create {
        /// If the index exists with these fields, only wait for it
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        named: Named,
        /// Index name
        #[arg(help_heading = None::<&str>)]
        name: String,
        /// Name of a field, or a JSON Pointer; rows sort by the first, then by the second
        #[arg(required = true, value_name = "FIELD", help_heading = None::<&str>)]
        fields: Vec<String>,
    },
    /// List the indexes of a table
    #[command(after_help = "Example:\n  synod tables indexes list devices")]
    List {
        /// Print one JSON object per index
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        named: Named,
    },
    /// Delete an index; the rows stay
    #[command(after_help = "Example:\n  synod tables indexes delete devices by-owner")]
    Delete {
        /// Succeed if the index does not exist
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        named: Named,
        /// Index name
        #[arg(help_heading = None::<&str>)]
        name: String,
    },
}

impl Indexes {
    pub async fn run(self) -> Outcome {
        let line = match self.command {
            Command::Create { if_not_exists, named: Named { table, cluster }, name, fields } => {
                let remote = cluster.connect()?;
                let exists = remote.list_indexes(&table).await?.iter().any(|old| old.name == name);
                if exists && !if_not_exists {
                    return Err(Failure::Failed(format!(
                        "index {name} already exists; use --if-not-exists to wait for its build"
                    )));
                }
                for field in
                    fields.iter().filter(|field| field.contains('.') && !field.starts_with('/'))
                {
                    let pointer = field.replace('.', "/");
                    eprintln!(
                        "synod: {field} is taken as one name; for a nested field, write /{pointer}"
                    );
                }
                build_index(&remote, &table, &name, &fields).await?;
                format!("index {name} of table {table} is ready")
            }
            Command::List { json, named: Named { table, cluster } } => {
                return print_list(&cluster.connect()?.list_indexes(&table).await?, json);
            }
            Command::Delete { if_exists, named: Named { table, cluster }, name } => {
                match cluster.connect()?.remove_index(&table, &name).await {
                    Err(TableError::NoSuchIndex(_)) if if_exists => {
                        format!("index {name} of table {table} does not exist")
                    }
                    removed => {
                        removed.map(|()| format!("index {name} of table {table} removed"))?
                    }
                }
            }
        };
        Ok(writeln!(std::io::stdout(), "{line}")?)
    }
}

/// Creates an index unless an equal one exists, and waits for it, also through an election.
pub async fn build_index(remote: &Remote, table: &str, name: &str, fields: &[String]) -> Outcome {
    let fields = Vec::from_iter(fields.iter().map(String::as_str));
    let create = || Box::pin(remote.create_index(table, name, &fields));
    match with_retries(create).await {
        // It is safe to repeat. If that fails too, the first outcome is still unknown.
        Err(unknown @ TableError::Unknown(_)) => {
            let repeated = with_retries(create).await;
            Ok(repeated.map_err(|error| match error {
                TableError::Unavailable(_) => unknown,
                other => other,
            })?)
        }
        result => Ok(result?),
    }
}

fn print_list(indexes: &[Index], as_json: bool) -> Outcome {
    if as_json {
        return print_objects(indexes.iter().map(|Index { name, fields, is_ready, obstacle, .. }| {
            json!({ "name": name, "fields": fields, "ready": is_ready, "obstacle": obstacle })
        }));
    }
    let mut lines = heading("INDEX FIELDS STATE");
    for index in indexes {
        let state = match (index.is_ready, &index.obstacle) {
            (true, _) => "ready",
            (false, None) => "building",
            (false, Some(_)) => "waits for quota",
        };
        lines.push(vec![index.name.clone(), index.fields.join(" "), state.into()]);
    }
    Ok(print_table(&mut std::io::stdout(), &lines)?)
}
