//! [`Route`]: both ends of the links to one peer.
//!
//! Both the member table and the peer's hello give its address. Either can be stale, so failed attempts
//! alternate between them.
//!
//! If both ends have moved, neither would hear from the other. So a failed attempt is followed by a hello at
//! the address that `synod members move` has given for the peer, which then dials back. That connection
//! carries no frames, because a copy of the peer that was never moved could be listening there.

use std::sync::{Arc, Mutex};

use synod_base::{NodeId, lock};
use tokio::sync::{Notify, watch};

use crate::peer::dialer::PeerAddress;
use crate::peer::{Capacity, Dialer, Directories, Local};

/// This node's end of all its links.
#[derive(Debug)]
pub(in crate::peer) struct Origin {
    pub local: Local,
    /// Where this node can be dialled. Connected peers get a new hello when it changes.
    pub own_url: watch::Sender<String>,
    pub dialer: Dialer,
    pub directories: Arc<Directories>,
    pub capacity: Capacity,
}

#[derive(Debug)]
pub(in crate::peer) struct Route {
    pub(super) origin: Arc<Origin>,
    pub(super) peer: NodeId,
    /// Ends the pause before the next attempt.
    pub(super) address_changed: Notify,
    addresses: Mutex<Addresses>,
}

#[derive(Debug)]
struct Addresses {
    listed: PeerAddress,
    /// Where the peer last said it is.
    advertised: Option<PeerAddress>,
    prefers_advertised: bool,
    /// Where this node's own move has said that the peer is.
    expected: Option<PeerAddress>,
}

impl Route {
    pub fn new(origin: Arc<Origin>, peer: NodeId, url: &str) -> Arc<Self> {
        let listed = origin.dialer.address(url);
        let addresses =
            Addresses { listed, advertised: None, prefers_advertised: false, expected: None }
                .into();
        Arc::new(Route { origin, peer, address_changed: Notify::new(), addresses })
    }

    /// Where to dial from now on.
    pub fn set_address(&self, url: &str) {
        let (mut known, address) = (lock(&self.addresses), self.origin.dialer.address(url));
        if known.listed != address {
            (known.listed, known.prefers_advertised) = (address, false);
            self.address_changed.notify_one();
        }
    }

    /// Where else to try as long as there is no connection.
    pub fn set_advertised(&self, url: &str) {
        let (mut known, address) = (lock(&self.addresses), self.origin.dialer.address(url));
        if known.listed != address && known.advertised.as_ref() != Some(&address) {
            self.address_changed.notify_one();
        }
        known.advertised = Some(address);
    }

    /// Where to say hello after a failed attempt.
    pub fn set_expected(&self, url: Option<&str>) {
        lock(&self.addresses).expected = url.map(|url| self.origin.dialer.address(url));
    }

    pub(super) fn expected_address(&self) -> Option<PeerAddress> {
        lock(&self.addresses).expected.clone()
    }

    pub(super) fn address(&self) -> PeerAddress {
        let known = lock(&self.addresses);
        let advertised = known.advertised.as_ref().filter(|_| known.prefers_advertised);
        advertised.unwrap_or(&known.listed).clone()
    }

    /// The next attempt goes to the other address.
    pub(super) fn on_failure(&self, address: &PeerAddress) {
        let mut known = lock(&self.addresses);
        known.prefers_advertised = known.advertised.is_some() && known.listed == *address;
    }
}
