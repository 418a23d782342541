//! Finds out which cluster, if any, has a member at a peer address. The question changes nothing there.

use std::time::Duration;

use synod_base::{ClusterId, FormatVersion};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::dialer::Dialer;
use super::hello::{Hello, HelloAnswer, HelloRefusal};
use super::outdated::ask_any_version;

/// What listens at an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Occupant {
    /// Nothing accepts connections, or a node that has no data yet.
    None,
    Member(ClusterId),
    /// It accepts connections, but hangs, is loading its data, or needs another certificate.
    Unknown,
}

/// `address` has no scheme, because a backup does not show whether its cluster's peers used TLS.
pub(crate) async fn identify(dialer: &Dialer, address: &str) -> Occupant {
    if !matches!(timeout(TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_))) {
        return Occupant::None;
    }
    let without_tls = Dialer::default();
    for dialer in [dialer].into_iter().chain(dialer.has_tls().then_some(&without_tls)) {
        let hello = Hello::Join { format: FormatVersion::CURRENT };
        match timeout(TIMEOUT, ask_any_version(dialer, address, hello)).await {
            Ok(Ok(HelloAnswer::Members(answer))) => return Occupant::Member(answer.cluster),
            Ok(Ok(HelloAnswer::Refused(HelloRefusal::Starting))) => return Occupant::None,
            _ => {}
        }
    }
    Occupant::Unknown
}

/// A restore after the loss of the original's machines is delayed by this.
const TIMEOUT: Duration = Duration::from_secs(2);
