//! Watchers during the put load. Each has one stream and a share of the keys, so a put causes one event, and
//! a store whose watchers lag is detected.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, Bytes, BytesMut};
use h2::{RecvStream, SendStream};
use prost::Message;
use synod_proto::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::grpc::{Connection, FRAME_HEADER_BYTES, frame};
use super::requests::key;

/// They watch until this is dropped.
pub struct Watchers {
    events: watch::Receiver<u64>,
    tasks: JoinSet<Result<()>>,
}

impl Watchers {
    /// Returns when all watches are there; of fewer keys than watchers each has one.
    pub async fn start(connections: &[Connection], keys: u32) -> Result<Self> {
        let (seen, events) = watch::channel(0);
        let mut tasks = JoinSet::new();
        let count = WATCHERS.min(keys);
        for (number, connection) in (0..count).zip(connections.iter().cycle()) {
            let (from, to) = (key(number * keys / count), key((number + 1) * keys / count));
            let mut watcher = Watcher::open(connection.clone(), from, to).await?;
            let seen = seen.clone();
            tasks.spawn(async move {
                loop {
                    let events = watcher.next().await?.events.len();
                    seen.send_modify(|seen| *seen += events as u64);
                }
            });
        }
        Ok(Watchers { events, tasks })
    }

    /// Fails unless they have seen so many puts, or do so soon.
    pub async fn have_seen(mut self, puts: u64) -> Result<()> {
        if tokio::time::timeout(MAX_LAG, self.events.wait_for(|seen| *seen >= puts))
            .await
            .is_ok_and(|seen| seen.is_ok())
        {
            return Ok(());
        }
        if let Some(ended) = self.tasks.try_join_next() {
            ended??;
        }
        bail!("watchers have seen {} of {puts} puts", *self.events.borrow())
    }
}

struct Watcher {
    _requests: SendStream<Bytes>,
    answers: RecvStream,
    buffer: BytesMut,
}

impl Watcher {
    async fn open(mut connection: Connection, key: Bytes, range_end: Bytes) -> Result<Self> {
        let create = WatchCreateRequest { key, range_end, ..WatchCreateRequest::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let method = connection.method("/etcdserverpb.Watch/Watch");
        let (answer, _requests) = connection.send(&method, frame(&request), false).await?;
        let answers = answer.await?.into_body();
        let mut watcher = Watcher { _requests, answers, buffer: BytesMut::new() };
        let first = watcher.next().await?;
        ensure!(first.created && !first.canceled, "a watch was refused: {}", first.cancel_reason);
        Ok(watcher)
    }

    async fn next(&mut self) -> Result<WatchResponse> {
        loop {
            if let Some(&[_, length @ ..]) = self.buffer.first_chunk::<FRAME_HEADER_BYTES>() {
                let length = u32::from_be_bytes(length) as usize;
                if self.buffer.len() >= FRAME_HEADER_BYTES + length {
                    self.buffer.advance(FRAME_HEADER_BYTES);
                    return Ok(WatchResponse::decode(self.buffer.split_to(length))?);
                }
            }
            let data = self.answers.data().await.context("a watch stream has ended")??;
            self.answers.flow_control().release_capacity(data.len())?;
            self.buffer.extend_from_slice(&data);
        }
    }
}

const WATCHERS: u32 = 100;

/// From the answer to the last put until its event.
const MAX_LAG: Duration = Duration::from_secs(1);
