//! The two sockets of DNS, which have one number.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener, UdpSocket};

/// Bound, and not yet of a runtime.
#[derive(Debug)]
pub(crate) struct DnsPort {
    pub address: SocketAddr,
    pub(super) udp: UdpSocket,
    pub(super) tcp: TcpListener,
}

impl DnsPort {
    /// Port 0 picks one that is free for both.
    pub(crate) fn bind(wanted: SocketAddr) -> io::Result<DnsPort> {
        for _ in 0..MOST_TRIES {
            let tcp = TcpListener::bind(wanted)?;
            let address = tcp.local_addr()?;
            let udp = match UdpSocket::bind(address) {
                Err(error) if error.kind() == ErrorKind::AddrInUse && wanted.port() == 0 => {
                    continue;
                }
                bound => bound?,
            };
            tcp.set_nonblocking(true)?;
            udp.set_nonblocking(true)?;
            return Ok(DnsPort { address, udp, tcp });
        }
        Err(ErrorKind::AddrInUse.into())
    }
}

const MOST_TRIES: u32 = 16;
