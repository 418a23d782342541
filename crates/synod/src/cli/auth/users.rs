//! `synod users`. A change can take several requests, so its roles are checked before the first.

use std::io::{Write, stdout};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};
use synod_state::auth::{AuthRefusal, ROOT};

use super::client::AuthClient;
use super::{password, roles};
use crate::cli::Outcome;
use crate::cli::admin_api::{Api, Resource};
use crate::cli::connect::{Cluster, block_on};
use crate::cli::failure::Failure;
use crate::cli::output::{plain, print_objects, print_table};
use crate::cli::partitions::heading;

/// Manage the users of all protocols
#[derive(Args, Debug)]
#[command(mut_args = |flag| flag.global(true), subcommand_negates_reqs = true)]
#[command(after_help = "Every client has full access until you run `synod auth enable`.

Examples:
  synod users create root
  synod users create ann --role billing")]
pub struct Users {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Subcommand, Debug)]
enum Command {
    #[command(alias = "add")]
    Create(Create),
    /// List the users and their roles
    #[command(after_help = "Example:\n  synod users list")]
    List {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Show a user's roles and what they allow
    #[command(after_help = "Example:\n  synod users describe ann")]
    Describe {
        /// User name
        name: String,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    Alter(Alter),
    /// Delete a user
    #[command(after_help = "Example:\n  synod users delete ann")]
    Delete {
        /// User name
        name: String,
        /// Succeed if the user does not exist
        #[arg(long)]
        if_exists: bool,
    },
}

/// Create a user, and ask for its password; the user root gets the role root
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod users create ann --role billing
  synod users create shop --role shop --new-password-stdin < password.txt")]
struct Create {
    /// User name
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Role of the user; can be repeated
    #[arg(long)]
    role: Vec<String>,
    /// Read the password from standard input
    #[arg(long)]
    new_password_stdin: bool,
    /// The user logs in only with a certificate, and cannot get a password later
    #[arg(long, conflicts_with = "new_password_stdin")]
    no_password: bool,
    /// Succeed if the user exists, whatever its password and roles
    #[arg(long)]
    if_not_exists: bool,
}

/// Change a user's roles or password
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("change").required(true).multiple(true), after_help = "Examples:
  synod users alter ann --add-role support --remove-role billing
  synod users alter ann --new-password
  synod users alter shop --new-password --keep-old-password
  synod users alter shop --drop-old-password")]
#[command(group = ArgGroup::new("new").args(["new_password", "new_password_stdin"]).multiple(true))]
struct Alter {
    /// User name
    name: String,
    /// Role to grant; can be repeated
    #[arg(long, value_name = "ROLE", group = "change")]
    add_role: Vec<String>,
    /// Role to revoke; can be repeated
    #[arg(long, value_name = "ROLE", group = "change")]
    remove_role: Vec<String>,
    /// Ask for a new password
    #[arg(long, group = "change")]
    new_password: bool,
    /// Read a new password from standard input
    #[arg(long, group = "change")]
    new_password_stdin: bool,
    /// Begin a rotation: the current password stays valid too, and so do the access keys
    #[arg(long, requires = "new")]
    keep_old_password: bool,
    /// End a rotation: only the new password stays valid
    #[arg(long, group = "change", conflicts_with = "new")]
    drop_old_password: bool,
}

impl Users {
    pub fn run(self) -> Outcome {
        block_on(async {
            let client = &AuthClient::connect(&self.cluster)?;
            let (name, result) = match &self.command {
                Command::Create(create) => (&create.name, create.run(client).await?),
                Command::List { json } => return list(client, *json).await,
                Command::Describe { name, json } => return describe(client, name, *json).await,
                Command::Alter(alter) => (&alter.name, alter.run(client, &self.cluster).await?),
                Command::Delete { name, if_exists } => match client.delete_user(name).await {
                    Err(error) if *if_exists && error.is(AuthRefusal::UserNotFound) => {
                        (name, "does not exist")
                    }
                    deleted => deleted.map(|()| (name, "deleted"))?,
                },
            };
            Ok(writeln!(stdout(), "user {} {result}", plain(name))?)
        })
    }
}

impl Create {
    async fn run(&self, client: &AuthClient) -> Result<&'static str, Failure> {
        // etcdctl reads NAME:PASSWORD here, which would put the password into the list of users.
        if self.name.contains(':') && !self.no_password {
            let why =
                "the name cannot contain a colon; to pass a password, use --new-password-stdin";
            return Err(Failure::WrongUse(why.into()));
        }
        let password =
            (!self.no_password).then(|| password::read(self.new_password_stdin)).transpose()?;
        ensure_roles_exist(client, &self.role).await?;
        match client.create_user(&self.name, password).await {
            Err(error) if self.if_not_exists && error.is(AuthRefusal::UserExists) => {
                return Ok("already exists");
            }
            created => created?,
        }
        for role in self.role.iter().map(String::as_str).chain((self.name == ROOT).then_some(ROOT))
        {
            client.grant_role(&self.name, role).await.inspect_err(|_| {
                eprintln!("synod: the user was created; add its roles with `synod users alter`");
            })?;
        }
        if let Ok(false) = client.is_enabled().await {
            eprintln!(
                "synod: note: every client has full access until you run `synod auth enable`"
            );
        }
        Ok("created")
    }
}

impl Alter {
    async fn run(&self, client: &AuthClient, cluster: &Cluster) -> Result<&'static str, Failure> {
        let has_password = self.new_password || self.new_password_stdin;
        let password = has_password.then(|| password::read(self.new_password_stdin)).transpose()?;
        ensure_roles_exist(client, &[&self.add_role[..], &self.remove_role].concat()).await?;
        for role in &self.add_role {
            client.grant_role(&self.name, role).await?;
        }
        for role in &self.remove_role {
            match client.revoke_role(&self.name, role).await {
                Err(error) if error.is(AuthRefusal::RoleNotGranted) => {
                    eprintln!("synod: note: the user did not have the role {role:?}")
                }
                revoked => revoked?,
            }
        }
        // Last, because it may end this command's own login.
        if self.keep_old_password || self.drop_old_password {
            let change = match password {
                Some(password) => json!({ "add": { "user": self.name, "password": password } }),
                None => json!({ "drop_old": { "user": self.name } }),
            };
            Api::new(cluster)?.apply::<Value>(&PASSWORDS, change).await?;
        } else if let Some(password) = password {
            client.set_password(&self.name, &password).await?;
            // etcd's API reports success for a user without a password too, and ignores the request.
            let login = client.as_user(&self.name, &password).roles_of(&self.name).await;
            if login.is_err_and(|error| error.is(AuthRefusal::Failed)) {
                let why = "a user created with --no-password cannot get one; delete and create it";
                return Err(Failure::Failed(why.into()));
            }
            if !client.is_enabled().await.unwrap_or(true) {
                eprintln!("synod: note: a user created with --no-password still has none");
            }
        }
        Ok("changed")
    }
}

