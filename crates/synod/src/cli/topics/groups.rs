//! `synod topics groups`. Lag is `-` without a committed offset, and `?` if a partition is unavailable.

use std::io::{self, Write};

use clap::Args;
use serde_json::{Value, json};
use synod::topics::{GroupDescription, TopicClient};

use super::describe::cell;
use crate::cli::Outcome;
use crate::cli::connect::Cluster;
use crate::cli::output::print_table;
use crate::cli::partitions::heading;

/// List the consumer groups with their lag, or show one group's members and partitions
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod topics groups
  synod topics groups billing")]
pub struct Groups {
    /// Group to show
    group: Option<String>,
    /// Print one JSON object per group, with its members and partitions
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl Groups {
    pub async fn run(self) -> Outcome {
        let client = TopicClient::new(self.cluster.connect()?);
        let groups = if let Some(name) = &self.group {
            vec![client.describe_group(name).await?]
        } else {
            let mut groups = client.list_groups().await?;
            client.load_groups(&mut groups).await?;
            groups
        };
        let mut out = io::stdout().lock();
        if self.json {
            return Ok(groups.iter().try_for_each(|group| writeln!(out, "{}", to_json(group)))?);
        }
        let mut lines = heading("GROUP PROTOCOL STATE MEMBERS LAG TOPICS");
        lines.extend(groups.iter().map(|group| {
            let has_committed = group.partitions.values().any(|one| one.committed_offset.is_some());
            vec![
                cell(Some(&group.name), "-"),
                group.protocol.clone(),
                group.state.clone(),
                group.members.len().to_string(),
                cell(group.lag(), if has_committed { "?" } else { "-" }),
                cell(Some(group.topics().join(",")), "-"),
            ]
        }));
        print_table(&mut out, &lines)?;
        if self.group.is_some() {
            print_details(&mut out, &groups[0])?;
        }
        Ok(())
    }
}

fn print_details(out: &mut impl Write, group: &GroupDescription) -> io::Result<()> {
    let mut members = heading("MEMBER INSTANCE CLIENT HOST");
    members.extend(group.members.iter().map(|one| {
        [Some(&one.id), one.instance_id.as_ref(), Some(&one.client_id), Some(&one.client_host)]
            .map(|text| cell(text, "-"))
            .into()
    }));
    let mut partitions = heading("TOPIC PARTITION COMMITTED END LAG MEMBER");
    partitions.extend(group.partitions.iter().map(|((topic, index), one)| {
        vec![
            cell(Some(topic), "-"),
            index.to_string(),
            cell(one.committed_offset, "-"),
            cell(one.end_offset, "?"),
            cell(one.lag(), one.committed_offset.map_or("-", |_| "?")),
            cell(one.member_id.as_ref(), "-"),
        ]
    }));
    for lines in [members, partitions].iter().filter(|lines| lines.len() > 1) {
        writeln!(out)?;
        print_table(out, lines)?;
    }
    Ok(())
}

fn to_json(group: &GroupDescription) -> Value {
    let members = group.members.iter().map(|one| {
        json!({
            "id": one.id, "instance_id": one.instance_id, "client_id": one.client_id,
            "client_host": one.client_host,
        })
    });
    let partitions = group.partitions.iter().map(|((topic, index), one)| {
        json!({
            "topic": topic, "partition": index, "committed_offset": one.committed_offset,
            "end_offset": one.end_offset, "lag": one.lag(), "member_id": one.member_id,
        })
    });
    json!({
        "name": group.name, "protocol": group.protocol, "state": group.state, "lag": group.lag(),
        "members": Value::from_iter(members), "partitions": Value::from_iter(partitions),
    })
}
