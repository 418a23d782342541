//! Opens a link's connection: the dialing side of the handshake.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use rustix::net::sockopt;
use synod_base::FormatVersion;
use synod_client::tls::reason_of_io;
use synod_net::tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Route;
use crate::peer::HELLO_TIMEOUT;
use crate::peer::dialer::PeerAddress;
use crate::peer::error::DialError;
use crate::peer::frame::{FrameReadError, FrameReader, put_frame};
use crate::peer::hello::{Hello, HelloAnswer, HelloRefusal, Local, MAX_HELLO_ANSWER_BYTES};
use crate::peer::wire::Wire;

impl Route {
    pub(super) async fn connect(&self, address: &PeerAddress) -> Result<Wire, DialError> {
        let Local { cluster, node: from } = self.origin.local;
        let peer_url = self.origin.own_url.borrow().clone();
        let directories = self.origin.directories.expected(self.peer);
        let format = self.origin.directories.format();
        let mut hello = Hello::Peer { cluster, from, to: self.peer, peer_url, directories, format };
        loop {
            match self.open(address, hello.clone()).await {
                Err(DialError::Refused(HelloRefusal::Malformed)) if hello.downgrade() => {}
                answered => return answered,
            }
        }
    }

    pub(super) async fn connect_for_transfers(&self) -> Result<Wire, DialError> {
        let (Local { cluster, node: from }, to) = (self.origin.local, self.peer);
        let directories = self.origin.directories.expected(to);
        self.open(&self.address(), Hello::Transfer { cluster, from, to, directories }).await
    }

    pub(in crate::peer) async fn connect_for_reads(&self) -> Result<Stream, DialError> {
        let (Local { cluster, node: from }, to) = (self.origin.local, self.peer);
        let directories = self.origin.directories.expected(to);
        self.greet(&self.address(), Hello::Reads { cluster, from, to, directories }).await
    }

    async fn compare_directories(&self, address: &PeerAddress) -> Result<(), DialError> {
        let Local { cluster, node } = self.origin.local;
        let mut stream = self.origin.dialer.dial(address).await?;
        match exchange(&mut stream, &Hello::Join { format: FormatVersion::CURRENT }).await? {
            HelloAnswer::Members(answer) if answer.cluster == cluster => self
                .origin
                .directories
                .compare(node, &answer.directories)
                .map_err(DialError::Refused),
            HelloAnswer::Refused(refusal @ (HelloRefusal::Starting | HelloRefusal::TooMany)) => {
                Err(DialError::Refused(refusal))
            }
            // The handshake deals with another cluster or release.
            _ => Ok(()),
        }
    }

    async fn open(&self, address: &PeerAddress, hello: Hello) -> Result<Wire, DialError> {
        let stream = Box::pin(self.greet(address, hello)).await?;
        Ok(Wire::new(stream, &self.origin.capacity.memory)?)
    }

    async fn greet(&self, address: &PeerAddress, hello: Hello) -> Result<Stream, DialError> {
        if self.origin.directories.needs_comparison(self.peer) {
            Box::pin(self.compare_directories(address)).await?;
        }
        let mut stream = self.origin.dialer.dial(address).await?;
        set_timeouts(stream.socket())?;
        match exchange(&mut stream, &hello).await? {
            HelloAnswer::Welcome => Ok(stream),
            HelloAnswer::Refused(refusal) => {
                match refusal {
                    HelloRefusal::LostData(member) => self.origin.directories.report_lost(member),
                    HelloRefusal::Superseded => self.origin.directories.report_superseded(),
                    _ => {}
                }
                Err(DialError::Refused(refusal))
            }
            HelloAnswer::Members(_) => Err(DialError::UnexpectedResponse { request: "handshake" }),
        }
    }
}

/// Says hello and reads the answer. The dialled node sends nothing beyond it.
pub(in crate::peer) async fn exchange<S>(
    stream: &mut S,
    hello: &Hello,
) -> Result<HelloAnswer, DialError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut out = BytesMut::new();
    put_frame(&mut out, &hello.encode());
    stream.write_all(&out).await?;
    stream.flush().await?;
    let mut reader = FrameReader::new(&mut *stream, MAX_HELLO_ANSWER_BYTES);
    let body = timeout(HELLO_TIMEOUT, reader.next())
        .await
        .map_err(|_| DialError::HandshakeTimeout)?
        .map_err(classify_read_error)?
        .ok_or(DialError::Closed)?;
    reader.into_stream()?;
    HelloAnswer::decode(body).map_err(DialError::Malformed)
}

/// A rejected client certificate is reported only by the first read.
fn classify_read_error(error: FrameReadError) -> DialError {
    match error {
        FrameReadError::Io(cause) if reason_of_io(&cause).is_some() => DialError::Tls(cause),
        other => DialError::Frame(other),
    }
}

/// A peer that takes nothing for a while is gone: without this the kernel would keep sending into
/// a healed partition at ever longer intervals, up to minutes. Keepalives do the same without frames.
fn set_timeouts(stream: &TcpStream) -> io::Result<()> {
    let millis = u32::try_from(UNACKNOWLEDGED_TIMEOUT.as_millis()).expect("a few seconds");
    sockopt::set_tcp_user_timeout(stream, millis)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_AFTER)?;
    sockopt::set_tcp_keepintvl(stream, UNACKNOWLEDGED_TIMEOUT)?;
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

const UNACKNOWLEDGED_TIMEOUT: Duration = Duration::from_secs(3);
const KEEPALIVE_AFTER: Duration = Duration::from_secs(5);
