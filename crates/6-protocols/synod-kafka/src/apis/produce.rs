//! Produce: validates each batch, and passes it to its partition once. Retries are the client's, because
//! only it can keep them in order. With `acks=1` too, the response waits for a majority.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_base::{Encoder, FormatVersion, Wire};
use synod_kafka_wire::batch::{Batch, BatchError, BatchHeader, MAX_BATCH_BYTES, Producer};
use synod_kafka_wire::message_set::{self, is_message_set};
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{
    Compression, ErrorCode, KafkaError, MAX_UNCOMPRESSED_BYTES, RequestHeader, topic_id,
};
use synod_request::groups::CallError;
use synod_tables::{MAX_PARTITIONS, final_name};
use synod_topic_coordinator::PartitionId;
use synod_topic_log::{Append, Command, LogReader};
use tokio::time::Instant;

use super::respond;
use super::routing::Route;
use super::topics::check_name;
use crate::broker::{APPEND_PERMITS, decode};
use crate::config::Policy;
use crate::host::{Access, Resource};
use crate::in_sync::{InSyncReplicas, Required};
use crate::session::{CloseReason, Response, Session};

struct ValidBatch {
    route: Route,
    index: i32,
    header: BatchHeader,
    bytes: Bytes,
}

impl Session<'_> {
    pub async fn produce(
        &self,
        header: RequestHeader,
        body: Bytes,
        throttle_time_ms: i32,
    ) -> Result<Response<'_>, CloseReason> {
        let started = Instant::now();
        let request: ProduceRequest = header.decode_body(body)?;
        let (acks, asked) = (request.acks, ByTopic::map(&request.topics, |_, own| own.index));
        self.note_first_batches(&request);
        let has_v2 = self.broker.router.has_format(FormatVersion::V4).await;
        let (now_ms, validated) = match self.broker.now_ms().await {
            Ok(now_ms) => (now_ms, self.validate_request(&request, header.version, now_ms).await),
            Err(code) => (0, Err(code)),
        };
        let mut batches = match validated {
            Ok(batches) => batches,
            Err(code) => ByTopic::flatten(&asked).iter().map(|_| Err(code.into())).collect(),
        };
        for batch in batches.iter().flatten().filter(|one| one.header.producer.id >= 0) {
            self.use_name(&batch.route.topic.name);
        }
        self.check_quotas(&mut batches).await;
        if acks == ALL_ACKS {
            self.refuse_under_replicated(&mut batches).await;
        }
        if let Some(id) = request.transactional_id.as_ref().filter(|_| header.version >= 12) {
            self.add_batches_to_txn(id, &mut batches).await;
        }
        let required =
            Vec::from_iter(batches.iter().flatten().map(|one| one.route.required_replicas));
        let waits = acks == ALL_ACKS && required.iter().any(Option::is_some);
        let (in_sync, timeout_ms) =
            (waits.then(|| self.broker.in_sync.clone()), request.timeout_ms);
        let cost = batches.iter().flatten().map(|one| one.bytes.len().div_ceil(BYTES_PER_PERMIT));
        let cost = cost.sum::<usize>().min(APPEND_PERMITS) as u32;
        let permits = self.broker.appends.clone().acquire_many_owned(cost).await;
        let writes = Vec::from_iter(
            batches.iter_mut().flatten().map(|one| self.append(one, now_ms, has_v2)),
        );
        let me = self.broker.options.node;
        let forwarded = batches.iter().flatten().filter(|one| one.route.leader != me).count();
        let may_overtake = self.state().forwarded_batches > 0;
        self.state().forwarded_batches += forwarded;
        // A task, so that a client which reads no responses keeps no permits.
        let answers = tokio::spawn(async move {
            let answers = (join_all(writes).await, permits).0;
            let confirmations = match in_sync {
                Some(in_sync) => confirm(&in_sync, required, &answers, timeout_ms).await,
                None => Vec::new(),
            };
            (answers, confirmations)
        });
        Ok(Box::pin(async move {
            let (answers, confirmations) = answers.await.unwrap_or_default();
            let (mut answers, mut confirmations) = (answers.into_iter(), confirmations.into_iter());
            self.state().forwarded_batches -= forwarded;
            let results = Vec::from_iter(batches.into_iter().map(|batch| {
                let (batch, confirmed) = (batch?, confirmations.next().unwrap_or(Ok(())));
                self.on_appended(&batch, answers.next().unwrap_or(Err(CallError::Unknown)))
                    .inspect(|_| {
                        self.broker.report_if_expired(&batch.route.topic, &batch.header, now_ms)
                    })
                    .and_then(|produced| confirmed.map(|()| produced))
                    .map_err(|error| match error.code {
                        // Calls to other nodes can be reordered. After a success for the previous
                        // batch, this code would tell the producer that records were lost.
                        ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER if may_overtake => {
                            ErrorCode::NOT_LEADER_OR_FOLLOWER.into()
                        }
                        ErrorCode::INVALID_TXN_STATE
                            if header.version >= 11 && batch.header.is_transactional() =>
                        {
                            ErrorCode::TRANSACTION_ABORTABLE.because(NOT_IN_TXN)
                        }
                        _ => error,
                    })
            }));
            let mut errors = results.iter().filter_map(|result| result.as_ref().err());
            self.broker.counters.failed_batches.fetch_add(errors.clone().count() as u64, Relaxed);
            let has_failed = errors.clone().next().is_some();
            self.broker.counters.api.add_one(Some(started.elapsed()), has_failed);
            match errors.next() {
                _ if acks != 0 => Ok(encode(&header, &asked, results, throttle_time_ms)),
                Some(error) => Err(CloseReason::Unacknowledged(error.code)),
                None => Ok(Vec::new()),
            }
        }))
    }

    /// The response to a request that is too large, of which this is the start.
    pub fn refuse_produce(&self, start: Bytes) -> Option<Vec<Bytes>> {
        let (header, body) = RequestHeader::decode(start).ok()?;
        let request = header.decode_produce_start(body).ok().filter(|own| own.acks != 0)?;
        let asked = ByTopic::map(&request.topics, |_, own| own.index);
        let count = ByTopic::flatten(&asked).len();
        self.broker.counters.failed_batches.fetch_add(count as u64, Relaxed);
        self.broker.counters.api.add_one(None, true);
        Some(encode(&header, &asked, vec![Err(ErrorCode::MESSAGE_TOO_LARGE.into()); count], 0))
    }

    /// If a producer's first batch fails for any reason, its next must not take its place.
    fn note_first_batches(&self, request: &ProduceRequest) {
        let awaited = &mut self.state().awaiting_first_batch;
        for (name, ProducePartition { index, records }) in ByTopic::flatten(&request.topics) {
            if let Ok(BatchHeader { producer, base_sequence: 0, .. }) = BatchHeader::parse(records)
                && (check_name(final_name(name)).is_ok() || topic_id::from_name(name).is_some())
                && awaited.len() < MAX_PARTITIONS
            {
                awaited.insert((producer.id, *index, name.into()));
            }
        }
    }

    async fn validate_request(
        &self,
        request: &ProduceRequest,
        version: i16,
        now_ms: i64,
    ) -> Result<Vec<Result<ValidBatch, KafkaError>>, ErrorCode> {
        ErrorCode::INVALID_REQUIRED_ACKS.unless((-1..=1).contains(&request.acks))?;
        let id = request.transactional_id.as_deref().unwrap_or("");
        let may_transact = match id {
            "" => self.host.is_permitted(Resource::TransactionalId, id, Access::Write),
            _ => self.authorize(Resource::TransactionalId, id, Access::Write),
        };
        let partitions = ByTopic::flatten(&request.topics);
        let names = partitions.iter().map(|(name, own)| (*name, own.index)).collect();
        let routes = self.route(names, Access::Write, request.acks != 0).await;
        let batches = Vec::from_iter(partitions.iter().map(|(_, own)| (*own).clone()));
        let codec = |bytes| BatchHeader::parse(bytes).and_then(|header| header.compression());
        let is_quick = batches.iter().all(|own| codec(&own.records) == Ok(Compression::None))
            && routes.iter().flatten().all(|own| own.topic.policy.compression.is_none())
            && batches.iter().map(|own| own.records.len()).sum::<usize>() <= MAX_INLINE_BYTES;
        let validate_all = move || {
            let mut read_bytes = 0;
            Vec::from_iter(routes.into_iter().zip(batches).map(|(route, own)| {
                let route = route?;
                // The client sends the remaining batches again.
                ErrorCode::REQUEST_TIMED_OUT.unless(read_bytes < MAX_READ_BYTES)?;
                let bytes = match version < 3 && is_message_set(&own.records) {
                    true => message_set::to_batch(&own.records, &mut read_bytes)?,
                    false => own.records,
                };
                let bytes = validate(bytes, &route.topic.policy, now_ms, &mut read_bytes)?;
                let header = BatchHeader::parse(&bytes)?;
                ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
                    .unless(may_transact || !header.is_transactional())?;
                Ok(ValidBatch { route, index: own.index, header, bytes })
            }))
        };
        match is_quick {
            true => Ok(validate_all()),
            false => self.broker.blocking(&self.broker.decompressions, validate_all).await,
        }
    }

    async fn refuse_under_replicated(&self, batches: &mut [Result<ValidBatch, KafkaError>]) {
        let mut checks = Vec::new();
        for batch in batches {
            let Some(required) = batch.as_ref().ok().and_then(|one| one.route.required_replicas)
            else {
                continue;
            };
            checks.push(async move {
                match self.broker.in_sync.count(required).await {
                    Ok(count) if count >= required.count => {}
                    Ok(count) => {
                        let why = format!(
                            "min.insync.replicas is {}, with {count} in sync",
                            required.count
                        );
                        *batch = Err(ErrorCode::NOT_ENOUGH_REPLICAS.because(why));
                    }
                    Err(error) => {
                        self.broker.placement.invalidate(required.group);
                        *batch = Err(to_kafka_error(error));
                    }
                }
            });
        }
        join_all(checks).await;
    }

    async fn add_batches_to_txn(&self, id: &str, batches: &mut [Result<ValidBatch, KafkaError>]) {
        let in_txn = || batches.iter().flatten().filter(|one| one.header.is_transactional());
        let Some(producer) = in_txn().next().map(|first| first.header.producer) else { return };
        let partitions = in_txn()
            .map(|one| PartitionId { topic: one.route.topic.id, index: one.index })
            .collect();
        if let Err(error) = self.add_for_produce(id, producer, partitions).await {
            batches.iter_mut().filter(|one| one.is_ok()).for_each(|one| *one = Err(error.clone()));
        }
    }

    /// Clients do not retry `POLICY_VIOLATION`, so the application sees the reason at once.
    async fn check_quotas(&self, batches: &mut [Result<ValidBatch, KafkaError>]) {
        for batch in batches {
            let Ok(ValidBatch { route, bytes, .. }) = batch else { continue };
            let checked =
                self.broker.router.check_quota(&route.topic.table, bytes.len() as u64).await;
            if let Err(error) = checked {
                *batch = Err(ErrorCode::POLICY_VIOLATION.because(error.to_string()));
            }
        }
    }

    /// Takes the bytes, which are on their way when this returns.
    fn append(
        &self,
        valid: &mut ValidBatch,
        now_ms: i64,
        has_v2: bool,
    ) -> impl Future<Output = Result<Bytes, CallError>> + use<> {
        let policy = &valid.route.topic.policy;
        let (segment_bytes, segment_ms) = (policy.segment_bytes, policy.roll_ms(valid.route.group));
        let follows_first_batch = {
            let awaited = &self.state().awaiting_first_batch;
            !awaited.is_empty() && valid.keys().any(|key| awaited.contains(&key))
        };
        let batch = std::mem::take(&mut valid.bytes);
        let mut command = Encoder::with_capacity(batch.len() + size_of::<Append>());
        let append = Append { now_ms, segment_bytes, segment_ms, follows_first_batch, batch };
        let producer_expiry_ms = policy.producer_expiry_ms;
        match has_v2 {
            true => Command::AppendV2 { append, producer_expiry_ms }.put(&mut command),
            false => Command::Append(append).put(&mut command),
        }
        self.broker.router.begin_write(valid.route.leader, valid.route.group, command.into_bytes())
    }

    fn on_appended(
        &self,
        batch: &ValidBatch,
        answer: Result<Bytes, CallError>,
    ) -> Result<ProducedPartition, KafkaError> {
        let (broker, header) = (self.broker, batch.header);
        let answer = answer.inspect_err(|_| broker.placement.invalidate(batch.route.group));
        let base_offset = decode(answer.map_err(to_kafka_error)?)
            .inspect_err(|code| broker.topics.on_partition_error(*code))?;
        if !self.state().awaiting_first_batch.is_empty() {
            batch.keys().for_each(|key| _ = self.state().awaiting_first_batch.remove(&key));
        }
        broker.counters.produced_records.fetch_add(header.record_count as u64, Relaxed);
        broker.counters.produced_bytes.fetch_add(header.size_bytes as u64, Relaxed);
        let log = broker.options.readers.get::<LogReader>(batch.route.group);
        Ok(ProducedPartition {
            base_offset,
            log_append_time_ms: if header.has_log_append_time() {
                header.max_timestamp
            } else {
                -1
            },
            log_start_offset: log.map_or(-1, |log| log.bounds().start),
            ..Default::default()
        })
    }
}

