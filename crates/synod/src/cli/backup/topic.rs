//! `synod backups restore --topic`: copies the committed records of a topic into a draft.

use std::collections::BTreeMap;

use synod_base::readable::counted;
use synod_client::system_time_ms;
use synod_server::ExtractedTopic;
use synod_tables::final_name;
use synod_topics::{ErrorCode, TopicClient, TopicError, TopicSettings};

use super::copy::PartCopy;
use super::draft::{Destination, Names};
use crate::cli::Outcome;
use crate::cli::connect::block_on;
use crate::cli::deleted::Kind;
use crate::cli::failure::Failure;

pub fn restore_topic(copy: &PartCopy<'_>, names: Names<'_>, keep_records: bool) -> Outcome {
    let mut topic =
        copy.extract(|into| ExtractedTopic::load(&|| copy.reader(), names.source, into))?;
    if keep_records {
        topic.settings.configs.insert("retention.ms".into(), "-1".into());
    }
    block_on(async {
        let remote = copy.cluster.connect()?;
        let destination = Destination::check(Kind::Topic, names, &remote).await?;
        let (draft, client) = (destination.begin(&remote).await?, TopicClient::new(remote));
        create_topic(&client, &draft.name, topic.settings.clone()).await?;
        let copied = copy_records(&client, topic, &draft.name).await;
        let count = draft.finish(copied).await?;
        destination.report(&counted(count, "record"), ", with offsets from 0")
    })
}

async fn create_topic(client: &TopicClient, name: &str, mut settings: TopicSettings) -> Outcome {
    settings.configs.extend(WHILE_COPYING.map(|(name, value)| (name.into(), value.into())));
    match client.create_topic(name, settings.clone()).await {
        // This cluster has fewer nodes.
        Err(TopicError::Kafka(error)) if error.code == ErrorCode::INVALID_REPLICATION_FACTOR => {
            Ok(client.create_topic(name, TopicSettings { replicas: None, ..settings }).await?)
        }
        created => Ok(created?),
    }
}

/// Then gives the topic its own configs. Returns the number of records.
async fn copy_records(
    client: &TopicClient,
    topic: ExtractedTopic,
    name: &str,
) -> Result<usize, Failure> {
    let (mut producer, mut count, mut oldest_ms) = (client.producer(name).await?, 0, u64::MAX);
    for (index, mut partition) in (0..).zip(topic.partitions) {
        while let Some((records, compression)) = partition.next_batch()? {
            for record in records {
                count += 1;
                oldest_ms = oldest_ms.min(record.timestamp.try_into().unwrap_or(u64::MAX));
                producer.set_compression(compression);
                producer.send_unchanged(index, record).await?;
            }
        }
    }
    producer.flush().await?;
    let original =
        WHILE_COPYING.map(|(name, _)| (name.into(), topic.settings.configs.get(name).cloned()));
    client.alter_topic_configs(name, original.into()).await?;
    let configs = client.topic_configs(name).await?;
    let configs = BTreeMap::from_iter(configs.iter().map(|config| (&*config.name, &*config.value)));
    if configs.get("cleanup.policy").is_some_and(|policy| policy.contains("delete"))
        && let Some(limit_ms) = configs.get("retention.ms").and_then(|ms| ms.parse::<u64>().ok())
        && system_time_ms().saturating_sub(oldest_ms) > limit_ms
    {
        let name = final_name(name);
        eprintln!(
            "synod: warning: topic {name} has records that are older than its retention.ms, and will \
             delete them; to keep them, restore it with --keep-records"
        );
    }
    Ok(count)
}

/// With these configs, a topic accepts and keeps every record as it is.
const WHILE_COPYING: [(&str, &str); 9] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("min.insync.replicas", "1"),
    ("max.message.bytes", "2147483647"),
    ("max.decompressed.message.bytes", "2147483639"),
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];
