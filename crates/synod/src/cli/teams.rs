//! `synod teams`: gives an application its own names, credentials and quota in a shared cluster.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use hyper::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod::client::{ClientError, RequestError};
use synod_base::readable::size;
use synod_base::teams::{owner, prefix};

use super::admin_api::{Api, Resource};
use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::{plain, print_objects, print_table};
use super::partitions::heading;
use super::{Outcome, access_keys, parse, stdin};

/// Give applications their own names, credentials and quotas in one cluster
#[derive(Args, Debug)]
#[command(mut_args = |flag| flag.global(true), subcommand_negates_reqs = true)]
#[command(after_help = "Examples:
  synod teams create shop --quota 20GiB
  synod teams list")]
pub struct Teams {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Subcommand, Debug)]
enum Command {
    Create(Create),
    /// List teams with their usage; a member of a team sees only that one
    #[command(after_help = "Example:\n  synod teams list")]
    List {
        /// Print one JSON object per line, with the size of each kind of data
        #[arg(long)]
        json: bool,
    },
    /// Change a team's limits; `synod quotas delete team NAME` removes its quota
    #[command(group = ArgGroup::new("change").args(["quota", "partitions"]).required(true).multiple(true))]
    #[command(after_help = "Example:\n  synod teams alter shop --quota 50GiB")]
    Alter {
        /// Name of the team
        name: String,
        #[command(flatten)]
        limits: Limits,
    },
    /// Delete a team with its user and all its data, which cannot be undeleted
    #[command(after_help = "Example:\n  synod teams delete shop")]
    Delete {
        /// Name of the team
        name: String,
        /// Do not ask on a terminal
        #[arg(long)]
        yes: bool,
        /// Succeed if the team does not exist
        #[arg(long)]
        if_exists: bool,
    },
}

/// Create a team that owns all names which start with NAME--, and print its credentials once
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod teams create shop --quota 20GiB > shop.env
  synod teams create blog --partitions 16 --json")]
struct Create {
    /// Name of the team and of its first user: 3 to 32 characters from a-z and 0-9
    name: String,
    #[command(flatten)]
    limits: Limits,
    /// Read the password from standard input instead of generating one; it is then not printed
    #[arg(long)]
    new_password_stdin: bool,
    /// Print a JSON object instead of environment variables
    #[arg(long)]
    json: bool,
    /// Succeed without printing credentials if the team exists, whatever its limits
    #[arg(long)]
    if_not_exists: bool,
}

#[derive(Args, Debug)]
struct Limits {
    /// Size of one replica of all its data, such as 20GiB; a new team has no limit by default
    #[arg(long, value_name = "SIZE", value_parser = parse::size)]
    quota: Option<u64>,
    /// Partitions of all its tables, topics, queues and Redis keys; 256 for a new team by default
    #[arg(long, value_name = "COUNT")]
    partitions: Option<u32>,
}

#[derive(Deserialize, Serialize)]
struct Team {
    name: String,
    state: String,
    prefix: String,
    used_bytes: u64,
    quota_bytes: Option<u64>,
    partitions: u32,
    max_partitions: u32,
    bytes_by_kind: Value,
}

#[derive(Deserialize)]
struct Listing {
    teams: Vec<Team>,
    member_of: Option<String>,
    warning: Option<String>,
}

impl Teams {
    pub fn run(self) -> Outcome {
        block_on(async {
            let api = &Api::new(&self.cluster)?;
            let (name, result) = match &self.command {
                Command::Create(create) => return create.run(api).await,
                Command::List { json } => return list(api, *json).await,
                Command::Alter { name, limits: Limits { quota, partitions } } => {
                    let change =
                        json!({ "name": name, "quota_bytes": quota, "max_partitions": partitions });
                    apply(api, json!({ "alter": change })).await?;
                    (name, "changed")
                }
                Command::Delete { name, yes, if_exists } => {
                    (name, delete(api, name, *yes, *if_exists).await?)
                }
            };
            Ok(writeln!(io::stdout(), "team {} {result}", plain(name))?)
        })
    }
}

/// The prefix of the user's team, to which a list is narrowed after this refusal of the whole. Any other
/// error is returned as it is.
pub async fn own_prefix(cluster: &Cluster, refusal: ClientError) -> Result<String, Failure> {
    if !is_denial(&refusal) {
        return Err(refusal.into());
    }
    let team = listing(cluster).await?.and_then(|listing| listing.member_of);
    team.map(|team| prefix(&team)).ok_or_else(|| refusal.into())
}

/// The prefixes of the teams in which to look first for an ID that several have used: the user's team, and
/// then the one whose prefix the ID has.
pub async fn preferred_prefixes(cluster: &Cluster, id: &str) -> Result<Vec<String>, Failure> {
    let Some(Listing { teams, member_of, .. }) = listing(cluster).await? else {
        return Ok(Vec::new());
    };
    let mut names = teams.into_iter().map(|team| team.name);
    let of_id = names.find(|name| owner(id.as_bytes()) == Some(name.as_str()));
    Ok(member_of.into_iter().chain(of_id).map(|name| prefix(&name)).collect())
}

async fn listing(cluster: &Cluster) -> Result<Option<Listing>, Failure> {
    let response = Api::new(cluster)?.send(None, Method::GET, TEAMS.path, Default::default()).await;
    let response = response.map_err(Failure::Failed)?;
    // A server without teams has no such route.
    Ok(serde_json::from_slice(response.body()).ok().filter(|_| response.status() == StatusCode::OK))
}

