//! `synod topics create` and `delete`.

use std::io::Write;

use clap::{Args, value_parser};
use synod::topics::{ErrorCode, TopicClient, TopicError, TopicSettings};
use synod_base::readable::counted;

use crate::cli::connect::Cluster;
use crate::cli::deleted::{Kind, PurgeFlags};
use crate::cli::failure::Failure;
use crate::cli::{Outcome, parse};

/// Create a topic
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod topics create orders --partitions 8 --retention 30d
  synod topics create prices --config cleanup.policy=compact")]
pub struct Create {
    /// Topic name
    topic: String,
    /// Number of partitions [default: the cluster's, normally 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas per partition [default: the cluster's, normally 3]
    #[arg(long, value_name = "N", value_parser = value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Keep records for this long, or `forever` [default: the cluster's, normally 7d]
    #[arg(long, value_name = "DURATION", value_parser = retention)]
    retention: Option<(String, String)>,
    /// A Kafka topic config; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = config)]
    config: Vec<(String, String)>,
    /// Succeed if the topic exists, whatever its settings
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    cluster: Cluster,
}

/// Delete a topic and all its records
#[derive(Args, Debug)]
#[command(after_help = "It can be undeleted for a day, or for the servers' --keep-deleted.
That needs a finished upgrade to 0.4.0 (see `synod upgrade`).

Examples:
  synod topics delete orders
  synod topics delete orders --purge")]
pub struct Delete {
    /// Topic name
    topic: String,
    /// Succeed if the topic does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    purge: PurgeFlags,
    #[command(flatten)]
    cluster: Cluster,
}

impl Create {
    pub async fn run(self) -> Outcome {
        let (partitions, replicas) = (self.partitions, self.replicas);
        let mut settings = TopicSettings { partitions, replicas, ..TopicSettings::default() };
        for (name, value) in self.config.into_iter().chain(self.retention) {
            if settings.configs.insert(name.clone(), value).is_some() {
                return Err(Failure::WrongUse(format!("the config {name} is set twice")));
            }
        }
        let client = TopicClient::new(self.cluster.connect()?);
        let result = match client.create_topic(&self.topic, settings).await {
            Ok(()) => {
                let count = match partitions {
                    Some(count) => count as usize,
                    None => client.metadata(&self.topic, false).await?.partitions.len(),
                };
                format!("created with {}", counted(count, "partition"))
            }
            Err(TopicError::Kafka(error))
                if self.if_not_exists && error.code == ErrorCode::TOPIC_ALREADY_EXISTS =>
            {
                "already exists".to_owned()
            }
            Err(error) => return Err(error.into()),
        };
        Ok(writeln!(std::io::stdout(), "topic {} {result}", self.topic)?)
    }
}

impl Delete {
    pub async fn run(self) -> Outcome {
        let remote = self.cluster.connect()?;
        let delete = Box::pin(async {
            match TopicClient::new(remote.clone()).delete_topic(&self.topic).await {
                Err(TopicError::Kafka(error))
                    if self.if_exists && error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION =>
                {
                    Ok("does not exist")
                }
                deleted => Ok(deleted.map(|()| "deleted")?),
            }
        });
        self.purge.run(Kind::Topic, &self.topic, &remote, delete).await
    }
}

pub(super) fn retention(text: &str) -> Result<(String, String), String> {
    let value = match text {
        "forever" => "-1".to_owned(),
        _ => parse::duration(text)?.as_millis().to_string(),
    };
    Ok(("retention.ms".to_owned(), value))
}

pub(super) fn config(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()));
    pair.ok_or("expected NAME=VALUE, such as cleanup.policy=compact")
}
