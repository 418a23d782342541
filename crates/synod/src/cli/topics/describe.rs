//! `synod topics list` and `describe`. A figure that a partition cannot report is `?`, never 0.

use std::io::Write;

use clap::Args;
use serde_json::{Value, json};
use synod::topics::TopicClient;
use synod_base::readable::counted;

use crate::cli::Outcome;
use crate::cli::connect::Cluster;
use crate::cli::deleted::{self, Kind};
use crate::cli::output::{cut, plain, print_table, size};
use crate::cli::partitions::heading;

/// List the topics
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  synod topics list")]
pub struct List {
    /// List the deleted topics that can be undeleted
    #[arg(long)]
    deleted: bool,
    /// Print one JSON object per topic
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// Show a topic's partitions, and the configs that are set on it
#[derive(Args, Debug)]
#[command(after_help = "Example:\n  synod topics describe orders")]
pub struct Describe {
    /// Topic name
    topic: String,
    /// Print one JSON object, which includes the default configs
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl List {
    pub async fn run(self) -> Outcome {
        if self.deleted {
            return deleted::list(Kind::Topic, &self.cluster, self.json).await;
        }
        let topics = TopicClient::new(self.cluster.connect()?).list_topics().await?;
        let mut out = std::io::stdout().lock();
        let mut lines = heading("TOPIC PARTITIONS REPLICAS SIZE");
        for topic in topics {
            let (partitions, replicas) = (topic.partitions.len(), topic.replication_factor());
            if self.json {
                let object = json!({
                    "name": topic.name, "partitions": partitions, "replicas": replicas,
                    "bytes": topic.size_bytes(),
                });
                writeln!(out, "{object}")?;
            }
            let bytes = cell(topic.size_bytes().map(size), "?");
            lines.push(vec![topic.name, partitions.to_string(), replicas.to_string(), bytes]);
        }
        if !self.json {
            print_table(&mut out, &lines)?;
        }
        Ok(())
    }
}

impl Describe {
    pub async fn run(self) -> Outcome {
        let client = TopicClient::new(self.cluster.connect()?);
        let topic = client.describe_topic(&self.topic).await?;
        let configs = client.topic_configs(&self.topic).await?;
        let mut out = std::io::stdout().lock();
        if self.json {
            let configs = Value::from_iter(configs.into_iter().map(|one| (one.name, one.value)));
            let partitions = Value::from_iter(topic.partitions.iter().map(|one| {
                json!({
                    "partition": one.index, "leader": one.leader, "nodes": one.replicas,
                    "start_offset": one.start_offset, "end_offset": one.end_offset,
                    "bytes": one.size_bytes,
                })
            }));
            let object = json!({"name": topic.name, "configs": configs, "partitions": partitions});
            return Ok(writeln!(out, "{object}")?);
        }
        let partitions = counted(topic.partitions.len(), "partition");
        let replicas = counted(topic.replication_factor(), "replica");
        writeln!(out, "topic {}: {partitions}; {replicas} each", topic.name)?;
        for config in configs.iter().filter(|config| !config.is_default) {
            writeln!(out, "{}={}", plain(&config.name), plain(&config.value))?;
        }
        let mut lines = heading("PARTITION LEADER NODES START END SIZE");
        lines.extend(topic.partitions.into_iter().map(|partition| {
            vec![
                partition.index.to_string(),
                cell(partition.leader, "-"),
                plain(&partition.replicas.join(",")),
                cell(partition.start_offset, "?"),
                cell(partition.end_offset, "?"),
                cell(partition.size_bytes.map(size), "?"),
            ]
        }));
        writeln!(out)?;
        Ok(print_table(&mut out, &lines)?)
    }
}

/// A table cell that is never empty and is safe for a terminal.
pub fn cell(value: Option<impl ToString>, missing: &str) -> String {
    let text = value.map(|value| value.to_string()).filter(|text| !text.is_empty());
    cut(&plain(text.as_deref().unwrap_or(missing)), MAX_CELL_CHARS)
}

const MAX_CELL_CHARS: usize = 255;
