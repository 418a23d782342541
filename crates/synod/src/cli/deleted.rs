//! What `synod tables` and `synod topics` share: `list --deleted`, `undelete` and `delete --purge`.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use serde_json::json;
use synod::client::Remote;
use synod::tables::{Ask, DeletedTable, GroupId, TOPIC_PREFIX, TableError, Tables};

use super::Outcome;
use super::connect::Cluster;
use super::dates::Date;
use super::failure::{Failure, is_failed_login};
use super::output::{plain, print_objects, print_table, size};
use super::partitions::heading;
use super::upgrade::explain_older_node;

#[derive(Clone, Copy)]
pub enum Kind {
    Table,
    Topic,
}

#[derive(Args, Debug)]
pub struct Undelete {
    /// The name that it had
    name: String,
    /// Its ID in `list --deleted`, if several had this name [default: the one deleted last]
    #[arg(long)]
    id: Option<u32>,
    /// If the name is in use again, delete what has it in the same step; stop a topic's Kafka clients first
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Args, Debug)]
pub struct PurgeFlags {
    /// Remove it for good, so that it cannot be undeleted; also works if it is already deleted
    #[arg(long)]
    purge: bool,
    /// Purge only the deleted one with this ID in `list --deleted`
    #[arg(long, requires = "purge")]
    id: Option<u32>,
}

impl Kind {
    pub fn noun(self) -> &'static str {
        match self {
            Kind::Table => "table",
            Kind::Topic => "topic",
        }
    }

    pub fn catalog_name(self, name: &str) -> String {
        match self {
            Kind::Table => name.into(),
            Kind::Topic => format!("{TOPIC_PREFIX}{name}"),
        }
    }

    /// The deleted ones of this kind, under the names that users know.
    async fn deleted(self, remote: &Remote) -> Result<Vec<DeletedTable>, Failure> {
        let mut all = remote.deleted_tables().await.map_err(explain_older_node)?;
        all.retain(|own| own.name.starts_with(TOPIC_PREFIX) == matches!(self, Kind::Topic));
        all.iter_mut().for_each(|own| own.name = own.name.replace(TOPIC_PREFIX, ""));
        Ok(all)
    }

    fn not_kept(self, name: &str, id: Option<u32>) -> Failure {
        let (noun, id) = (self.noun(), id.map(|id| format!(" with ID {id}")).unwrap_or_default());
        Failure::Failed(format!(
            "no deleted {noun} {name:?}{id} is kept; see `synod {noun}s list --deleted`"
        ))
    }
}

pub async fn list(kind: Kind, cluster: &Cluster, as_json: bool) -> Outcome {
    let all = kind.deleted(&cluster.connect()?).await?;
    if as_json {
        return print_objects(all.into_iter().map(|own| {
            json!({
                "name": own.name, "id": own.id.0, "bytes": own.bytes,
                "deleted_ms": own.deleted_ms, "purge_ms": own.purge_ms,
            })
        }));
    }
    let mut lines = heading(&format!("{} ID SIZE DELETED EXPIRES", kind.noun().to_uppercase()));
    for DeletedTable { name, id, bytes, deleted_ms, purge_ms, .. } in all {
        let [deleted, expires] =
            [deleted_ms, purge_ms].map(|time| Date::of(Duration::from_millis(time)).for_programs());
        let bytes = bytes.map_or("?".into(), size);
        lines.push(vec![plain(&name), id.0.to_string(), bytes, deleted, expires]);
    }
    Ok(print_table(&mut io::stdout().lock(), &lines)?)
}

impl Undelete {
    pub async fn run(self, kind: Kind) -> Outcome {
        let (Undelete { name, id, replace, cluster }, noun) = (self, kind.noun());
        let ask = Ask::Undelete { table: kind.catalog_name(&name), id: id.map(GroupId), replace };
        match cluster.connect()?.ask(ask).await {
            Ok(_) => Ok(writeln!(io::stdout(), "{noun} {name} undeleted")?),
            Err(TableError::NoSuchTable(_)) => Err(kind.not_kept(&name, id)),
            Err(TableError::Exists(_)) => Err(Failure::Failed(format!(
                "another {noun} is named {name} now; with --replace, that one is deleted, and can \
                 be undeleted in turn"
            ))),
            Err(error) => Err(explain_older_node(error)),
        }
    }
}

impl PurgeFlags {
    /// Runs `delete`, which returns what it has done, and purges if that is wanted.
    pub async fn run(
        self,
        kind: Kind,
        name: &str,
        remote: &Remote,
        delete: impl Future<Output = Result<&'static str, Failure>>,
    ) -> Outcome {
        let result = match self.purge {
            true => self.delete_and_purge(kind, name, remote, delete).await?,
            false => delete_and_warn(kind, name, remote, delete).await?,
        };
        Ok(writeln!(io::stdout(), "{} {name} {result}", kind.noun())?)
    }

    /// It purges a single one: the user may be clearing the name to undelete another.
    async fn delete_and_purge(
        self,
        kind: Kind,
        name: &str,
        remote: &Remote,
        delete: impl Future<Output = Result<&'static str, Failure>>,
    ) -> Result<&'static str, Failure> {
        // This comes first, so that nothing is deleted for a user who may not purge.
        let mut kept = kind.deleted(remote).await?;
        kept.retain(|own| own.name == name && self.id.is_none_or(|id| id == own.id.0));
        let table = kind.catalog_name(name);
        let current = match remote.describe_table(&table).await {
            Err(TableError::NoSuchTable(_)) => None,
            found => self.id.is_none().then_some(found?.id()),
        };
        let id = match (current, &kept[..]) {
            (Some(id), _) => delete.await.map(|_| id)?,
            (None, [only]) => only.id,
            (None, []) if self.id.is_some() => return Err(kind.not_kept(name, self.id)),
            (None, []) => return delete.await,
            (None, several) => {
                let ids = Vec::from_iter(several.iter().map(|own| own.id.0.to_string())).join(", ");
                let noun = kind.noun();
                return Err(Failure::Failed(format!(
                    "several deleted {noun}s are named {name}; choose one with --id: {ids}"
                )));
            }
        };
        match remote.purge_table(&table, id).await {
            // It was not kept.
            Ok(()) | Err(TableError::NoSuchTable(_)) => Ok("purged"),
            Err(error) => Err(error.into()),
        }
    }
}

/// Runs `delete`, and warns if there is no way back.
async fn delete_and_warn(
    kind: Kind,
    name: &str,
    remote: &Remote,
    delete: impl Future<Output = Result<&'static str, Failure>>,
) -> Result<&'static str, Failure> {
    let found = match remote.describe_table(&kind.catalog_name(name)).await {
        Err(error) if is_failed_login(&error) => return Err(error.into()),
        found => found,
    };
    let result = delete.await?;
    // A user who may delete may not have the right to either lookup.
    if let (Ok(table), Ok(kept)) = (found, remote.deleted_tables().await)
        && kept.iter().all(|own| own.id != table.id())
    {
        eprintln!(
            "synod: {} {name} was not kept, and cannot be undeleted; see docs/operations/undelete.md",
            kind.noun()
        );
    }
    Ok(result)
}
