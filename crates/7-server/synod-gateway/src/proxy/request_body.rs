//! A client's request body, kept for retries while it is small.
//!
//! The first 64 KiB are read before an instance is chosen, so a slow or malformed upload of that size never
//! reaches one. gRPC and routes with `stream_requests` take only what has already arrived.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame};
use hyper::Version;
use hyper::body::Incoming;
use synod_base::lock;
use synod_routing::headers;
use synod_routing::route::Route;
use synod_rpc::shared::ReplayBuffer;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::buffer_file::BufferFile;
use super::exchange::Exchange;
use super::memory::BodyMemory;
use super::outgoing::Outgoing;
use super::prefetch::Prefetched;
use super::rejection::Rejection;
use crate::upstream::OutgoingBody;

pub(super) enum RequestBody {
    Complete(Bytes),
    /// Dropping it cancels the upload.
    Streaming(ReplayBuffer, Arc<Mutex<Progress>>),
}

/// The state of a streaming upload.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub last_frame_at: Instant,
    pub is_waiting_for_client: bool,
    pub failure: Option<Rejection>,
    /// Its length, if all of it is in a file.
    pub buffered_bytes: Option<u64>,
}

impl RequestBody {
    pub async fn read(
        body: Incoming,
        version: Version,
        outgoing: &Outgoing<'_>,
        exchange: &Exchange,
    ) -> Result<RequestBody, Rejection> {
        let route = &*outgoing.route.config;
        if body.size_hint().lower() > route.max_body_bytes {
            return Err(Rejection::BodyTooLarge);
        }
        let length = body.size_hint().exact();
        let mut body =
            Prefetched::new(ClientBody { body, version, route: outgoing.route.config.clone() });
        // Reading would ask the client for the body.
        let filled = match outgoing.expects_continue {
            true => Poll::Ready(Ok(())),
            false => poll_fn(|context| Poll::Ready(body.poll_fill(context))).await,
        };
        let budget = exchange.client.state.memory.as_ref().filter(|_| !body.is_complete());
        let mut memory = BodyMemory::charge(budget, length, version);
        memory.as_ref().map_or(Ok(()), BodyMemory::check_limit)?;
        // The body of an upgrade must be written before the service's `101` starts the tunnel.
        let is_streamed = exchange.is_grpc || route.stream_requests && !outgoing.is_upgrade;
        if filled?.is_pending() && !is_streamed {
            let deadline = exchange.started + exchange.client.state.options.header_timeout;
            fill(&mut body, &mut memory, deadline).await?;
        }
        if body.data.len() as u64 > route.max_body_bytes {
            return Err(Rejection::BodyTooLarge);
        }
        if body.is_complete() {
            return Ok(RequestBody::Complete(body.data));
        }
        if route.buffer_requests && !exchange.is_grpc {
            let state = &exchange.client.state;
            let file = Box::pin(BufferFile::fill(body, &mut memory, route, state)).await?;
            let length = Some(file.size_bytes());
            return Ok(Self::streaming(Prefetched::new(file), length, memory, u64::MAX));
        }
        Ok(Self::streaming(body, None, memory, route.max_body_bytes))
    }

    fn streaming<B: Body<Data = Bytes, Error = Rejection> + Unpin + Send + 'static>(
        body: Prefetched<B>,
        buffered_bytes: Option<u64>,
        memory: Option<BodyMemory>,
        max_bytes: u64,
    ) -> RequestBody {
        let progress = Progress {
            last_frame_at: Instant::now(),
            is_waiting_for_client: false,
            failure: None,
            buffered_bytes,
        };
        let progress = Arc::new(Mutex::new(progress));
        let upload =
            Upload { body, memory, remaining_bytes: max_bytes, progress: progress.clone() };
        RequestBody::Streaming(ReplayBuffer::new(tonic::body::Body::new(upload)), progress)
    }

    /// The body from its start; `None` if too much of it has been sent to repeat it.
    pub fn restart(&self) -> Option<OutgoingBody> {
        match self {
            RequestBody::Complete(bytes) => Some(OutgoingBody::Complete(bytes.clone())),
            RequestBody::Streaming(buffer, _) => buffer.replay().map(OutgoingBody::Streaming),
        }
    }

    pub fn progress(&self) -> Option<Progress> {
        match self {
            RequestBody::Complete(_) => None,
            RequestBody::Streaming(_, progress) => Some(*lock(progress)),
        }
    }

    /// Why the upload ended early, if the client is at fault.
    pub fn failure(&self) -> Option<Rejection> {
        self.progress()?.failure
    }
}

/// Each byte extends the deadline a little, which amounts to a minimum rate.
async fn fill(
    body: &mut Prefetched<ClientBody>,
    memory: &mut Option<BodyMemory>,
    deadline: Instant,
) -> Result<(), Rejection> {
    loop {
        let received = body.data.len();
        let deadline = deadline + TIME_PER_BYTE * received as u32;
        let filling = poll_fn(|context| {
            let filled = body.poll_fill(context);
            if let Some(memory) = memory.as_mut().filter(|_| !body.is_complete()) {
                memory.on_fill(filled.is_pending(), body.data.len())?;
            }
            filled
        });
        match timeout_at(deadline, filling).await {
            Ok(filled) => return filled,
            Err(_) if body.data.len() == received => return Err(Rejection::SlowRequest),
            Err(_) => {}
        }
    }
}

struct ClientBody {
    body: Incoming,
    version: Version,
    route: Arc<Route>,
}

impl Body for ClientBody {
    type Data = Bytes;
    type Error = Rejection;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Rejection>>> {
        match Pin::new(&mut self.body).poll_frame(context) {
            // hyper reports a stream that was reset with NO_ERROR as complete.
            Poll::Ready(None) if self.version == Version::HTTP_2 && !self.is_end_stream() => {
                Poll::Ready(Some(Err(MALFORMED)))
            }
            polled => polled.map_err(|_| MALFORMED).map_ok(|mut frame| {
                if let Some(trailers) = frame.trailers_mut() {
                    headers::sanitize_trailers(trailers);
                    for name in self.route.controlled_headers() {
                        headers::remove_all_spellings(trailers, name);
                    }
                }
                frame
            }),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

struct Upload<B> {
    body: Prefetched<B>,
    memory: Option<BodyMemory>,
    remaining_bytes: u64,
    progress: Arc<Mutex<Progress>>,
}

impl<B> Upload<B> {
    fn count(&mut self, frame: Frame<Bytes>) -> Result<Frame<Bytes>, Rejection> {
        let length = frame.data_ref().map_or(0, Bytes::len) as u64;
        self.remaining_bytes =
            self.remaining_bytes.checked_sub(length).ok_or(Rejection::BodyTooLarge)?;
        Ok(frame)
    }
}

impl<B: Body<Data = Bytes, Error = Rejection> + Unpin> Body for Upload<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = self.body.poll_frame(context);
        if let Some(memory) = &mut self.memory {
            memory.on_poll(&polled);
        }
        let polled = polled.map(|next| next.map(|frame| self.count(frame?)));
        let mut progress = lock(&self.progress);
        progress.is_waiting_for_client = polled.is_pending();
        if polled.is_ready() {
            progress.last_frame_at = Instant::now();
        }
        polled.map_err(|rejection| {
            progress.failure = Some(rejection);
            Status::cancelled(rejection.name())
        })
    }
}

const MALFORMED: Rejection = Rejection::Malformed("the request body is malformed or incomplete");
/// 500 bytes per second.
const TIME_PER_BYTE: Duration = Duration::from_millis(2);
