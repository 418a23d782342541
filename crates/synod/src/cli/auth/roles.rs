//! `synod roles`: roles, and their rights on things by name.

use std::io::{Write, stdout};

use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::json;
use synod::kv::KeyRange;
use synod_proto::authpb::Permission;
use synod_proto::authpb::permission::Type;
use synod_state::auth::{AuthRefusal, ROOT};

use super::client::{AuthClient, AuthError};
use super::resource::{Resource, word};
use super::role_lock::{WithoutLock, with_role_lock};
use crate::cli::Outcome;
use crate::cli::connect::{Cluster, block_on};
use crate::cli::failure::Failure;
use crate::cli::output::{plain, print_objects, print_table};
use crate::cli::partitions::heading;

/// Manage roles, which give users rights on tables, topics, directories and keys
#[derive(Args, Debug)]
#[command(mut_args = |flag| flag.global(true), subcommand_negates_reqs = true)]
#[command(after_help = "The role root is built in, and may do everything.

Examples:
  synod roles create billing
  synod roles grant billing read topic orders")]
pub struct Roles {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Create a role without any rights
    #[command(alias = "add", after_help = "Example:\n  synod roles create billing")]
    Create {
        /// Role name
        role: String,
        /// Succeed if the role exists, whatever its rights
        #[arg(long)]
        if_not_exists: bool,
    },
    /// List the roles
    #[command(after_help = "Example:\n  synod roles list")]
    List {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Show a role's rights
    #[command(after_help = "Example:\n  synod roles describe billing")]
    Describe {
        /// Role name
        role: String,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    /// Add a right to a role; what it names need not exist yet
    #[command(after_help = "Examples:
  synod roles grant billing readwrite table invoices
  synod roles grant billing read topic orders
  synod roles grant billing read group billing- --prefix
  synod roles grant billing write directory reports/billing")]
    Grant {
        /// Role name
        role: String,
        /// Access to add
        access: Access,
        #[command(flatten)]
        resource: Resource,
    },
    /// Take back a right that was granted to a role
    #[command(after_help = "Example:\n  synod roles revoke billing write table invoices")]
    Revoke {
        /// Role name
        role: String,
        /// Access to take back
        access: Access,
        #[command(flatten)]
        resource: Resource,
    },
    /// Delete a role, and take it from its users
    #[command(after_help = "Example:\n  synod roles delete billing")]
    Delete {
        /// Role name
        role: String,
        /// Succeed if the role does not exist
        #[arg(long)]
        if_exists: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
enum Access {
    Read,
    Write,
    #[value(name = "readwrite", alias = "read-write")]
    ReadWrite,
}

#[derive(Serialize)]
pub struct Right {
    role: String,
    access: Access,
    #[serde(flatten)]
    resource: Resource,
    #[serde(skip)]
    range: KeyRange,
}

impl Roles {
    pub fn run(self) -> Outcome {
        block_on(async {
            let client = &AuthClient::connect(&self.cluster)?;
            let (role, result) = match &self.command {
                Command::Create { role, if_not_exists } => match client.create_role(role).await {
                    Err(error) if *if_not_exists && error.is(AuthRefusal::RoleExists) => {
                        (role, "already exists")
                    }
                    created => created.map(|()| (role, "created"))?,
                },
                Command::Delete { role, if_exists } => match client.delete_role(role).await {
                    Err(error) if *if_exists && error.is(AuthRefusal::RoleNotFound) => {
                        (role, "does not exist")
                    }
                    deleted => deleted.map(|()| (role, "deleted"))?,
                },
                Command::List { json } => return list(client, *json).await,
                Command::Describe { role, json } => return describe(client, role, *json).await,
                Command::Grant { role, access, resource } => {
                    for part in &resource.parts() {
                        let range = range_to_change(role, part)?;
                        let change = grant(client, role, *access, part, range);
                        with_role_lock(client, role, WithoutLock::Fail, change).await?;
                    }
                    if let Some(range) = resource.also_read() {
                        let part = Resource::of(&range);
                        let change = grant(client, role, Access::Read, &part, range);
                        with_role_lock(client, role, WithoutLock::Fail, change).await?;
                    }
                    return Ok(());
                }
                Command::Revoke { role, access, resource } => {
                    for part in &resource.parts() {
                        let range = range_to_change(role, part)?;
                        let change = revoke(client, role, *access, part, range);
                        with_role_lock(client, role, WithoutLock::Warn, change).await?;
                    }
                    return Ok(());
                }
            };
            Ok(writeln!(stdout(), "role {} {result}", plain(role))?)
        })
    }
}

async fn list(client: &AuthClient, json: bool) -> Outcome {
    let roles = client.roles().await?;
    if json {
        return print_objects(roles.iter().map(|name| json!({"name": name})));
    }
    Ok(roles.iter().try_for_each(|name| writeln!(stdout(), "{}", plain(name)))?)
}

/// Adds rights on prefixes of keys to a role, which it creates if necessary. A repeat completes a failed run.
pub async fn grant_prefixes(
    cluster: &Cluster,
    role: &str,
    readable: Vec<String>,
    writable: Vec<String>,
) -> Outcome {
    if role == ROOT {
        return Err(Failure::WrongUse("the role root always has every right".into()));
    }
    let client = &AuthClient::connect(cluster)?;
    match client.create_role(role).await {
        Err(error) if error.is(AuthRefusal::RoleExists) => {}
        created => created?,
    }
    let change = async {
        for (access, prefixes) in [(Access::Read, readable), (Access::ReadWrite, writable)] {
            for range in prefixes.into_iter().map(KeyRange::prefix) {
                grant(client, role, access, &Resource::of(&range), range).await?;
            }
        }
        Ok(())
    };
    with_role_lock(client, role, WithoutLock::Fail, Box::pin(change)).await
}

async fn describe(client: &AuthClient, role: &str, json: bool) -> Outcome {
    let rights = rights_of(client, role).await?;
    if json {
        print_objects([json!({"name": role, "rights": rights})])
    } else {
        print_rights(&rights)
    }
}

/// etcd's API replaces the access on a range, so granting `write` there would take `read` away.
async fn grant(
    client: &AuthClient,
    role: &str,
    access: Access,
    resource: &Resource,
    range: KeyRange,
) -> Outcome {
    let rights = rights_of(client, role).await?;
    let has_other = rights.iter().any(|own| own.range == range && own.access != access);
    let access = if has_other { Access::ReadWrite } else { access };
    client.grant(role, access.on(range)).await?;
    Ok(writeln!(stdout(), "role {} has {} on {resource}", plain(role), word(&access))?)
}

async fn revoke(
    client: &AuthClient,
    role: &str,
    access: Access,
    resource: &Resource,
    range: KeyRange,
) -> Outcome {
    let mut rights = rights_of(client, role).await?;
    rights.retain(|own| own.access == access || [own.access, access].contains(&Access::ReadWrite));
    let (name, right) = (plain(role), format!("{} on {resource}", word(&access)));
    let Some(granted) = rights.iter().find(|own| own.range == range) else {
        return Err(Failure::Failed(format!(
            "role {name} was not granted {right}; nothing was changed, see `synod roles describe`"
        )));
    };
    match (granted.access, access) {
        (Access::ReadWrite, Access::Read) => {
            client.grant(role, Access::Write.on(range.clone())).await?
        }
        (Access::ReadWrite, Access::Write) => {
            client.grant(role, Access::Read.on(range.clone())).await?
        }
        _ => client.revoke(role, range.clone()).await?,
    }
    for other in rights.iter().filter(|own| own.range != range) {
        if other.range.contains(&range.key) || range.contains(&other.range.key) {
            let (access, resource) = (word(&other.access), &other.resource);
            eprintln!("synod: warning: role {name} still has {access} on {resource}");
        }
    }
    Ok(writeln!(stdout(), "revoked {right} from role {name}")?)
}

fn range_to_change(role: &str, resource: &Resource) -> Result<KeyRange, Failure> {
    let range =
        if role == ROOT { Err("the role root always has every right") } else { resource.range() };
    range.map_err(|why| Failure::WrongUse(why.into()))
}

pub async fn rights_of(client: &AuthClient, role: &str) -> Result<Vec<Right>, AuthError> {
    let permissions = match role {
        // It need not have been created.
        ROOT => vec![Access::ReadWrite.on(KeyRange::prefix(""))],
        _ => client.permissions_of(role).await?,
    };
    let rights = permissions.into_iter().map(|permission| {
        let access = match permission.perm_type() {
            Type::Read => Access::Read,
            Type::Write => Access::Write,
            Type::Readwrite => Access::ReadWrite,
        };
        let range = KeyRange { key: permission.key, range_end: permission.range_end };
        Right { role: role.into(), access, resource: Resource::of(&range), range }
    });
    Ok(rights.collect())
}

pub fn print_rights(rights: &[Right]) -> Outcome {
    let mut lines = heading("ROLE ACCESS ON");
    for Right { role, access, resource, range } in rights {
        // The end of such a range encodes a Redis user's rules and password hashes.
        lines.push(
            if range.key.starts_with(b"synod/redis-acl/") && range.range_end.starts_with(&range.key)
            {
                vec![plain(role), "-".into(), "Redis ACL rules; see `redis-cli acl list`".into()]
            } else {
                vec![plain(role), word(access), resource.to_string()]
            },
        );
    }
    Ok(print_table(&mut stdout(), &lines)?)
}

impl Access {
    fn on(self, KeyRange { key, range_end }: KeyRange) -> Permission {
        let kind = match self {
            Access::Read => Type::Read,
            Access::Write => Type::Write,
            Access::ReadWrite => Type::Readwrite,
        };
        Permission { perm_type: kind.into(), key, range_end }
    }
}
