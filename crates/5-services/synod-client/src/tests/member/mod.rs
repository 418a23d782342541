//! A proxy for etcd that simulates a partitioned member. Once cut off, it behaves like etcd without a
//! leader: it fails requests and streams that require one, and blocks all others.

use std::convert::Infallible;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame};
use hyper::{HeaderMap, Request, Response};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};

/// A running member.
pub struct Member {
    pub address: String,
    cut_off: watch::Sender<bool>,
    watch_calls: watch::Receiver<usize>,
}

impl Member {
    /// In front of the etcd at this address. Serves until the runtime of the test ends.
    pub async fn start(etcd: &str) -> Member {
        let etcd = Channel::from_shared(format!("http://{etcd}")).unwrap().connect_lazy();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (cut_off, is_cut_off) = watch::channel(false);
        let watches = Forwarder::<Watch>::new(&etcd, &is_cut_off);
        let watch_calls = watches.calls.subscribe();
        let server = Server::builder()
            .add_service(Forwarder::<Kv>::new(&etcd, &is_cut_off))
            .add_service(Forwarder::<Lease>::new(&etcd, &is_cut_off))
            .add_service(watches)
            .serve_with_incoming(TcpIncoming::from(listener));
        tokio::spawn(server);
        Member { address, cut_off, watch_calls }
    }

    /// Waits until clients have opened this many watches here.
    pub async fn wait_for_watches(&self, count: usize) {
        self.watch_calls.clone().wait_for(|calls| *calls >= count).await.unwrap();
    }

    pub fn cut_off(&self) {
        self.cut_off.send_replace(true);
    }
}

struct Kv;
struct Lease;
struct Watch;

/// One service of a member.
struct Forwarder<S> {
    etcd: Channel,
    is_cut_off: watch::Receiver<bool>,
    calls: watch::Sender<usize>,
    service: PhantomData<fn() -> S>,
}

impl<S> Forwarder<S> {
    fn new(etcd: &Channel, is_cut_off: &watch::Receiver<bool>) -> Self {
        let (etcd, is_cut_off) = (etcd.clone(), is_cut_off.clone());
        Forwarder { etcd, is_cut_off, calls: watch::Sender::new(0), service: PhantomData }
    }
}

impl<S> Clone for Forwarder<S> {
    fn clone(&self) -> Self {
        Forwarder { calls: self.calls.clone(), ..Forwarder::new(&self.etcd, &self.is_cut_off) }
    }
}

impl NamedService for Forwarder<Kv> {
    const NAME: &'static str = "etcdserverpb.KV";
}

impl NamedService for Forwarder<Lease> {
    const NAME: &'static str = "etcdserverpb.Lease";
}

impl NamedService for Forwarder<Watch> {
    const NAME: &'static str = "etcdserverpb.Watch";
}

impl<S> Service<Request<Body>> for Forwarder<S> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (mut etcd, mut is_cut_off) = (self.etcd.clone(), self.is_cut_off.clone());
        self.calls.send_modify(|calls| *calls += 1);
        let needs_leader = request.headers().get("hasleader").is_some_and(|value| value == "true");
        Box::pin(async move {
            let answer = async {
                std::future::poll_fn(|cx| etcd.poll_ready(cx)).await?;
                etcd.call(request).await
            };
            tokio::select! {
                biased;
                () = cut(&mut is_cut_off) => match needs_leader {
                    true => Ok(no_leader().into_http()),
                    false => std::future::pending().await,
                },
                answer = answer => Ok(match answer {
                    Ok(answer) if needs_leader => answer.map(|body| until(is_cut_off, body)),
                    Ok(answer) => answer,
                    Err(error) => Status::from_error(error.into()).into_http(),
                }),
            }
        })
    }
}

/// Returns when the member is cut off, or its test over.
async fn cut(is_cut_off: &mut watch::Receiver<bool>) {
    drop(is_cut_off.wait_for(|is| *is).await);
}

fn no_leader() -> Status {
    Status::unavailable("etcdserver: no leader")
}

/// The answer's body, which ends early when the member is cut off.
fn until(mut is_cut_off: watch::Receiver<bool>, mut body: Body) -> Body {
    let (sender, frames) = mpsc::channel::<Result<Frame<Bytes>, Status>>(1);
    tokio::spawn(async move {
        loop {
            let frame = tokio::select! {
                biased;
                () = cut(&mut is_cut_off) => {
                    let mut trailers = HeaderMap::new();
                    no_leader().add_header(&mut trailers).unwrap();
                    drop(sender.send(Ok(Frame::trailers(trailers))).await);
                    return;
                }
                frame = body.frame() => frame,
                () = sender.closed() => return,
            };
            let Some(frame) = frame else { return };
            if sender.send(frame).await.is_err() {
                return;
            }
        }
    });
    Body::new(StreamBody::new(ReceiverStream::new(frames)))
}
