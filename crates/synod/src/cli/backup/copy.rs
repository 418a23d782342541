//! `synod backups restore --topic` and `--directory`: writes a part of a backup into a running cluster, as an
//! ordinary client with that client's rights.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use synod_archive::{BackupError, BackupKey, Location, Reader};
use synod_base::readable::counted;
use synod_client::system_time_ms;
use synod_files::objects::property::{ACL, LIFECYCLE, POLICY};
use synod_files::objects::{Attributes, Bucket, Expect, Objects, Part, Properties};
use synod_files::{
    FileError, FileInfo, Files, List, Version, check_prefix, directory_prefix, path_of_url,
};
use synod_server::{ExtractError, ExtractedDirectory, ExtractedTopic, Scratch};
use synod_topics::{ErrorCode, TopicClient, TopicError, TopicSettings};
use tempfile::TempDir;

use super::bar::Bar;
use super::{open, warn_if_stale};
use crate::cli::Outcome;
use crate::cli::connect::{Cluster, block_on};
use crate::cli::deleted::{Kind, discard};
use crate::cli::failure::Failure;
use crate::cli::output::plain;

pub struct PartCopy<'a> {
    pub path: String,
    size_bytes: u64,
    key: Option<BackupKey>,
    pub cluster: &'a Cluster,
    scratch: TempDir,
}

impl<'a> PartCopy<'a> {
    pub fn open(
        backup: &str,
        key: Option<BackupKey>,
        cluster: &'a Cluster,
    ) -> Result<Self, Failure> {
        let (reader, path, size_bytes) = open(backup, key.clone())?;
        warn_if_stale(&reader.manifest);
        let mut scratch = tempfile::Builder::new();
        scratch.prefix("synod-restore-").permissions(Permissions::from_mode(0o700));
        let scratch = scratch.tempdir().map_err(ExtractError::Io)?;
        Ok(PartCopy { path, size_bytes, key, cluster, scratch })
    }

    pub fn reader(&self) -> Result<Reader, BackupError> {
        Ok(Location::open_backup_with(&self.path, self.key.clone())?.0)
    }

