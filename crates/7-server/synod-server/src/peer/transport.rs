//! `Transport`: the links and address of each peer. Owned by the node's loop.
//!
//! Connections open on demand. Only those to voters stay open without frames: a change of members checks
//! them, and their handshakes let every voter notice a lost data directory.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::NodeId;
use synod_client::background::essential;
use synod_node::Member;
use synod_node::frame::is_transfer;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::link::{Link, Origin, Queued, Route};
use super::read_link::ReadLinks;
use super::{Capacity, Dialer, Directories, Local, PeerEvent};

/// The outgoing links to all peers.
#[derive(Debug)]
pub(crate) struct Transport {
    origin: Arc<Origin>,
    events: mpsc::Sender<PeerEvent>,
    peers: BTreeMap<NodeId, Peer>,
    /// Links with frames queued since the last flush.
    queued: Vec<Arc<Link>>,
    pub(super) read_links: Arc<ReadLinks>,
    /// The node runs at the address of its move, whatever the member table says.
    has_moved: bool,
}

#[derive(Debug)]
struct Peer {
    main: RunningLink,
    /// Since the first state transfer.
    transfers: Option<RunningLink>,
    /// In the member table as this node knows it. A peer may be known before (it greeted us), while
    /// this node still catches up.
    is_member: bool,
}

#[derive(Debug)]
struct RunningLink {
    link: Arc<Link>,
    task: JoinHandle<()>,
}

impl Transport {
    pub(crate) fn new(
        local: Local,
        own_url: String,
        dialer: Dialer,
        directories: Arc<Directories>,
        events: mpsc::Sender<PeerEvent>,
        capacity: Capacity,
    ) -> Self {
        let own_url = watch::Sender::new(own_url);
        let origin = Arc::new(Origin { local, own_url, dialer, directories, capacity });
        Transport {
            origin,
            events,
            peers: BTreeMap::new(),
            queued: Vec::new(),
            read_links: Arc::default(),
            has_moved: false,
        }
    }

    /// From now on, hellos name this URL instead of the one in the member table.
    pub(crate) fn set_moved_url(&mut self, url: &str) {
        self.has_moved = true;
        self.origin.own_url.send_replace(url.into());
    }

    /// The URL that hellos name.
    pub(crate) fn own_url(&self) -> watch::Receiver<String> {
        self.origin.own_url.subscribe()
    }

    /// Follows the member table: new voters are dialled, and connected peers are told where this node has
    /// moved.
    pub(crate) fn add_members(&mut self, members: &[Member]) {
        self.origin.capacity.fit_members(members.len());
        for member in members {
            let Some(url) = member.peer_urls.first() else { continue };
            if member.id != self.origin.local.node {
                let expected = self.origin.directories.moved_address(&member.name);
                let peer = self.add(member.id, url);
                peer.main.link.route.set_expected(expected.as_deref());
                peer.is_member = true;
                peer.main.link.keep_open(!member.is_learner);
            } else if !self.has_moved && *url != *self.origin.own_url.borrow() {
                self.origin.own_url.send_replace(url.clone());
            }
        }
    }

    /// Follows the member table: removed members are dropped.
    pub(crate) fn drop_removed(&mut self, members: &[Member]) {
        self.peers.retain(|id, peer| !peer.is_member || members.iter().any(|m| m.id == *id));
        self.read_links.retain(|id| self.peers.contains_key(&id));
    }

    /// A node greeted us and said where it is. The member table may know better; but this node, or the
    /// other, may be behind with it.
    pub(crate) fn learn(&mut self, peer: NodeId, peer_url: &str) {
        match self.peers.get(&peer) {
            Some(known) if known.is_member => known.main.link.route.set_advertised(peer_url),
            None if self.peers.values().filter(|p| !p.is_member).count() >= MAX_NON_MEMBERS => {}
            _ => _ = self.add(peer, peer_url),
        }
    }

    /// Sends frames without waiting. Returns, once each, the peers whose frames were dropped.
    pub(crate) fn send(&mut self, frames: impl Iterator<Item = (NodeId, Bytes)>) -> Vec<NodeId> {
        let mut lost = Vec::new();
        for (to, body) in frames {
            let link = self.peers.get_mut(&to).map(|peer| peer.link_for(&body, &self.origin));
            match link.filter(|link| link.queue(body) == Queued::Yes) {
                Some(link) if !self.queued.iter().any(|other| Arc::ptr_eq(link, other)) => {
                    self.queued.push(link.clone());
                }
                None if !lost.contains(&to) => lost.push(to),
                _ => {}
            }
        }
        self.queued.drain(..).for_each(|link| link.flush());
        lost
    }

    /// All peers that there is a connection to, and since when.
    pub(crate) fn connected(&self) -> impl Iterator<Item = (NodeId, std::time::Instant)> {
        self.peers.iter().filter_map(|(id, peer)| Some((*id, peer.main.link.connected_since()?)))
    }

    /// Whether there is a connection to this peer now.
    pub(crate) fn is_connected(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|p| p.main.link.connected_since().is_some())
    }

    fn add(&mut self, id: NodeId, url: &str) -> &mut Peer {
        let entry = self.peers.entry(id).and_modify(|peer| peer.main.link.route.set_address(url));
        entry.or_insert_with(|| {
            let link = Link::new(Route::new(self.origin.clone(), id, url));
            self.read_links.insert(id, link.route.clone());
            let task = runtime(&self.origin)
                .spawn(essential("peer-link", link.clone().run(self.events.clone())));
            Peer { main: RunningLink { link, task }, transfers: None, is_member: false }
        })
    }
}

impl Peer {
    fn link_for(&mut self, frame: &Bytes, origin: &Origin) -> &Arc<Link> {
        let main = &self.main.link;
        let start = || {
            let link = Link::new(main.route.clone());
            let task = runtime(origin)
                .spawn(essential("peer-link", link.clone().run_for_transfers(main.clone())));
            RunningLink { link, task }
        };
        if is_transfer(frame) { &self.transfers.get_or_insert_with(start).link } else { main }
    }
}

impl Drop for RunningLink {
    fn drop(&mut self) {
        // A peer thread may not have sent the last frames yet, which tell of a removal or a new leader.
        drop(self.link.write());
        self.task.abort();
    }
}

fn runtime(origin: &Origin) -> Handle {
    origin.capacity.threads.next_runtime().cloned().unwrap_or_else(Handle::current)
}

/// Greetings of still more unknown nodes are ignored. A node that joins knows no members yet.
const MAX_NON_MEMBERS: usize = 1024;