async fn ensure_roles_exist(client: &AuthClient, roles: &[String]) -> Outcome {
    for role in roles {
        match roles::rights_of(client, role).await {
            Err(error) if error.is(AuthRefusal::RoleNotFound) => {
                return Err(Failure::Failed(format!(
                    "role {role:?} does not exist; nothing was changed, see `synod roles list`"
                )));
            }
            found => drop(found?),
        }
    }
    Ok(())
}

async fn list(client: &AuthClient, json: bool) -> Outcome {
    let mut users = Vec::new();
    for name in client.users().await? {
        match client.roles_of(&name).await {
            // It was deleted in the meantime.
            Err(error) if error.is(AuthRefusal::UserNotFound) => {}
            roles => users.push((name, roles?)),
        }
    }
    if json {
        return print_objects(
            users.iter().map(|(name, roles)| json!({"name": name, "roles": roles})),
        );
    }
    let mut lines = heading("NAME ROLES");
    lines.extend(users.iter().map(|(name, roles)| vec![plain(name), plain(&roles.join(","))]));
    Ok(print_table(&mut stdout(), &lines)?)
}

async fn describe(client: &AuthClient, name: &str, json: bool) -> Outcome {
    let (roles, mut rights) = (client.roles_of(name).await?, Vec::new());
    for role in &roles {
        rights.extend(roles::rights_of(client, role).await?);
    }
    if json {
        return print_objects([json!({"name": name, "roles": roles, "rights": rights})]);
    }
    writeln!(stdout(), "user   {}\nroles  {}\n", plain(name), plain(&roles.join(",")))?;
    roles::print_rights(&rights)
}

const PASSWORDS: Resource<'static> = Resource {
    path: "/synod/v1/passwords",
    read_key: "",
    status_command: "curl -u root ENDPOINT/synod/v1/passwords",
    change_timeout: Duration::from_secs(5),
};