impl ValidBatch {
    /// An earlier request may have given the topic by its name or by its ID.
    fn keys(&self) -> impl Iterator<Item = (i64, i32, String)> {
        let topic = &self.route.topic;
        let names = [topic.name.clone(), topic_id::to_name(topic.uuid)];
        names.into_iter().map(|name| (self.header.producer.id, self.index, name))
    }
}

/// Waits for the replicas that each appended batch requires.
async fn confirm(
    in_sync: &InSyncReplicas,
    required: Vec<Option<Required>>,
    answers: &[Result<Bytes, CallError>],
    timeout_ms: i32,
) -> Vec<Result<(), KafkaError>> {
    let mut waits = Vec::new();
    for (required, answer) in required.into_iter().zip(answers) {
        waits.push(async move {
            match required {
                Some(required) if answer.is_ok() => in_sync.wait(required, timeout_ms).await,
                _ => Ok(()),
            }
        });
    }
    join_all(waits).await
}

/// Reads every record, because one that consumers cannot decode would stop them. Returns the batch to store.
fn validate(
    bytes: Bytes,
    policy: &Policy,
    now_ms: i64,
    read_bytes: &mut usize,
) -> Result<Bytes, KafkaError> {
    let size = bytes.len();
    check_size(size, policy)?;
    let require = |holds: bool, why| holds.then_some(()).ok_or(BatchError::Invalid(why));
    let batch = Batch::parse(&bytes)?;
    batch.verify()?;
    let mut header = batch.header;
    header.base_offset = 0;
    require(header.size_bytes == size, "a request may have only one batch for each partition")?;
    require(!header.is_control(), "only the broker writes control batches")?;
    let has_valid_producer = match header.producer {
        Producer { id: -1, .. } => !header.is_transactional(),
        Producer { id, epoch } => id >= 0 && epoch >= 0 && header.base_sequence >= 0,
    };
    require(has_valid_producer, "its producer ID, epoch or sequence number is negative")?;
    let allowed_times = now_ms.saturating_sub(policy.timestamp_before_max_ms)
        ..=now_ms.saturating_add(policy.timestamp_after_max_ms);
    let (mut count, mut max_timestamp) = (0, -1);
    let records = batch.decompress();
    *read_bytes += records.as_ref().map_or(MAX_UNCOMPRESSED_BYTES, |records| records.len());
    let (records, codec) = (records?, header.compression()?);
    for record in header.records(&records) {
        let (record, ignores_time) = (record?, policy.uses_log_append_time);
        require(record.offset == count, "its offsets are not consecutive")?;
        let fits = codec == Compression::None || record.size_bytes() <= policy.max_record_bytes;
        require(fits, "a record is larger than the topic's max.decompressed.message.bytes")?;
        require(record.key.is_some() || !policy.compacts, "a compacted topic needs keys")?;
        if !(ignores_time || record.timestamp == -1 || allowed_times.contains(&record.timestamp)) {
            let why = format!("the timestamp {} is too far from now ({now_ms})", record.timestamp);
            return Err(ErrorCode::INVALID_TIMESTAMP.because(why));
        }
        (count, max_timestamp) = (count + 1, max_timestamp.max(record.timestamp));
    }
    let is_complete = count == i64::from(header.record_count) && count == header.end_offset();
    require(is_complete, "its record count is wrong")?;
    let (mut bytes, mut batch) = (bytes.clone(), batch);
    if let Some((codec, level)) = policy.compression.filter(|wanted| wanted.0 != codec) {
        bytes = header.with_codec(codec, level, &records);
        check_size(bytes.len(), policy)?;
        batch = Batch::parse(&bytes)?;
    }
    Ok(if policy.uses_log_append_time {
        batch.with_timestamp(now_ms, true)
    } else if max_timestamp != header.max_timestamp {
        // Some clients leave this field unset, and retention relies on it.
        batch.with_timestamp(max_timestamp, header.has_log_append_time())
    } else {
        bytes
    })
}

