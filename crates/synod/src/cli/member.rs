//! `synod members list|add|promote`. Those that move partitions are in `partitions/members.rs`, and
//! `move` is in `member_move.rs`.

use std::io::{IsTerminal, Write};

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use synod::NodeId;
use synod::client::Member;
use synod_base::address;

use super::connect::{Cluster, block_on};
use super::{Outcome, member_move, output, parse, partitions};

/// Manage cluster members
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod members list
  synod members add n2 127.0.0.1:2390      then start n2 with the printed command")]
pub struct MemberCommand {
    #[command(subcommand)]
    command: Change,
}

#[derive(Subcommand, Debug)]
enum Change {
    /// List the members
    #[command(after_help = "Example:\n  synod members list")]
    List {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Add a member to the cluster before starting it for the first time
    #[command(after_help = "Example:\n  synod members add n2 127.0.0.1:2390")]
    Add {
        /// Name that the new member will be started with
        name: String,
        /// Addresses that the new member will listen on for peer traffic
        #[arg(required = true, value_name = "HOST:PORT")]
        peer_urls: Vec<String>,
        /// Add it as a learner, which replicates data but does not vote until it is promoted
        #[arg(long)]
        learner: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    Remove(partitions::Remove),
    Place(partitions::Place),
    Drain(partitions::Drain),
    Move(member_move::Move),
    /// Promote a learner to a voting member
    #[command(after_help = "Example:\n  synod members promote 8e9e05c52164694d")]
    Promote {
        /// Member ID
        #[arg(value_parser = parse::member_id)]
        id: NodeId,
        #[command(flatten)]
        cluster: Cluster,
    },
}

impl MemberCommand {
    pub fn run(self) -> Outcome {
        block_on(async move {
            let mut members = match self.command {
                Change::List { json: true, cluster } => {
                    let (_, members) = cluster.connect()?.member_list().await?;
                    return output::print_objects(members.iter().map(object));
                }
                Change::List { cluster, .. } => cluster.connect()?.member_list().await?.1,
                Change::Add { name, peer_urls, learner, cluster } => {
                    let kv = cluster.connect()?;
                    let scheme = scheme_of(&kv.member_list().await?.1);
                    let urls = address::urls(&peer_urls);
                    let peer_urls: Vec<String> =
                        urls.iter().map(|url| with_scheme(url, scheme)).collect();
                    let added = kv.member_add(peer_urls, learner).await?;
                    let (_, (member, members)) = added;
                    print_how_to_start(&member, &name, &members)?;
                    return Ok(());
                }
                Change::Remove(command) => command.run().await?,
                Change::Place(command) => return command.run().await,
                Change::Drain(command) => return command.run().await,
                Change::Move(command) => return command.run().await,
                Change::Promote { id, cluster } => cluster.connect()?.member_promote(id).await?.1,
            };
            sort_for_terminal(&mut members);
            print_members(&members)?;
            Ok(())
        })
    }
}

/// Sorts by name on a terminal. Scripts get the order of the released versions, which is by ID.
pub(super) fn sort_for_terminal(members: &mut [Member]) {
    if std::io::stdout().is_terminal() {
        members.sort_by(|a, b| a.name.cmp(&b.name));
    }
}

fn with_scheme(url: &str, scheme: &str) -> String {
    if url.contains("://") { url.to_owned() } else { format!("{scheme}://{url}") }
}

/// How the members speak with each other: a new one does the same unless it is told otherwise.
fn scheme_of(members: &[Member]) -> &'static str {
    let mut urls = members.iter().flat_map(|member| &member.peer_urls);
    if urls.any(|url| url.starts_with("https://")) { "https" } else { "http" }
}

fn print_how_to_start(added: &Member, name: &str, members: &[Member]) -> std::io::Result<()> {
    let mut all = Vec::new();
    for member in members {
        let name = match member.name.as_str() {
            _ if member.id == added.id => name.to_owned(),
            // It was added a moment ago and has not told its name yet; any name will do.
            "" => member.id.to_string(),
            name => name.to_owned(),
        };
        all.extend(member.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    let client = added.peer_urls.first().and_then(|url| port_below(url));
    let client = client.unwrap_or_else(|| "HOST:PORT".to_owned());
    let mut out = std::io::stdout().lock();
    let voters = members.iter().filter(|member| !member.is_learner).count();
    let majority = voters / 2 + 1;
    writeln!(
        out,
        "member {} added; a quorum now requires {majority} of {voters} voters",
        added.id
    )?;
    writeln!(out, "start it with:")?;
    writeln!(
        out,
        "synod server --name {name} --data {name}-data --listen-client {client} --listen-peer {} \
         --initial-cluster-state existing --initial-cluster {}",
        added.peer_urls.join(","),
        all.join(",")
    )
}

/// By custom a node's client port is the one below its peer port.
fn port_below(peer_url: &str) -> Option<String> {
    let address = peer_url.split_once("://").map_or(peer_url, |(_, rest)| rest);
    let (host, port) = address.rsplit_once(':')?;
    let port = port.trim_end_matches('/').parse::<u16>().ok()?.checked_sub(1)?;
    Some(format!("{host}:{port}"))
}

fn object(member: &Member) -> Value {
    json!({
        "id": member.id.to_string(),
        "name": member.name,
        "peer_urls": member.peer_urls,
        "client_urls": member.client_urls,
        "role": if member.is_learner { "learner" } else { "voter" },
    })
}

fn print_members(members: &[Member]) -> std::io::Result<()> {
    let heading = ["ID", "NAME", "PEERS", "CLIENTS", "ROLE"].map(str::to_owned).to_vec();
    let rows = members.iter().map(|member| {
        let started = !member.name.is_empty();
        vec![
            member.id.to_string(),
            if started { member.name.clone() } else { "(not started)".to_owned() },
            member.peer_urls.join(","),
            member.client_urls.join(","),
            if member.is_learner { "learner" } else { "voter" }.to_owned(),
        ]
    });
    let table: Vec<Vec<String>> = std::iter::once(heading).chain(rows).collect();
    output::print_table(&mut std::io::stdout().lock(), &table)
}
