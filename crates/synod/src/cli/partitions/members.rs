//! `synod members place|drain|remove`. A member is not removed while a partition depends on it.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::json;
use synod::NodeId;
use synod::client::{ClientError, Consistency, Member, Remote, RequestError};
use synod::tables::{Overview, SiteChange, TableError, Tables};

use super::wait::Wait;
use super::{cell, has_tables, listed, matching_partitions, member_called, voters};
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::output::print_objects;
use crate::cli::{Outcome, parse};

/// Set a node's zone or weight, even before it joins; without options, show both
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  synod members place n4 --zone west --weight 2")]
pub struct Place {
    /// Node name
    name: String,
    /// Zone of the node, or "" for none; the replicas of a partition are spread across zones
    #[arg(long)]
    zone: Option<String>,
    /// Share of replicas relative to other nodes, from 0 to 100 (initially 1)
    #[arg(long, value_name = "N")]
    weight: Option<u32>,
    /// Print a JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// Move all partitions off a member and wait until they have moved
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  synod members drain n4\n  synod members drain n4 --undo")]
pub struct Drain {
    /// Node name
    name: String,
    /// Allow partitions on the member again and wait until it has its share
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    cluster: Cluster,
}

/// Remove a member; its data directory cannot be reused afterward
#[derive(Args, Debug)]
#[command(after_help = "If the member is running and holds table partitions, it is drained first.

Example:
  synod members remove 8e9e05c52164694d")]
pub struct Remove {
    /// Member ID
    #[arg(value_parser = parse::member_id)]
    id: NodeId,
    /// Remove a member that is down even if partitions lose their quorum, and with it their rows
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    wait: Wait,
    #[command(flatten)]
    cluster: Cluster,
}

impl Place {
    pub async fn run(self) -> Outcome {
        let remote = self.cluster.connect()?;
        let change = SiteChange { zone: self.zone, weight: self.weight, drained: None };
        if change != SiteChange::default() {
            remote.change_site(&self.name, change).await?;
        }
        let overview = remote.overview().await?;
        let site = overview.catalog.site(&self.name);
        if self.json {
            let id = member_called(&overview, &self.name).ok();
            return print_objects([json!({
                "name": site.name, "id": id.map(|id| id.to_string()), "zone": site.zone,
                "weight": site.weight, "drained": id.is_some() && site.drained == id,
            })]);
        }
        let state = match member_called(&overview, &self.name) {
            Ok(id) if site.drained == Some(id) => ", drained",
            Ok(_) => "",
            Err(_) => "; no member has this name yet",
        };
        let (name, zone) = (cell(&site.name), cell(&site.zone));
        Ok(writeln!(io::stdout(), "{name}: zone {zone}, weight {}{state}", site.weight)?)
    }
}

impl Drain {
    pub async fn run(self) -> Outcome {
        let remote = self.cluster.connect()?;
        let id = member_called(&remote.overview().await?, &self.name)?;
        remote.change_site(&self.name, drained(!self.undo)).await?;
        let left = |overview: &Overview| match self.undo {
            true => overview.moves().iter().filter(|one| one.to.contains(&id)).count(),
            false => held_by(overview, id),
        };
        self.wait.until_none(&remote, left).await?;
        let state = if self.undo { "accepts partitions again" } else { "is drained" };
        Ok(writeln!(io::stdout(), "{} {state}", cell(&self.name))?)
    }
}

impl Remove {
    /// The members that are left.
    pub async fn run(self) -> Result<Vec<Member>, Failure> {
        let remote = self.cluster.connect()?;
        // A node that lags may not know of the first table yet.
        let had_rows =
            has_tables(&remote, Consistency::Linearizable).await? && self.evacuate(&remote).await?;
        let began = Instant::now();
        loop {
            match remote.member_remove(self.id).await {
                Err(ClientError::Request(RequestError::NotEnoughMembers))
                    if had_rows && began.elapsed() < PROPAGATION_TIMEOUT =>
                {
                    tokio::time::sleep(PAUSE).await;
                }
                answer => return Ok(answer?.1),
            }
        }
    }

    /// Moves all partitions off the member. Returns whether it may have held any.
    async fn evacuate(&self, remote: &Remote) -> Result<bool, Failure> {
        let overview = match remote.overview().await {
            // An etcd that was restored from a snapshot of Synod has the keys of tables, too.
            Err(TableError::Invalid(_)) => return Ok(false),
            answer => answer?,
        };
        let member = overview.members.iter().find(|m| m.id == self.id && !m.name.is_empty());
        let Some(Member { name, .. }) = member else { return Ok(false) };
        let shown = cell(name);
        if overview.survey(self.id).is_none() {
            let lost = stranded(&overview, self.id);
            if !lost.is_empty() && !self.force {
                return Err(Failure::Failed(format!(
                    "{shown} is down, and removing it would leave {} without a quorum; restart \
                     it, or use --force and lose those rows",
                    listed(&lost)
                )));
            }
        } else if overview.held_by(self.id) > 0 {
            remote.change_site(name, drained(true)).await?;
            eprintln!(
                "draining {shown} first; to keep the member instead, run: synod members drain \
                 {shown} --undo"
            );
            self.wait.until_none(remote, |overview| held_by(overview, self.id)).await?;
        }
        Ok(true)
    }
}

fn drained(is_drained: bool) -> SiteChange {
    SiteChange { drained: Some(is_drained), ..SiteChange::default() }
}

/// A node that is down may have any partition that no other tells of, whatever the catalog says by now.
fn held_by(overview: &Overview, node: NodeId) -> usize {
    let unseen = matching_partitions(overview, |partition, standing| {
        standing.is_none() && overview.survey(node).is_none() && !partition.nodes.contains(&node)
    });
    overview.held_by(node) + unseen.len()
}

/// The partitions that cannot replace this dead node: a change of voters needs a majority of the old ones.
fn stranded(overview: &Overview, node: NodeId) -> Vec<String> {
    matching_partitions(overview, |partition, standing| {
        let voters = voters(partition, standing);
        let live = voters.iter().filter(|voter| overview.survey(**voter).is_some()).count();
        standing.is_none() || (voters.contains(&node) && 2 * live <= voters.len())
    })
}

/// How long the leader may take to learn that a member is empty or down.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);