fn check_size(size: usize, policy: &Policy) -> Result<(), KafkaError> {
    let limit = policy.max_batch_bytes;
    ErrorCode::MESSAGE_TOO_LARGE.unless(size <= limit).map_err(|code| {
        let name =
            if limit < MAX_BATCH_BYTES { "the topic's max.message.bytes" } else { "Synod's limit" };
        code.because(format!("the batch has {size} bytes; {name} is {limit}"))
    })
}

fn to_kafka_error(error: CallError) -> KafkaError {
    let code = match error {
        CallError::Unknown => ErrorCode::REQUEST_TIMED_OUT,
        CallError::Overloaded => ErrorCode::NOT_ENOUGH_REPLICAS,
        CallError::DiskFull => ErrorCode::KAFKA_STORAGE_ERROR,
        _ => ErrorCode::NOT_LEADER_OR_FOLLOWER,
    };
    code.because(error.to_string())
}

fn encode(
    header: &RequestHeader,
    asked: &[ByTopic<i32>],
    results: Vec<Result<ProducedPartition, KafkaError>>,
    throttle_time_ms: i32,
) -> Vec<Bytes> {
    let topics = respond(asked, results, |&index, result| match result {
        Ok(produced) => ProducedPartition { index, ..produced },
        Err(KafkaError { code: error, message }) => {
            ProducedPartition { index, error, error_message: Some(message), ..Default::default() }
        }
    });
    header.encode_response::<ProduceRequest>(&ProduceResponse { topics, throttle_time_ms })
}

