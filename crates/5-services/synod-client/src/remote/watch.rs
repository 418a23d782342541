//! A watch over gRPC that survives its connection: it opens again, at the next endpoint, from the
//! revision after the last one delivered. So nothing is lost and nothing comes twice.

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

use super::round::Round;
use super::{MAX_ANSWER_BYTES, Remote, Repeat, needing_leader};
use crate::error::ClientError;
use crate::kv::WatchBatch;
use crate::wire;

#[derive(Debug)]
pub(crate) struct RemoteWatch {
    remote: Remote,
    /// With the revision to go on from.
    spec: WatchSpec,
    stream: Stream,
}

#[derive(Debug)]
enum Stream {
    Open(Box<OpenStream>),
    Lost(Reopening),
}

#[derive(Debug)]
struct OpenStream {
    endpoint: usize,
    answers: Streaming<WatchResponse>,
    /// The server ends the stream when the client's half closes.
    requests: mpsc::Sender<WatchRequest>,
}

/// A task of its own: whoever waits for the next batch may give up and ask again as often as it likes, and
/// the watch is opened all the same.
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
        let round = Round::of_request(count, first, Repeat::Harmless, Instant::now());
        let (start_revision, stream) = open_in(&remote, &spec, round).await?;
        spec.start_revision = start_revision;
        Ok(RemoteWatch { remote, spec, stream: Stream::Open(Box::new(stream)) })
    }

    pub fn ask_progress(&self) {
        if let Stream::Open(stream) = &self.stream {
            let request_union = Some(RequestUnion::ProgressRequest(Default::default()));
            // Without room one is on its way.
            drop(stream.requests.try_send(WatchRequest { request_union }));
        }
    }

    /// The next batch. Cancel-safe: what was not given stays on the stream.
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
            let answer = match stream.answers.message().await {
                Ok(Some(answer)) => answer,
                Ok(None) => {
                    self.lose_stream();
                    continue;
                }
                Err(status) => {
                    let error = self.remote.endpoint(stream.endpoint).to_error(&status, true);
                    if !error.is_of_endpoint() {
                        return Err(error);
                    }
                    self.lose_stream();
                    continue;
                }
            };
            if answer.canceled {
                return Err(canceled(answer));
            }
            if !answer.created {
                return Ok(self.deliver(answer));
            }
        }
    }

    fn deliver(&mut self, answer: WatchResponse) -> WatchBatch {
        let header = wire::header(answer.header);
        let events: Vec<_> = answer.events.into_iter().map(wire::watch_event).collect();
        // Without events it is a progress report: all up to its revision has been delivered.
        let last = events.last().map_or(header.revision, |last| last.event.kv.mod_revision);
        self.spec.start_revision = self.spec.start_revision.max(last.next());
        WatchBatch { header, events }
    }

    fn lose_stream(&mut self) {
        if let Stream::Open(lost) = &self.stream {
            // Its endpoint is asked last.
            self.remote.avoid(lost.endpoint);
        }
        self.reopen();
    }

    fn reopen(&mut self) {
        let (remote, spec) = (self.remote.clone(), self.spec.clone());
        let round =
            Round::of_lost_watch(remote.endpoint_count(), remote.preferred(), Instant::now());
        let reopening = tokio::spawn(async move { open_in(&remote, &spec, round).await });
        self.stream = Stream::Lost(Reopening(reopening));
    }
}

/// Opens a watch at one of the endpoints; the stream, and the revision of the first event that it may give.
async fn open_in(
    remote: &Remote,
    spec: &WatchSpec,
    mut round: Round,
) -> Result<(Revision, OpenStream), ClientError> {
    loop {
        match open_at(remote, spec, round.endpoint()).await {
            Ok(opened) => return Ok(opened),
            Err(error) => tokio::time::sleep(round.after(error, Instant::now())?).await,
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
            if remote.may_do_with_new_token(reason).await =>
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
        let request = needing_leader(ReceiverStream::new(outbound));
        let mut client = WatchClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
        let mut answers = client.watch(request).await?.into_inner();
        let created = answers.message().await?;
        Ok((created, OpenStream { endpoint: index, answers, requests }))
    };
    let (created, stream) = remote.send_once(index, Repeat::Harmless, call).await?;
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
        told => told,
    };
    Ok((start_revision, stream))
}

fn canceled(answer: WatchResponse) -> ClientError {
    ClientError::WatchCanceled {
        compact_revision: Revision(answer.compact_revision),
        reason: answer.cancel_reason,
    }
}
