//! The connection for direct reads serves one read at a time, and never one with another's answer.

use futures_util::FutureExt;
use synod_groups::{PeerRead, Readers};
use tokio::sync::OwnedMutexGuard;

use super::*;
use crate::node_loop::Clock;
use crate::peer::read_link::ReadLink;

fn try_take(transport: &Transport) -> Option<OwnedMutexGuard<ReadLink>> {
    transport.read_links.take_nearest([NodeId(2)].into_iter())
}

async fn take_connected(transport: &Transport) -> OwnedMutexGuard<ReadLink> {
    assert!(try_take(transport).is_none(), "a read does not wait for a connection");
    loop {
        tokio::time::sleep(Duration::from_millis(2)).await;
        if let Some(link) = try_take(transport) {
            return link;
        }
    }
}

#[tokio::test(flavor = "current_thread")]
async fn a_connection_is_exclusive_and_ends_with_an_abandoned_or_malformed_question() {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (sender, _events) = mpsc::channel(64);
    let mut transport = new_transport(sender.clone());
    transport.learn(NodeId(2), &socket.local_addr().unwrap().to_string());
    let listener = Listener::new(local(2), Default::default(), sender, Capacity::default());
    listener.set_reads(DirectReads::new(Readers::default(), Clock::start(), &transport));
    tokio::spawn(listener.run(socket, None));

    let mut link = timeout(TIMEOUT, take_connected(&transport)).await.unwrap();
    assert!(try_take(&transport).is_none());
    link.ask(&PeerRead::ping()).await.unwrap();
    drop(link);
    assert!(try_take(&transport).unwrap().ask(&PeerRead::ping()).now_or_never().is_none());

    let mut link = timeout(TIMEOUT, take_connected(&transport)).await.unwrap();
    assert!(link.ask(&[99]).await.is_err());
}