const NOT_IN_TXN: &str = "the partition is not part of an open transaction of this producer";
const ALL_ACKS: i16 = -1;
/// Validating more would hold up the other connections of the thread.
const MAX_INLINE_BYTES: usize = 4 * 1024 * 1024;
/// The uncompressed records of one request.
const MAX_READ_BYTES: usize = 4 * MAX_UNCOMPRESSED_BYTES;
const BYTES_PER_PERMIT: usize = 4096;

#[cfg(test)]
mod tests {
    use synod_kafka_wire::Record;
    use synod_kafka_wire::batch::BatchEncoder;

    use super::*;

    const NOW_MS: i64 = 1000;

    fn batch(encoder: BatchEncoder, timestamps: [i64; 2]) -> Bytes {
        encoder.encode(&timestamps.map(|timestamp| Record { timestamp, ..Record::default() }))
    }

    fn stored(bytes: Bytes, configs: &[(&str, &str)]) -> Result<Bytes, ErrorCode> {
        validate(bytes, &Policy::with(configs), NOW_MS, &mut 0).map_err(|error| error.code)
    }

    #[test]
    fn a_full_disk_error_mentions_inodes() {
        let text = to_kafka_error(CallError::DiskFull).message;
        assert!(text.starts_with("a disk is full") && text.contains("inodes"));
    }