    pub fn extract<T>(
        &self,
        load: impl FnOnce(Scratch<'_>) -> Result<T, ExtractError>,
    ) -> Result<T, Failure> {
        let mut bar = Bar::new("reading");
        let mut progress = |done| bar.show(done, self.size_bytes);
        let extracted = Scratch::open(self.scratch.path(), &mut progress).and_then(load);
        extracted.map_err(|error| Failure::Failed(format!("{}: {error}", self.path)))
    }

    pub fn topic(&self, source: &str, name: &str, keep_records: bool) -> Outcome {
        let mut topic =
            self.extract(|into| ExtractedTopic::load(&|| self.reader(), source, into))?;
        if keep_records {
            topic.settings.configs.insert("retention.ms".into(), "-1".into());
        }
        let count = block_on(async {
            let client = TopicClient::new(self.cluster.connect()?);
            create_topic(&client, name, topic.settings.clone()).await?;
            let copied = copy_records(&client, topic, name).await;
            if copied.is_err() {
                let remote = self.cluster.connect()?;
                Box::pin(discard(Kind::Topic, name, &remote, client.delete_topic(name))).await;
            }
            copied
        })?;
        let records = counted(count, "record");
        Ok(writeln!(std::io::stdout(), "restored {records} to topic {name}, with offsets from 0")?)
    }

    pub fn directory(&self, source: &str, target: &str) -> Outcome {
        let (source, target) = (prefix_of(source)?, prefix_of(target)?);
        let directory =
            self.extract(|into| ExtractedDirectory::load(&|| self.reader(), &source, into))?;
        let count = block_on(async {
            let files = Files::new(self.cluster.connect()?);
            if !files.list(List { limit: 1, ..List::below(&target) }).await?.files.is_empty() {
                let why =
                    format!("directory /{target} already exists; choose another name with --as");
                return Err(Failure::Failed(why));
            }
            // Other clients may have written there meanwhile, so nothing is removed.
            copy_files(&files, &directory, [&source, &target]).await.inspect_err(|_| {
                eprintln!(
                    "synod: directory /{target} is incomplete; remove it before you try again"
                );
            })
        })?;
        Ok(writeln!(std::io::stdout(), "restored {} to /{target}", counted(count, "file"))?)
    }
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
    let own =
        WHILE_COPYING.map(|(name, _)| (name.into(), topic.settings.configs.get(name).cloned()));
    client.alter_topic_configs(name, own.into()).await?;
    let configs = client.topic_configs(name).await?;
    let configs = BTreeMap::from_iter(configs.iter().map(|own| (&*own.name, &*own.value)));
    if configs.get("cleanup.policy").is_some_and(|policy| policy.contains("delete"))
        && let Some(limit_ms) = configs.get("retention.ms").and_then(|ms| ms.parse::<u64>().ok())
        && system_time_ms().saturating_sub(oldest_ms) > limit_ms
    {
        eprintln!(
            "synod: warning: topic {name} has records that are older than its retention.ms, and will \
             delete them; to keep them, restore it with --keep-records"
        );
    }
    Ok(count)
}

/// Returns their number.
async fn copy_files(
    files: &Files,
    directory: &ExtractedDirectory,
    [source, target]: [&str; 2],
) -> Result<usize, Failure> {
    let copy = async |file: FileInfo| {
        let path = format!("{target}{}", &file.path[source.len()..]);
        if let Some(mut attributes) = directory.attributes(&file)? {
            attributes.properties.retain(|name, _| name != ACL || source == target);
            return copy_object(files, directory, &file, &path, attributes).await;
        }
        let mut upload = files.create(&path).await?;
        for chunk in directory.chunks(&file) {
            upload.write(&chunk?).await?;
        }
        upload.finish().await?;
        Ok::<_, Failure>(())
    };
    let buckets = buckets_to_copy(&files.objects(), directory, [source, target]).await?;
    let (mut next, mut count) = (Some(String::new()), 0);
    while let Some(after) = next {
        let page = directory.page(after)?;
        (next, count) = (page.next, count + page.files.len());
        stream::iter(page.files)
            .map(&copy)
            .buffer_unordered(MAX_UPLOADS)
            .try_collect::<()>()
            .await?;
    }
    copy_buckets(&files.objects(), buckets).await?;
    Ok(count)
}

/// The buckets whose copies are buckets too, with their new names.
///
/// Only a lost bucket gets its public access and rules back. Others may have dropped them on purpose.
async fn buckets_to_copy(
    objects: &Objects,
    directory: &ExtractedDirectory,
    [source, target]: [&str; 2],
) -> Result<Vec<Bucket>, Failure> {
    let mut all = Vec::new();
    for mut bucket in directory.buckets()? {
        let prefix = directory_prefix(&bucket.name).replacen(source, target, 1);
        let Some((name, "")) = prefix.split_once('/') else { continue };
        let is_lost = name == bucket.name
            && matches!(objects.bucket(name).await, Err(FileError::NoBucket(_)));
        for (key, what) in [(POLICY, "policy"), (ACL, "ACL"), (LIFECYCLE, "expiry rules")] {
            if !is_lost && bucket.properties.remove(key).is_some() {
                eprintln!("synod: warning: bucket {name} does not get the {what} from the backup");
            }
        }
        all.push(Bucket { name: name.into(), ..bucket });
    }
    Ok(all)
}

/// Keeps the properties that a target already has.
async fn copy_buckets(objects: &Objects, buckets: Vec<Bucket>) -> Outcome {
    for bucket in buckets {
        let name = &bucket.name;
        if bucket.created_ms > 0 || !bucket.properties.is_empty() {
            ensure_bucket(objects, name).await?;
        }
        for (key, value) in bucket.properties {
            if !objects.bucket(name).await?.properties.contains_key(&key) {
                objects.set_bucket_property(name, &key, Some(value)).await?;
            }
        }
    }
    Ok(())
}

async fn ensure_bucket(objects: &Objects, name: &str) -> Outcome {
    if let Err(FileError::NoBucket(_)) = objects.bucket(name).await {
        match objects.create_bucket(name).await {
            Ok(()) | Err(FileError::Exists(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Keeps the ETag, the metadata and the parts, and creates the bucket if necessary.
async fn copy_object(
    files: &Files,
    directory: &ExtractedDirectory,
    file: &FileInfo,
    path: &str,
    attributes: Attributes,
) -> Outcome {
    let (objects, (bucket, key)) = (files.objects(), path.split_once('/').unwrap_or(("", path)));
    ensure_bucket(&objects, bucket).await?;
    // The bucket stands for the marker of the directory that has become it.
    if key.is_empty() && file.size_bytes == 0 {
        return Ok(());
    }
    let parts = directory.parts(file)?;
    if !parts.is_empty() {
        let upload = objects.create_multipart(path, Properties::new()).await?;
        let copied = copy_parts(&objects, &upload, parts, directory.chunks(file), attributes).await;
        if copied.is_err() {
            // If this fails too, the upload expires.
            let _ = objects.abort_multipart(&upload).await;
        }
        return copied;
    }
    let mut writer = objects.writer(path);
    for chunk in directory.chunks(file) {
        writer.write(&chunk?).await?;
    }
    Ok(writer.finish(attributes, Expect::Anything).await.map(drop)?)
}

/// Cuts the chunks into the original parts, and completes the upload.
async fn copy_parts(
    objects: &Objects,
    upload: &Version,
    parts: Vec<Part>,
    mut chunks: impl Iterator<Item = Result<Bytes, ExtractError>>,
    attributes: Attributes,
) -> Outcome {
    let (mut rest, mut copies) = (Bytes::new(), Vec::<Part>::new());
    for part in parts {
        let (mut writer, mut missing_bytes) = (objects.writer(&upload.path), part.size_bytes);
        while missing_bytes > 0 {
            if rest.is_empty() {
                let damaged = || ExtractError::Damaged(format!("file {}", upload.path));
                rest = chunks.next().ok_or_else(damaged)??;
            }
            let length = missing_bytes.min(rest.len() as u64);
            writer.write(&rest.split_to(length as usize)).await?;
            missing_bytes -= length;
        }
        copies.push(writer.finish_part(upload.id, part.number, part.attributes).await?);
    }
    objects.complete(upload, &copies, attributes, Expect::Anything).await?;
    Ok(())
}

fn prefix_of(word: &str) -> Result<String, Failure> {
    let prefix = directory_prefix(path_of_url(word).or(word.strip_prefix('/')).unwrap_or(word));
    check_prefix(&prefix).map_err(|error| Failure::WrongUse(plain(&error.to_string())))?;
    Ok(prefix)
}

impl From<ExtractError> for Failure {
    fn from(error: ExtractError) -> Self {
        Failure::Failed(error.to_string())
    }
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

const MAX_UPLOADS: usize = 16;
