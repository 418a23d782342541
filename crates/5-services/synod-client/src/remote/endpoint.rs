//! One endpoint: its address, its connection, and the keep-alive pings that detect a dead connection.
//!
//! By default, etcd closes a connection after three excess pings (GOAWAY, "too_many_pings"). A ping is in
//! excess if it comes within [`MIN_PING_INTERVAL`] of the previous one, or while no request or watch is
//! open. Idle connections are therefore not pinged. The next request detects a dead one, because the first
//! ping is sent with it.

use std::time::Duration;

use synod_base::address;
use tonic::Status;
use tonic::transport::Channel;

use super::connector::{Connector, HandshakeFailure};
use super::{Access, RemoteOptions, status};
use crate::error::ClientError;
use crate::tls::server_name;

/// etcd's default `--grpc-keepalive-min-time`.
const MIN_PING_INTERVAL: Duration = Duration::from_secs(5);

/// While a request or watch is open, a dead connection is detected within `interval + timeout`.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeepAlive {
    /// Measured from the last data received.
    pub interval: Duration,
    /// Without an answer for this long the connection is dead.
    pub timeout: Duration,
}

/// Detects a dead connection within 15 seconds.
pub(super) const KEEP_ALIVE: KeepAlive =
    KeepAlive { interval: Duration::from_secs(10), timeout: Duration::from_secs(5) };

const _: () = assert!(KEEP_ALIVE.interval.as_secs() >= 2 * MIN_PING_INTERVAL.as_secs());

/// An endpoint and the connection to it.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// `http://host:port`, or with `https://`.
    pub url: String,
    pub channel: Channel,
    /// Shared with the connector, which sets it.
    pub handshake_failure: HandshakeFailure,
}

impl Endpoint {
    /// Connects lazily. Uses TLS for `https://`, and for an address without a scheme if `access` has TLS
    /// settings.
    pub(super) fn open(
        endpoint: &str,
        access: &Access,
        options: &RemoteOptions,
        keep_alive: KeepAlive,
    ) -> Result<Endpoint, ClientError> {
        let bad = || ClientError::BadEndpoint { endpoint: endpoint.to_owned() };
        let address = address::check(endpoint).map_err(|_| bad())?.to_owned();
        let is_tls = access.is_tls(endpoint).map_err(|_| bad())?;
        let url = format!("{}://{address}", if is_tls { "https" } else { "http" });
        let channel = Channel::from_shared(url.clone())
            .map_err(|_| bad())?
            .connect_timeout(options.connect_timeout)
            .http2_keep_alive_interval(keep_alive.interval)
            .keep_alive_timeout(keep_alive.timeout)
            .keep_alive_while_idle(false)
            .tcp_nodelay(true);
        let handshake_failure = HandshakeFailure::default();
        let channel = if is_tls {
            let name = server_name(&address).map_err(|_| bad())?;
            let tls = access.tls_or_system().map_err(|error| ClientError::Unreachable {
                endpoint: url.clone(),
                reason: error.to_string(),
            })?;
            let handshake_failure = handshake_failure.clone();
            channel.connect_with_connector_lazy(Connector { address, name, tls, handshake_failure })
        } else {
            channel.connect_lazy()
        };
        Ok(Endpoint { url, channel, handshake_failure })
    }

    /// Converts a gRPC status from this endpoint.
    pub(super) fn to_error(&self, status: &Status, is_read: bool) -> ClientError {
        match status::to_error(&self.url, status, is_read) {
            lost @ ClientError::ConnectionLost { .. } => match self.handshake_failure.take() {
                // The handshake was rejected, so no request was processed.
                Some(reason) => ClientError::Unreachable { endpoint: self.url.clone(), reason },
                None => lost,
            },
            error => error,
        }
    }
}