    #[test]
    fn a_batch_that_would_break_offsets_or_transactions_is_rejected() {
        let (plain, producer) = (BatchEncoder::default(), Producer { id: 1, epoch: 0 });
        let valid = batch(plain, [1, 2]);
        let parsed = Batch::parse(&valid).unwrap();
        let only = |offset: i64| parsed.retain(|record| record.offset == offset).unwrap().unwrap();
        for invalid in [
            only(0),
            only(1),
            parsed.placeholder(),
            valid.repeat(2).into(),
            BatchEncoder::marker(producer, true, 1),
            batch(BatchEncoder { producer, ..plain }, [1, 2]),
            batch(BatchEncoder { is_transactional: true, ..plain }, [1, 2]),
        ] {
            assert_eq!(stored(invalid, &[]), Err(ErrorCode::INVALID_RECORD));
        }
        let mut damaged = valid.to_vec();
        damaged[30] ^= 1;
        assert_eq!(stored(damaged.into(), &[]), Err(ErrorCode::CORRUPT_MESSAGE));
    }

    #[test]
    fn the_limits_of_a_topic_apply_with_every_codec() {
        for compression in Compression::ALL {
            let bytes = batch(BatchEncoder { compression, ..Default::default() }, [990, 1010]);
            for (config, expected) in [
                (("message.timestamp.difference.max.ms", "10"), Ok(bytes.clone())),
                (("message.timestamp.before.max.ms", "9"), Err(ErrorCode::INVALID_TIMESTAMP)),
                (("message.timestamp.after.max.ms", "9"), Err(ErrorCode::INVALID_TIMESTAMP)),
                (("max.message.bytes", "61"), Err(ErrorCode::MESSAGE_TOO_LARGE)),
                (("cleanup.policy", "compact"), Err(ErrorCode::INVALID_RECORD)),
            ] {
                assert_eq!(stored(bytes.clone(), &[config]), expected, "{config:?}");
            }
        }
    }

