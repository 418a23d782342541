//! One endpoint: its address, its connection, and the pings that find out when that is dead.
//!
//! An etcd of default settings ends a connection after three pings too many (GOAWAY, "too_many_pings"):
//! those that come within [`MIN_PING_INTERVAL`] of the one before, and, while no request and no watch is
//! open, any. So a connection that rests is not pinged. One that is dead is found by the next request: its
//! first ping goes out together with it.

use std::time::Duration;

use synod_base::address;
use tonic::Status;
use tonic::transport::Channel;

use super::secured::{Refusal, SecuredConnector};
use super::{Access, RemoteOptions, status};
use crate::error::ClientError;
use crate::tls::server_name;

/// What etcd allows at most, `--grpc-keepalive-min-time`.
const MIN_PING_INTERVAL: Duration = Duration::from_secs(5);

/// When a connection is pinged. A dead one is found within the sum of both, if a request or a watch is open.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pings {
    /// Since anything was last heard of the server.
    pub interval: Duration,
    /// Without an answer for this long the connection is dead.
    pub timeout: Duration,
}

/// Found within 15 seconds.
pub(super) const PINGS: Pings =
    Pings { interval: Duration::from_secs(10), timeout: Duration::from_secs(5) };

const _: () = assert!(PINGS.interval.as_secs() >= 2 * MIN_PING_INTERVAL.as_secs());

/// An endpoint and the connection to it.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// `http://host:port`, or with `https://`.
    pub url: String,
    pub channel: Channel,
    /// Why it has sent a connection away.
    pub refusal: Refusal,
}

impl Endpoint {
    /// Connects on first use, within TLS if the address says so or, where it says nothing, if there is TLS in
    /// `access`.
    pub(super) fn open(
        endpoint: &str,
        access: &Access,
        options: &RemoteOptions,
        pings: Pings,
    ) -> Result<Endpoint, ClientError> {
        let bad = || ClientError::BadEndpoint { endpoint: endpoint.to_owned() };
        let address = address::check(endpoint).map_err(|_| bad())?.to_owned();
        let is_tls = access.is_tls(endpoint).map_err(|_| bad())?;
        let url = format!("{}://{address}", if is_tls { "https" } else { "http" });
        let channel = Channel::from_shared(url.clone())
            .map_err(|_| bad())?
            .connect_timeout(options.connect_timeout)
            .http2_keep_alive_interval(pings.interval)
            .keep_alive_timeout(pings.timeout)
            .keep_alive_while_idle(false)
            .tcp_nodelay(true);
        let refusal = Refusal::default();
        let channel = if is_tls {
            let name = server_name(&address).map_err(|_| bad())?;
            let tls = access.tls_or_system().map_err(|error| ClientError::Unreachable {
                endpoint: url.clone(),
                reason: error.to_string(),
            })?;
            let refusal = refusal.clone();
            channel.connect_with_connector_lazy(SecuredConnector { address, name, tls, refusal })
        } else {
            channel.connect_lazy()
        };
        Ok(Endpoint { url, channel, refusal })
    }

    /// What a status of this endpoint means.
    pub(super) fn to_error(&self, status: &Status, is_read: bool) -> ClientError {
        match status::to_error(&self.url, status, is_read) {
            lost @ ClientError::ConnectionLost { .. } => match self.refusal.take() {
                // It was sent away before it could ask for anything.
                Some(reason) => ClientError::Unreachable { endpoint: self.url.clone(), reason },
                None => lost,
            },
            error => error,
        }
    }
}