fn is_denial(error: &ClientError) -> bool {
    match error {
        ClientError::Status { code, .. } => code == "PermissionDenied",
        other => matches!(other, ClientError::Request(RequestError::Forbidden(_))),
    }
}

impl Create {
    async fn run(&self, api: &Api) -> Outcome {
        let (name, Limits { quota, partitions }) = (&self.name, &self.limits);
        if self.if_not_exists && state_of(api, name).await?.is_some_and(|state| state == "active") {
            eprintln!("synod: team {name} already exists");
            return Ok(());
        }
        let password =
            if self.new_password_stdin { stdin::password()? } else { random_password()? };
        let team = json!({ "name": name, "password": password, "quota_bytes": quota, "max_partitions": partitions });
        apply(api, json!({ "create": team })).await?;
        eprintln!(
            "synod: team {name} created; the names of its objects start with {}",
            prefix(name)
        );
        // The password is printed in any case, because the team exists now.
        let key = access_keys::create_key(api, name).await;
        let password = (!self.new_password_stdin).then_some(password.as_str());
        self.print(password, key.as_ref().ok())?;
        key.map(drop).inspect_err(|_| {
            eprintln!("synod: the team has no S3 key yet; run `synod access-keys create {name}`");
        })
    }

    fn print(&self, password: Option<&str>, key: Option<&(String, String)>) -> Outcome {
        let name = self.name.as_str();
        let (id, secret) = key.map(|(id, secret)| (id.as_str(), secret.as_str())).unzip();
        if self.json {
            return print_objects([json!({
                "name": name, "prefix": prefix(name), "user": name, "password": password,
                "access_key_id": id, "secret_access_key": secret,
            })]);
        }
        let login = password.map(|password| format!("{name}:{password}"));
        let variables = [
            ("SYNOD_USER", login.as_deref().or(Some(name))),
            ("SYNOD_JOB_TEAM", Some(name)),
            ("ETCDCTL_USER", login.as_deref().or(Some(name))),
            ("CONSUL_HTTP_TOKEN", login.as_deref()),
            ("REDIS_USERNAME", Some(name)),
            ("REDIS_PASSWORD", password),
            ("KAFKA_SASL_USERNAME", Some(name)),
            ("KAFKA_SASL_PASSWORD", password),
            ("AWS_ACCESS_KEY_ID", id),
            ("AWS_SECRET_ACCESS_KEY", secret),
        ];
        let lines = variables
            .iter()
            .filter_map(|(name, value)| Some(format!("{name}={}\n", plain((*value)?))));
        Ok(io::stdout().write_all(String::from_iter(lines).as_bytes())?)
    }
}

async fn list(api: &Api, json: bool) -> Outcome {
    let Listing { teams, warning, .. } = api.read(&TEAMS).await.map_err(Failure::Failed)?;
    if let Some(why) = warning {
        eprintln!("synod: the sizes of files may be out of date: {}", plain(&why));
    }
    if json {
        return print_objects(teams.iter().map(|team| json!(team)));
    }
    let mut lines = heading("TEAM STATE SIZE QUOTA PARTITIONS");
    for Team { name, state, used_bytes, quota_bytes, partitions, max_partitions, .. } in teams {
        let quota = quota_bytes.map_or_else(|| "-".into(), size);
        lines.push(vec![
            plain(&name),
            plain(&state),
            size(used_bytes),
            quota,
            format!("{partitions} of {max_partitions}"),
        ]);
    }
    Ok(print_table(&mut io::stdout(), &lines)?)
}

async fn delete(
    api: &Api,
    name: &str,
    is_confirmed: bool,
    if_exists: bool,
) -> Result<&'static str, Failure> {
    if if_exists && state_of(api, name).await?.is_none() {
        return Ok("does not exist");
    }
    if !is_confirmed && io::stdin().is_terminal() {
        eprint!("This deletes all data of team {} for good. Type its name to go on: ", plain(name));
        let mut line = String::new();
        io::stdin().read_line(&mut line)?;
        if line.trim() != name {
            return Err(Failure::Failed("that is another name; nothing was deleted".into()));
        }
    }
    apply(api, json!({ "delete": { "name": name } })).await.map(|()| "deleted")
}

async fn apply(api: &Api, change: Value) -> Outcome {
    let response: Value = api.apply(&TEAMS, change).await?;
    if let Some(warning) = response["warning"].as_str() {
        eprintln!("synod: warning: {}", plain(warning));
    }
    Ok(())
}

async fn state_of(api: &Api, name: &str) -> Result<Option<String>, Failure> {
    let Listing { teams, .. } = api.read(&TEAMS).await.map_err(Failure::Failed)?;
    Ok(teams.into_iter().find(|team| team.name == name).map(|team| team.state))
}

/// It has only letters and digits, so it needs no quoting in a shell or a URL.
fn random_password() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::Failed(format!("cannot generate a password: {error}")))?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

const TEAMS: Resource = Resource {
    path: "/synod/v1/teams",
    // Every user may list their own.
    read_key: "",
    status_command: "synod teams list",
    // A deletion waits until the team's objects are gone.
    change_timeout: Duration::from_secs(60),
};