    #[test]
    fn a_batch_is_stored_with_the_codec_of_its_topic() {
        let with = |compression| batch(BatchEncoder { compression, ..Default::default() }, [1, 2]);
        let names = ["uncompressed", "gzip", "snappy", "lz4", "zstd"];
        for sent in Compression::ALL {
            for (name, wanted) in names.into_iter().zip(Compression::ALL) {
                assert_eq!(stored(with(sent), &[("compression.type", name)]), Ok(with(wanted)));
            }
            let limited = stored(with(sent), &[("max.decompressed.message.bytes", "5")]);
            assert_eq!(limited.is_ok(), sent == Compression::None);
        }
    }

    #[test]
    fn a_stored_header_has_the_largest_timestamp_that_consumers_see() {
        for (kind, timestamps, claims_append_time, expected) in [
            ("CreateTime", [7, 3], false, 7),
            ("LogAppendTime", [7, i64::MAX], false, NOW_MS),
            ("CreateTime", [7, i64::MAX], true, -1),
        ] {
            let sent = batch(BatchEncoder::default(), timestamps);
            let sent = Batch::parse(&sent).unwrap().with_timestamp(-5, claims_append_time);
            let bytes = stored(sent, &[("message.timestamp.type", kind)]).unwrap();
            let batch = Batch::parse(&bytes).unwrap();
            let records = batch.decompress().unwrap();
            let seen = batch.header.records(&records).map(|one| one.unwrap().timestamp).max();
            assert_eq!((batch.header.max_timestamp, seen), (expected, Some(expected)));
            assert_eq!(batch.verify(), Ok(()));
        }
    }
}
