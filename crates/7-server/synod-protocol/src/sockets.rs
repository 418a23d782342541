//! Binds the listeners that protocols declare, and holds the sockets until the protocols start.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener, UdpSocket};

use synod_base::address;
use synod_net::listen::{
    BindError, Bound, Protection, listen_addresses, not_bound, resolve_protected,
};
use synod_net::tls::TlsOptions;

use crate::{Endpoint, Listener, Security, Settings, Transport};

/// Bound, non-blocking sockets by listener. They are not registered with a runtime yet.
#[derive(Debug, Default)]
pub struct Sockets {
    tcp: BTreeMap<&'static str, Vec<Bound>>,
    udp: BTreeMap<&'static str, Vec<UdpSocket>>,
    endpoints: BTreeMap<&'static str, Vec<Endpoint>>,
}

impl Sockets {
    /// Binds all the addresses that `url` resolves to, or none. `tls` and `protection` are those of
    /// the client port.
    pub fn bind(
        &mut self,
        listener: &Listener,
        url: &str,
        settings: &Settings,
        tls: &TlsOptions,
        protection: Protection,
    ) -> Result<(), BindError> {
        let endpoint = Endpoint { url: url.into(), ..Endpoint::default() };
        self.bind_endpoint(listener, &endpoint, settings, tls, protection)
    }

    /// As `bind`, and notes the endpoint of each socket.
    #[doc(hidden)]
    pub fn bind_endpoint(
        &mut self,
        listener: &Listener,
        endpoint: &Endpoint,
        settings: &Settings,
        tls: &TlsOptions,
        protection: Protection,
    ) -> Result<(), BindError> {
        let url = endpoint.url.as_str();
        let bad = |why| BindError::BadAddress { address: url.to_owned(), why };
        let addresses = match &listener.security {
            Security::ClientTls => resolve_protected(url, tls, protection)?,
            Security::Plaintext { .. } if address::scheme(url) != Ok(None) => {
                return Err(bad(format!(
                    "a {} address must have the form host:port",
                    listener.name
                )));
            }
            Security::Plaintext { allow_remote, risk } => listen_addresses(
                url,
                settings.is_on(allow_remote),
            )
            .map_err(|error| match error {
                BindError::InsecureAddress { .. } => bad(format!(
                    "it is reachable from other machines, and {risk}; listen on 127.0.0.1, or \
                         allow this with --{}",
                    allow_remote.name
                )),
                error => error,
            })?,
        };
        let is_tls = listener.uses_client_tls() && tls.is_for(url);
        let bind =
            |address| bind(address, listener.transport).map_err(|error| not_bound(address, error));
        for (socket, udp) in addresses.into_iter().map(bind).collect::<Result<Vec<_>, _>>()? {
            self.tcp.entry(listener.name).or_default().push(Bound { socket, is_tls });
            self.udp.entry(listener.name).or_default().extend(udp);
            self.endpoints.entry(listener.name).or_default().push(endpoint.clone());
        }
        Ok(())
    }

    /// The listener's TCP sockets, unless they have been taken.
    pub fn tcp(&self, listener: &Listener) -> &[Bound] {
        self.tcp.get(listener.name).map_or(&[], Vec::as_slice)
    }

    /// The endpoint of each TCP socket, also after they have been taken.
    #[doc(hidden)]
    pub fn endpoints(&self, listener: &Listener) -> &[Endpoint] {
        self.endpoints.get(listener.name).map_or(&[], Vec::as_slice)
    }

    /// Takes the listener's TCP sockets.
    pub fn take_tcp(&mut self, listener: &Listener) -> Vec<Bound> {
        self.tcp.remove(listener.name).unwrap_or_default()
    }

    /// Takes the listener's UDP sockets, which are in the order of its TCP sockets.
    pub fn take_udp(&mut self, listener: &Listener) -> Vec<UdpSocket> {
        self.udp.remove(listener.name).unwrap_or_default()
    }
}

/// Port 0 picks a port that is free for both TCP and UDP, if both are needed.
fn bind(address: SocketAddr, transport: Transport) -> io::Result<(TcpListener, Option<UdpSocket>)> {
    for _ in 0..MAX_ATTEMPTS {
        let tcp = TcpListener::bind(address)?;
        tcp.set_nonblocking(true)?;
        if transport == Transport::Tcp {
            return Ok((tcp, None));
        }
        let udp = match UdpSocket::bind(tcp.local_addr()?) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && address.port() == 0 => continue,
            bound => bound?,
        };
        udp.set_nonblocking(true)?;
        return Ok((tcp, Some(udp)));
    }
    Err(ErrorKind::AddrInUse.into())
}

const MAX_ATTEMPTS: u32 = 16;
