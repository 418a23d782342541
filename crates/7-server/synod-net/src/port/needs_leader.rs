//! gRPC calls that require a leader, by the metadata `hasleader: true`.
//!
//! As in etcd, a node without a leader rejects such a call at once, and ends an open stream after three
//! election timeouts so that the client can move to another member. Lock and Campaign are not streams and
//! keep waiting, which preserves their position in the queue.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use hyper::HeaderMap;
use hyper::body::{Body as HttpBody, Frame};
use synod_api::etcd::Rejection;
use synod_request::RequestError;
use tokio::sync::watch;
use tonic::Status;

use super::calls::Answer;

/// What a node's port knows of the leader.
#[derive(Clone, Debug)]
pub struct NeedsLeader {
    has_leader: watch::Receiver<bool>,
    grace_period: Duration,
}

impl NeedsLeader {
    /// `has_leader` follows the node; `election_timeout` is the shortest one.
    pub fn new(has_leader: watch::Receiver<bool>, election_timeout: Duration) -> Self {
        NeedsLeader { has_leader, grace_period: election_timeout * ELECTIONS_WITHOUT_LEADER }
    }

    /// Whether a call with these headers asks for it.
    pub(super) fn is_required(headers: &HeaderMap) -> bool {
        headers.get("hasleader").is_some_and(|value| value == "true")
    }

    /// The answer of a call, or etcd's word that there is no leader.
    pub(super) async fn answer(self, answer: impl Future<Output = Answer> + Send) -> Answer {
        if !*self.has_leader.borrow() {
            return Ok(no_leader().into_http());
        }
        let answer = answer.await?;
        let lost: Lost = Box::pin(self.lost());
        Ok(answer.map(|body| Body::new(LeaderBoundBody { body, lost: Some(lost) })))
    }

    /// Returns when there has been no leader for too long.
    async fn lost(mut self) {
        loop {
            if self.has_leader.wait_for(|has| !has).await.is_err() {
                break;
            }
            let back = self.has_leader.wait_for(|has| *has);
            match tokio::time::timeout(self.grace_period, back).await {
                Err(_) => return,
                Ok(Err(_)) => break,
                Ok(Ok(_)) => {}
            }
        }
        // The node has stopped: whoever it has not answered hears that.
        std::future::pending().await
    }
}

type Lost = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The body of an answer, which ends early if the leader is lost while there is nothing to send.
struct LeaderBoundBody {
    body: Body,
    /// Until it has ended.
    lost: Option<Lost>,
}

impl HttpBody for LeaderBoundBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = &mut *self;
        let Some(lost) = &mut this.lost else { return Poll::Ready(None) };
        if let Poll::Ready(frame) = Pin::new(&mut this.body).poll_frame(cx) {
            return Poll::Ready(frame);
        }
        if lost.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        this.lost = None;
        // What served the stream ends now, and not when the client has read this.
        this.body = Body::empty();
        let mut trailers = HeaderMap::new();
        let status = no_leader().add_header(&mut trailers).map_err(axum::Error::new);
        Poll::Ready(Some(status.map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.lost.is_none() || self.body.is_end_stream()
    }
}

fn no_leader() -> Status {
    Rejection::from(RequestError::NoLeader).into()
}

/// As etcd does it: to open streams anew costs more than to refuse a call.
const ELECTIONS_WITHOUT_LEADER: u32 = 3;

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use hyper::Response;

    use super::*;

    const ELECTION: Duration = Duration::from_millis(20);

    fn is_pending(future: Pin<&mut impl Future>) -> bool {
        future.poll(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    fn streams(has_leader: &watch::Sender<bool>) -> NeedsLeader {
        NeedsLeader::new(has_leader.subscribe(), ELECTION)
    }

    fn status(answer: Response<Body>) -> Option<String> {
        let status = Status::from_header_map(answer.headers())?;
        Some(format!("{:?}: {}", status.code(), status.message()))
    }

    #[tokio::test(flavor = "current_thread")]
    async fn without_a_leader_calls_are_refused_at_once() {
        let has_leader = watch::Sender::new(false);
        let never = std::future::pending();
        let refused = streams(&has_leader).answer(never).await.unwrap();
        assert_eq!(status(refused).as_deref(), Some("Unavailable: etcdserver: no leader"));
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_silent_stream_ends_when_the_leader_stays_away_and_not_when_it_comes_back() {
        let has_leader = watch::Sender::new(true);
        let silent = async { Ok(Response::new(Body::new(Silent))) };
        let answer = streams(&has_leader).answer(silent).await.unwrap();
        let mut body = answer.into_body();
        let mut next =
            std::pin::pin!(std::future::poll_fn(move |cx| { Pin::new(&mut body).poll_frame(cx) }));
        for _ in 0..3 {
            has_leader.send_replace(false);
            assert!(is_pending(next.as_mut()));
            has_leader.send_replace(true);
            assert!(is_pending(next.as_mut()));
        }
        has_leader.send_replace(false);
        let trailers = next.await.unwrap().unwrap().into_trailers().unwrap();
        let status = Status::from_header_map(&trailers).unwrap();
        assert_eq!(status.message(), "etcdserver: no leader");
    }

    /// Neither data nor an end.
    struct Silent;

    impl HttpBody for Silent {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Pending
        }
    }
}
