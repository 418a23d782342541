//! The peer port before the node exists: rejects every handshake immediately. Without a response, members
//! that start for the first time together would wait for each other.
//!
//! A member's handshake also shows that some cluster counts on this address. That is the only sign for a node
//! that has lost its disk, and whose flags name no other member.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::select_all;
use synod_net::accept::accept_peers;
use synod_net::threads::Dispatcher;
use synod_net::tls::{Acceptor, Stream};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

use super::frame::{FrameReader, put_frame};
use super::hello::{Hello, HelloAnswer, HelloRefusal, MAX_HELLO_BYTES};

/// Rejects handshakes until it is dropped, over TLS on the sockets that have an acceptor. `caller` gets the
/// peer URL of a member that tries to connect to this node as to another member.
pub(crate) async fn refuse_all(
    sockets: Vec<(TcpListener, Option<Acceptor>)>,
    caller: watch::Sender<Option<String>>,
) -> Infallible {
    let threads = Dispatcher::default();
    let slots = Arc::new(Semaphore::new(MAX_ANSWERING));
    let answer = |(socket, acceptor): (TcpListener, Option<Acceptor>)| {
        let caller = caller.clone();
        let serve = move |stream| {
            let (acceptor, caller) = (acceptor.clone(), caller.clone());
            async move { drop(timeout(ANSWER_TIMEOUT, refuse(stream, acceptor, caller)).await) }
        };
        // Connections over the limit are closed without a response.
        accept_peers(&threads, socket, slots.clone(), std::future::pending(), drop, serve)
    };
    select_all(sockets.into_iter().map(|socket| Box::pin(answer(socket)))).await.0
}

async fn refuse(
    stream: TcpStream,
    acceptor: Option<Acceptor>,
    caller: watch::Sender<Option<String>>,
) {
    let stream = match acceptor {
        None => Stream::Plain(stream),
        Some(acceptor) => match acceptor.accept(stream).await {
            Ok(peer) => peer.stream,
            // The peer retries, and the running node then logs the reason.
            Err(_) => return,
        },
    };
    let mut reader = FrameReader::new(stream, MAX_HELLO_BYTES);
    // Read the hello first. Closing with unread data would reset the connection and lose the response.
    if let Ok(Some(hello)) = reader.next().await {
        if let Ok(Hello::Peer { peer_url, .. }) = Hello::decode(hello) {
            caller.send_replace(Some(peer_url));
        }
        let mut out = BytesMut::new();
        put_frame(&mut out, &HelloAnswer::Refused(HelloRefusal::Starting).encode());
        // It may have gone.
        drop(reader.stream_mut().write_all(&out).await);
        drop(reader.stream_mut().flush().await);
    }
}

/// Connections answered at once.
const MAX_ANSWERING: usize = 128;

/// One that says nothing within this time is closed.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
