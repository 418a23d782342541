//! `synod upgrade`: shows how far a rolling upgrade has come, and finishes it.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use serde_json::json;
use synod::alerts::doctor::{Diagnostics, Finding};
use synod::tables::{Ask, Reply, TableError, Tables};
use synod_base::FormatVersion;
use synod_base::version::{Build, cluster_format_in};

use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::{plain, print_objects, print_table};
use super::partitions::heading;
use super::status::build_cells;
use super::{Outcome, doctor};

/// Show or finish a rolling upgrade
#[derive(Args, Debug)]
#[command(
    after_help = "Until an upgrade is finished, any node can go back to the previous release.

Examples:
  synod upgrade status
  synod upgrade finish"
)]
pub struct Upgrade {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Show each member's release, and the format that the cluster uses
    #[command(after_help = "Example:\n  synod upgrade status")]
    Status {
        /// Print one JSON object
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Start to use the new release's format; no node can be rolled back afterwards
    #[command(after_help = "All members must be up and run the new release.

Example:
  synod upgrade finish")]
    Finish {
        #[command(flatten)]
        cluster: Cluster,
    },
}

impl Upgrade {
    pub fn run(self) -> Outcome {
        block_on(Box::pin(async {
            match self.command {
                Command::Status { json, cluster } => show(&cluster, json).await,
                Command::Finish { cluster } => finish(&cluster).await,
            }
        }))
    }
}

async fn finish(cluster: &Cluster) -> Outcome {
    match cluster.connect()?.ask(Ask::FinishUpgrade).await.map_err(explain_older_node)? {
        Reply::Format(format) => {
            Ok(writeln!(io::stdout(), "the upgrade is finished: the cluster uses format {format}")?)
        }
        _ => Err(Failure::Failed("the response does not match the request".into())),
    }
}

/// For a request that came with release 0.4.0.
pub fn explain_older_node(error: TableError) -> Failure {
    match error {
        TableError::Invalid(why) if why.starts_with("the request is malformed") => Failure::Failed(
            "the node runs an older release without this command; see `synod upgrade status`"
                .into(),
        ),
        error => error.into(),
    }
}

async fn show(cluster: &Cluster, as_json: bool) -> Outcome {
    let versions = Versions::of(&doctor::examine_nodes(cluster).await?).ok_or_else(|| {
        Failure::Failed("no Synod node responded; check that the nodes are running".into())
    })?;
    let reminder = versions.reminder();
    if as_json {
        let members = Vec::from_iter(versions.members.iter().map(|(name, build)| {
            json!({
                "name": name,
                "version": build.as_ref().map(|own| &own.version),
                "commit": build.as_ref().map(|own| &own.commit),
                "format": build.as_ref().map(|own| own.format.0),
            })
        }));
        let (format, is_finished) = (versions.format.0, reminder.is_none());
        return print_objects([
            json!({ "cluster_format": format, "finished": is_finished, "members": members }),
        ]);
    }
    let (mut lines, mut out) = (heading("NAME VERSION COMMIT FORMAT"), io::stdout().lock());
    for (name, build) in versions.members {
        lines.push([plain(&name)].into_iter().chain(build_cells(build)).collect());
    }
    print_table(&mut out, &lines)?;
    Ok(match reminder {
        Some(Finding { what, advice, .. }) => writeln!(out, "\n{what}\n{}", plain(&advice)),
        None => writeln!(out, "\nThe cluster uses format {}. No upgrade is open.", versions.format),
    }?)
}

/// What the members' metrics say.
pub struct Versions {
    /// The cluster's.
    format: FormatVersion,
    /// By name. `None` if the member does not respond.
    members: Vec<(String, Option<Build>)>,
}

impl Versions {
    /// `None` if no node of Synod has responded.
    pub fn of(examination: &Diagnostics) -> Option<Self> {
        let (mut format, mut members) = (None, Vec::new());
        for node in &examination.nodes {
            let page = node.pages.as_ref().map_or("", |[_, last]| &last.0);
            let build = Build::from_metrics(page);
            let own = cluster_format_in(page).or(build.as_ref().map(|build| build.format));
            // A node without a leader may never have taken part.
            format = format.max(own.map(|own| (node.has_leader(), own)));
            let name = node.member.as_ref().map_or(node.endpoint.clone(), |member| {
                if member.name.is_empty() { member.id.to_string() } else { member.name.clone() }
            });
            members.push((name, build));
        }
        members.sort_by(|a, b| a.0.cmp(&b.0));
        Some(Versions { format: format?.1, members })
    }

    /// `None` unless an upgrade is open.
    pub fn reminder(&self) -> Option<Finding> {
        let format_of = |build: &Option<Build>| build.as_ref().map(|own| own.format);
        let newest = self.members.iter().filter_map(|(_, build)| format_of(build)).max();
        let (format, newest) = (self.format, newest.filter(|newest| *newest > self.format)?);
        let behind = self.members.iter().filter(|(_, build)| format_of(build) != Some(newest));
        let first = match Vec::from_iter(behind.map(|(name, _)| name.as_str())).join(", ") {
            names if names.is_empty() => "When you trust the new release,".into(),
            names => format!("Upgrade or start {names}, and then"),
        };
        Some(Finding {
            is_problem: false,
            what: format!(
                "An upgrade is open: the cluster still uses format {format}, so the features of \
                 format {newest} are off."
            ),
            advice: format!(
                "{first} run `synod upgrade finish`. After that, no node can be rolled back."
            ),
        })
    }
}
