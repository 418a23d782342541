//! `synod feeds`: creates, lists, describes and deletes change feeds.

use std::io::{Write, stdout};
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod_feeds::{FEEDS_PATH, FeedReport};
use tokio::time::{Instant, sleep};

use super::Outcome;
use super::admin_api::{Api, Resource};
use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::{plain, print_json, print_table, size};
use super::partitions::heading;

/// Publish the changes of a table or of keys to a topic
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod feeds create orders --table orders --topic order-changes
  synod feeds list")]
pub struct Feeds {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Publish the existing data and then each change, in Debezium's format
    #[command(after_help = "Examples:
  synod feeds create orders --table orders --topic order-changes
  synod feeds create config --prefix /config/ --topic config-changes --format text")]
    Create {
        #[command(flatten)]
        feed: NewFeed,
        /// Do not wait until the existing data has been read
        #[arg(long)]
        no_wait: bool,
        /// Succeed if the feed exists, whatever its settings
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// List the feeds and their lag
    #[command(after_help = "Example:\n  synod feeds list")]
    List {
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Show a feed's settings and lag
    #[command(after_help = "Example:\n  synod feeds describe orders")]
    Describe {
        /// Feed name
        #[arg(value_parser = name)]
        name: String,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Stop a feed and discard its undelivered changes; its topic stays
    #[command(after_help = "Example:\n  synod feeds delete orders")]
    Delete {
        /// Feed name
        #[arg(value_parser = name)]
        name: String,
        /// Succeed if the feed does not exist
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        cluster: Cluster,
    },
}

#[derive(Args, Debug, Serialize)]
#[command(group = ArgGroup::new("source").required(true))]
struct NewFeed {
    /// Feed name
    #[arg(value_parser = name)]
    name: String,
    /// Table whose rows are published
    #[arg(long, group = "source")]
    table: Option<String>,
    /// Prefix of the keys that are published
    #[arg(long, group = "source")]
    prefix: Option<String>,
    /// Topic that receives the changes; created if it does not exist
    #[arg(long)]
    topic: String,
    /// How values are written; one that does not fit gets the next format
    #[arg(long, default_value = "json", value_parser = ["json", "text", "base64"])]
    format: String,
    /// Follow each deletion by a record without a value, for a compacted topic
    #[arg(long)]
    tombstones: bool,
    /// Give each key and value a schema, as Kafka Connect's JSON converter expects by default
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    schema: bool,
}

#[derive(Deserialize)]
struct Listing {
    feeds: Vec<FeedReport>,
}

impl Feeds {
    pub fn run(self) -> Outcome {
        block_on(async {
            match self.command {
                Command::Create { feed, no_wait, if_not_exists, cluster } => {
                    let api = Api::new(&cluster)?;
                    if if_not_exists
                        && find(&api, &feed.name).await?.is_some_and(|own| own.state != "deleting")
                    {
                        return Ok(writeln!(stdout(), "feed {} already exists", feed.name)?);
                    }
                    create(&api, &feed, no_wait).await
                }
                Command::List { json, cluster } => list(&Api::new(&cluster)?, json).await,
                Command::Describe { name, json, cluster } => {
                    describe(&Api::new(&cluster)?, &name, json).await
                }
                Command::Delete { name, if_exists, cluster } => {
                    let api = Api::new(&cluster)?;
                    if if_exists && find(&api, &name).await?.is_none() {
                        return Ok(writeln!(stdout(), "feed {name} does not exist")?);
                    }
                    delete(&api, &name).await
                }
            }
        })
    }
}

async fn create(api: &Api, feed @ NewFeed { name, .. }: &NewFeed, no_wait: bool) -> Outcome {
    api.apply::<Value>(&FEEDS, json!({ "create": feed })).await?;
    if !no_wait && !leaves_state(api, name, "scanning").await? {
        eprintln!(
            "feed {name} is reading the existing data; it continues if you interrupt this command"
        );
        while !leaves_state(api, name, "scanning").await? {}
    }
    Ok(writeln!(stdout(), "feed {name} publishes to topic {}", feed.topic)?)
}

async fn delete(api: &Api, name: &str) -> Outcome {
    api.apply::<Value>(&FEEDS, json!({ "delete": { "name": name } })).await?;
    Ok(match leaves_state(api, name, "deleting").await {
        Ok(true) => writeln!(stdout(), "deleted feed {name}"),
        _ => writeln!(stdout(), "stopped feed {name}; it is deleted when all partitions respond"),
    }?)
}

async fn list(api: &Api, json: bool) -> Outcome {
    let Listing { feeds } = api.read(&FEEDS).await.map_err(Failure::Failed)?;
    if json {
        return Ok(feeds.iter().try_for_each(|feed| print_json(&mut stdout(), feed))?);
    }
    let mut lines = heading("NAME SOURCE TOPIC STATE LAG");
    for feed in feeds {
        let cells = [&feed.name, &feed.source(), &feed.topic, &feed.status(), &feed.lag()];
        lines.push(cells.map(|cell| plain(cell)).into());
    }
    Ok(print_table(&mut stdout(), &lines)?)
}

async fn describe(api: &Api, name: &str, json: bool) -> Outcome {
    let missing = || Failure::Failed(format!("feed {name:?} does not exist"));
    let feed = find(api, name).await?.ok_or_else(missing)?;
    if json {
        return Ok(print_json(&mut stdout(), &feed)?);
    }
    let changes = if feed.lag() == "1" { "change" } else { "changes" };
    let lines = [
        ("source", feed.source()),
        ("topic", feed.topic.clone()),
        ("partitions", feed.partitions.to_string()),
        ("format", format!("{}{}", feed.format, if feed.schema { ", with a schema" } else { "" })),
        ("tombstones", if feed.tombstones { "yes" } else { "no" }.into()),
        ("state", feed.status()),
        ("lag", format!("{} {changes}, {}", feed.lag(), size(feed.lag_bytes))),
    ];
    Ok(print_table(&mut stdout(), &lines.map(|(name, value)| vec![name.into(), plain(&value)]))?)
}

/// Waits for at most `--timeout`.
async fn leaves_state(api: &Api, name: &str, state: &str) -> Result<bool, Failure> {
    let started_at = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;
        let has_left =
            find(api, name).await.map(|feed| feed.is_none_or(|feed| feed.state != state));
        if matches!(has_left, Ok(true)) || started_at.elapsed() >= api.timeout {
            return has_left;
        }
    }
}

async fn find(api: &Api, name: &str) -> Result<Option<FeedReport>, Failure> {
    let one = Resource { path: &format!("{FEEDS_PATH}/{name}"), ..FEEDS };
    Ok(api.read::<Listing>(&one).await.map_err(Failure::Failed)?.feeds.pop())
}

fn name(text: &str) -> Result<String, &'static str> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_plain && !text.is_empty() { Ok(text.into()) } else { Err("use a-z, A-Z, 0-9, - and _") }
}

const FEEDS: Resource = Resource {
    path: FEEDS_PATH,
    read_key: "synod/feeds",
    status_command: "synod feeds list",
    change_timeout: Duration::from_secs(10),
};
const POLL_INTERVAL: Duration = Duration::from_millis(200);
