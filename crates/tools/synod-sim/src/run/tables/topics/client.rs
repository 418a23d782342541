//! [`Client`]: one Kafka connection to a random broker. It breaks at random, which loses a response.

use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, Request, decode_response, encode_request};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::time::timeout;

use super::super::checker::Shared;
use super::super::work::pause;
use super::{EVENTS, Partition};

pub(super) struct Client {
    pub checker: Shared,
    pub rng: Rng,
    stream: Option<DuplexStream>,
}

impl Client {
    pub fn new(checker: Shared, rng: Rng) -> Self {
        Client { checker, rng, stream: None }
    }

    pub fn is_closed(&self) -> bool {
        self.checker.open().is_closed
    }

    pub fn count(&self, what: &'static str) {
        self.checker.open().count(what);
    }

    pub fn one_in(&mut self, count: u32) -> bool {
        self.rng.u32(..count) == 0
    }

    pub async fn pause(&mut self, most_millis: u64) {
        pause(&mut self.rng, most_millis).await;
    }

    pub fn random_partition(&mut self) -> Partition {
        self.rng.choice(self.checker.open().topics.partitions()).expect("there are some")
    }

    /// `topic-error`: the client has done nothing to deserve this code.
    pub fn expect(&self, request: &str, code: ErrorCode, allowed: &[ErrorCode]) {
        let is_expected = code == ErrorCode::NONE || code.is_retriable() || allowed.contains(&code);
        self.checker.open().require(is_expected, "topic-error", || format!("{request}: {code}"));
    }

    /// Drops the connection. Some pauses outlast a restart or a move.
    pub async fn back_off(&mut self) {
        self.stream = None;
        let most_millis = if self.one_in(8) { 2_500 } else { 150 };
        self.pause(most_millis).await;
    }

    /// A failure shows in `receive`.
    pub async fn send<R: Request>(&mut self, request: &R) {
        let stream = self.stream.get_or_insert_with(|| {
            let ((ours, theirs), checker) = (duplex(BUFFER_BYTES), self.checker.open());
            let listener = self.rng.choice(checker.topics.listeners.values());
            drop(listener.expect("all hosts have started once").send(theirs));
            ours
        });
        let request = encode_request(request, R::API.max_version, 0);
        let frame = [&(request.len() as u32).to_be_bytes()[..], &request].concat();
        drop(stream.write_all(&frame).await);
    }

    /// After an error, the outcome of all unanswered requests is unknown.
    pub async fn receive<R: Request>(&mut self) -> Result<R::Response, ErrorCode> {
        let mut stream = self.stream.take().ok_or(DISCONNECTED)?;
        let read = async {
            let mut response = vec![0; stream.read_u32().await.ok()? as usize];
            stream.read_exact(&mut response).await.ok().map(|_| Bytes::from(response))
        };
        let has_records = [ProduceRequest::KEY, FetchRequest::KEY].contains(&R::KEY);
        let limit = if has_records { RECORDS_TIMEOUT } else { REQUEST_TIMEOUT };
        let response = timeout(limit, read).await.ok().flatten().ok_or(DISCONNECTED)?;
        DISCONNECTED.unless(self.is_closed() || !self.one_in(25))?;
        self.stream = Some(stream);
        Ok(decode_response::<R>(response, R::API.max_version).expect("a response is well-formed"))
    }

    /// One attempt. `code_of` finds the error in the response.
    pub async fn call<R: Request>(
        &mut self,
        request: &R,
        code_of: fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, ErrorCode> {
        self.send(request).await;
        let result = self.receive::<R>().await;
        let result = result.and_then(|ok| code_of(&ok).into_result().map(|()| ok));
        if ErrorCode::of(&result).is_retriable() {
            self.back_off().await;
        }
        result
    }

    /// Repeats the request until it succeeds or fails for good.
    pub async fn retry<R: Request>(
        &mut self,
        request: &R,
        code_of: fn(&R::Response) -> ErrorCode,
    ) -> Result<R::Response, ErrorCode> {
        loop {
            let result = self.call(request, code_of).await;
            if !ErrorCode::of(&result).is_retriable() {
                return result;
            }
        }
    }

    /// The group's stable offset in a partition of `EVENTS`, or -1.
    pub async fn committed_offset(&mut self, group: &str, index: i32) -> i64 {
        let topics = Some(ByTopic::one(EVENTS, index));
        let groups =
            vec![OffsetFetchGroup { group_id: group.into(), topics, ..Default::default() }];
        let request = OffsetFetchRequest { groups, require_stable: true, ..Default::default() };
        let response = self.retry(&request, |response| match &response.groups[0] {
            GroupOffsets { error: ErrorCode::NONE, topics, .. } => only(topics).error,
            failed => failed.error,
        });
        only(&response.await.expect("offsets can be read").groups[0].topics).offset
    }
}

/// The result for a request's only partition.
pub(super) fn only<T>(topics: &[ByTopic<T>]) -> &T {
    &topics[0].partitions[0]
}

const DISCONNECTED: ErrorCode = ErrorCode::REQUEST_TIMED_OUT;
/// Short, so that a batch is resent while its first copy is still under way.
const RECORDS_TIMEOUT: Duration = Duration::from_secs(1);
/// The default of Java's client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const BUFFER_BYTES: usize = 64 * 1024;
