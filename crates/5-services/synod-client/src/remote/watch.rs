//! A gRPC watch that survives connection loss. It resumes at the next endpoint after the last delivered
//! revision, so no event is lost or repeated.

use synod_base::Revision;
use synod_proto::etcdserverpb::watch_client::WatchClient;
use synod_proto::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcdserverpb::{WatchRequest, WatchResponse};
use synod_request::{RequestError, WatchSpec};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::retry::Retry;
use super::{MAX_RESPONSE_BYTES, Remote, RetryPolicy, require_leader};
use crate::error::ClientError;
use crate::kv::WatchBatch;
use crate::wire;

#[derive(Debug)]
pub(crate) struct RemoteWatch {
    remote: Remote,
    /// Its start revision is where to resume.
    spec: WatchSpec,
    stream: Stream,
    pub has_lost_stream: bool,
}

#[derive(Debug)]
enum Stream {
    Open(Box<OpenStream>),
    Lost(Reopening),
}

#[derive(Debug)]
struct OpenStream {
    endpoint: usize,
    responses: Streaming<WatchResponse>,
    /// The server ends the stream when the client's half closes.
    requests: mpsc::Sender<WatchRequest>,
}

/// Runs in its own task, so that it makes progress even if `next` is canceled repeatedly.
#[derive(Debug)]
struct Reopening(JoinHandle<Result<(Revision, OpenStream), ClientError>>);

impl Drop for Reopening {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl RemoteWatch {
    pub async fn open(remote: Remote, mut spec: WatchSpec) -> Result<Self, ClientError> {
        let (count, first) = (remote.endpoint_count(), remote.preferred());
        let retry = Retry::for_request(count, first, RetryPolicy::Idempotent, Instant::now());
        let (start_revision, stream) = open_in(&remote, &spec, retry).await?;
        spec.start_revision = start_revision;
        Ok(RemoteWatch {
            remote,
            spec,
            stream: Stream::Open(Box::new(stream)),
            has_lost_stream: false,
        })
    }

    pub fn request_progress(&self) {
        if let Stream::Open(stream) = &self.stream {
            let request_union = Some(RequestUnion::ProgressRequest(Default::default()));
            // If the channel is full, a request is already pending.
            drop(stream.requests.try_send(WatchRequest { request_union }));
        }
    }

    /// Returns the next batch. Cancel-safe.
    pub async fn next(&mut self) -> Result<WatchBatch, ClientError> {
        loop {
            let stream = match &mut self.stream {
                Stream::Open(stream) => stream,
                Stream::Lost(reopening) => {
                    // It ends without a result only if it panics or the runtime does not run any more.
                    let opened = (&mut reopening.0).await;
                    match opened.unwrap_or_else(|_| Err(RequestError::Stopped.into())) {
                        Ok((_, stream)) => self.stream = Stream::Open(Box::new(stream)),
                        Err(error) => {
                            self.reopen();
                            return Err(error);
                        }
                    }
                    continue;
                }
            };
            let response = match stream.responses.message().await {
                Ok(Some(response)) => response,
                Ok(None) => {
                    self.lose_stream();
                    continue;
                }
                Err(status) => {
                    let error = self.remote.endpoint(stream.endpoint).to_error(&status, true);
                    if !error.is_endpoint_failure() {
                        return Err(error);
                    }
                    self.lose_stream();
                    continue;
                }
            };
            if response.canceled {
                return Err(canceled(response));
            }
            if !response.created {
                return Ok(self.deliver(response));
            }
        }
    }

    fn deliver(&mut self, response: WatchResponse) -> WatchBatch {
        let header = wire::header(response.header);
        let events: Vec<_> = response.events.into_iter().map(wire::watch_event).collect();
        // Without events it is a progress report: all up to its revision has been delivered.
        let last = events.last().map_or(header.revision, |last| last.event.kv.mod_revision);
        self.spec.start_revision = self.spec.start_revision.max(last.next());
        WatchBatch { header, events }
    }

    fn lose_stream(&mut self) {
        if let Stream::Open(lost) = &self.stream {
            // Try the failed endpoint last.
            self.remote.avoid(lost.endpoint);
        }
        self.has_lost_stream = true;
        self.reopen();
    }

    fn reopen(&mut self) {
        let (remote, spec) = (self.remote.clone(), self.spec.clone());
        let retry =
            Retry::for_lost_watch(remote.endpoint_count(), remote.preferred(), Instant::now());
        let reopening = tokio::spawn(async move { open_in(&remote, &spec, retry).await });
        self.stream = Stream::Lost(Reopening(reopening));
    }
}

/// Opens a watch at any endpoint. Returns its start revision and its stream.
async fn open_in(
    remote: &Remote,
    spec: &WatchSpec,
    mut retry: Retry,
) -> Result<(Revision, OpenStream), ClientError> {
    loop {
        match open_at(remote, spec, retry.endpoint()).await {
            Ok(opened) => return Ok(opened),
            Err(error) => tokio::time::sleep(retry.after(error, Instant::now())?).await,
        }
    }
}

async fn open_at(
    remote: &Remote,
    spec: &WatchSpec,
    index: usize,
) -> Result<(Revision, OpenStream), ClientError> {
    let opened = try_open_at(remote, spec, index).await;
    match &opened {
        Err(ClientError::WatchCanceled { reason, .. })
            if remote.should_retry_with_new_token(reason).await =>
        {
            try_open_at(remote, spec, index).await
        }
        _ => opened,
    }
}

async fn try_open_at(
    remote: &Remote,
    spec: &WatchSpec,
    index: usize,
) -> Result<(Revision, OpenStream), ClientError> {
    let call = |channel| async move {
        let (requests, outbound) = mpsc::channel(1);
        // The channel is new and has room for one.
        drop(requests.try_send(wire::watch_create(spec)));
        // A member cut off from its leader ends the watch instead of falling silent.
        let request = require_leader(ReceiverStream::new(outbound));
        let mut client = WatchClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let mut responses = client.watch(request).await?.into_inner();
        let created = responses.message().await?;
        Ok((created, OpenStream { endpoint: index, responses, requests }))
    };
    let (created, stream) = remote.send_once(index, RetryPolicy::Idempotent, call).await?;
    let created = created.ok_or(ClientError::UnexpectedAnswer { request: "watch" })?;
    if created.canceled {
        return Err(canceled(created));
    }
    if !created.created {
        return Err(ClientError::UnexpectedAnswer { request: "watch" });
    }
    remote.prefer(index);
    let start_revision = match spec.start_revision {
        Revision(0) => wire::header(created.header).revision.next(),
        requested => requested,
    };
    Ok((start_revision, stream))
}

fn canceled(response: WatchResponse) -> ClientError {
    ClientError::WatchCanceled {
        compact_revision: Revision(response.compact_revision),
        reason: response.cancel_reason,
    }
}
