//! Reads a split as pairs of key and value, and fails unless it has the records that were planned.

use std::io::{self, Cursor, Read};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_jobs::framing::pair_into;
use synod_jobs::input::{InputFile, InputStore};
use synod_jobs::read_options::{ReadOptions, RecordMetadata, SplitSource};
use synod_jobs::{Framing, InputFormat, JobError, Progress};
use synod_topics::kafka::RecordRef;
use synod_topics::{ErrorCode, PartitionReader};

use super::planning::Version;
use super::{Topic, Topics, url};

impl InputStore for Topics {
    fn list(
        &self,
        name: &Path,
        format: &InputFormat,
        progress: &Progress,
    ) -> Result<Vec<InputFile>, JobError> {
        let (topic, selection) = self.input(name)?;
        topic.plan(&selection, format.lines_per_split, self.has_metadata, progress)
    }

    fn open(&self, input: &InputFile, _: Range<u64>) -> Result<Box<dyn Read + Send>, JobError> {
        self.check_unchanged(input)?;
        let (topic, selection) = self.input(&input.path)?;
        let (partition, offsets) = selection.as_split().ok_or_else(|| not_planned(input))?;
        let reader = topic.client.reader(&topic.name, partition, offsets);
        let Version { record_count: planned_count, has_metadata, .. } = version(input)?;
        Ok(Box::new(PairReader {
            topic,
            reader,
            partition,
            has_metadata,
            planned_count,
            count: 0,
            pairs: Cursor::default(),
        }))
    }

    fn check_unchanged(&self, input: &InputFile) -> Result<(), JobError> {
        let (topic, _) = self.input(&input.path)?;
        match topic.id()? == version(input)?.topic_id {
            true => Ok(()),
            false => Err(topic.failed("the topic was replaced during the job: run the job again")),
        }
    }

    fn framing(&self) -> Option<Framing> {
        Some(Framing::Pairs)
    }

    fn with_options(&self, options: ReadOptions) -> Option<Arc<dyn InputStore>> {
        Some(Arc::new(Topics { has_metadata: options.has_metadata, ..self.clone() }))
    }

    fn source_of(&self, input: &InputFile) -> SplitSource {
        match version(input) {
            Ok(Version { has_metadata: true, .. }) => SplitSource::TopicWithMetadata,
            _ => SplitSource::Other,
        }
    }
}

struct PairReader {
    topic: Topic,
    reader: PartitionReader,
    partition: i32,
    has_metadata: bool,
    planned_count: Option<u64>,
    count: u64,
    pairs: Cursor<Vec<u8>>,
}

impl Read for PairReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.pairs.read(into)?;
            if length > 0 || into.is_empty() || self.reader.remaining().is_empty() {
                return Ok(length);
            }
            self.refill().map_err(JobError::into_io)?;
        }
    }
}

impl PairReader {
    fn refill(&mut self) -> Result<(), JobError> {
        self.pairs.set_position(0);
        let pairs = self.pairs.get_mut();
        pairs.clear();
        self.topic.poll(&mut self.reader, |record| {
            self.count += 1;
            let RecordRef { offset, timestamp: timestamp_ms, .. } = record;
            let metadata = RecordMetadata { partition: self.partition, offset, timestamp_ms };
            let (key, value) = (record.key.unwrap_or_default(), record.value.unwrap_or_default());
            match self.has_metadata {
                true => pair_into(pairs, &metadata.prefix(key), value),
                false => pair_into(pairs, key, value),
            }
        })?;
        let problem = match self.planned_count {
            None if self.reader.has_gaps() => {
                "compaction or `synod give-up` has removed records: to read the rest, add the \
                 parameter compacted=true to the input"
            }
            Some(count) if self.reader.remaining().is_empty() && count != self.count => {
                "compaction has removed records since the job was planned: run the job again"
            }
            _ => return Ok(()),
        };
        Err(self.topic.failed(problem))
    }
}

impl Topic {
    /// Reads one batch. The offsets existed when they were fixed, so only a lagging replica is waited for.
    pub(super) fn poll(
        &self,
        reader: &mut PartitionReader,
        mut visit: impl FnMut(RecordRef<'_>),
    ) -> Result<(), JobError> {
        let (before, started_at) = (reader.remaining(), Instant::now());
        while reader.remaining() == before {
            if started_at.elapsed() > STALL_TIMEOUT {
                return Err(self.error(&ErrorCode::REQUEST_TIMED_OUT.into()));
            }
            self.wait(reader.poll(&mut visit))?;
        }
        Ok(())
    }
}

fn version(input: &InputFile) -> Result<Version, JobError> {
    serde_json::from_str(input.version.as_deref().unwrap_or_default())
        .map_err(|_| not_planned(input))
}

fn not_planned(input: &InputFile) -> JobError {
    url::invalid(&input.path, "this is not a planned split of a topic")
}

const STALL_TIMEOUT: Duration = Duration::from_secs(30);
