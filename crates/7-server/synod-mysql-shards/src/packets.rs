//! Buffered packets on a socket, for both clients and shards.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use rustix::net::sockopt;
use synod_base::memory::{Intake, MemoryBudget, MemoryExhausted};
use synod_net::tls::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Adds and removes packet headers, and splits and joins payloads of 16 MiB or more.
#[derive(Debug)]
pub struct Packets {
    stream: Stream,
    input: Vec<u8>,
    /// The start of the unread input.
    position: usize,
    /// Where the current payload is in `input`, unless it is in `large`.
    payload: Range<usize>,
    large: Vec<u8>,
    /// The account of the session that uses the socket.
    account: Option<MemoryBudget>,
    /// For `large`, and for the copies that are made of it on its way.
    intake: Option<Intake>,
    output: Vec<u8>,
    /// How much of `output` has been sent.
    sent: usize,
    /// The number of the next packet to write.
    pub sequence: u8,
    /// A longer payload is skipped, and reported as [`ErrorKind::FileTooLarge`].
    pub max_payload_bytes: usize,
}

/// Sends small packets at once, and detects a dead peer within about 20 s of silence.
pub fn configure_socket(socket: &TcpStream) -> io::Result<()> {
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, Duration::from_secs(10))?;
    sockopt::set_tcp_keepintvl(socket, Duration::from_secs(2))?;
    sockopt::set_tcp_keepcnt(socket, 5)?;
    socket.set_nodelay(true)
}

impl Packets {
    /// Continues an exchange at packet number `sequence`.
    pub fn new(stream: Stream, sequence: u8) -> Self {
        Packets {
            stream,
            input: Vec::with_capacity(BUFFER_BYTES),
            position: 0,
            payload: 0..0,
            large: Vec::new(),
            account: None,
            intake: None,
            output: Vec::new(),
            sent: 0,
            sequence,
            max_payload_bytes: 1 << 30,
        }
    }

    /// Makes large payloads wait for memory, and count in this account until the next read.
    pub fn set_account(&mut self, account: Option<MemoryBudget>) {
        self.drop_payload();
        self.account = account;
    }

    fn drop_payload(&mut self) {
        (self.large, self.payload, self.intake) = (Vec::new(), 0..0, None);
    }

    /// Reads a handshake packet and nothing beyond it, because TLS may follow.
    pub async fn read_unbuffered(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
        let size = socket.read_u32_le().await? as usize & MAX_PACKET_BYTES;
        if size > MAX_HANDSHAKE_BYTES {
            return Err(io::Error::other("it does not speak MySQL's protocol"));
        }
        let mut payload = vec![0; size];
        socket.read_exact(&mut payload).await?;
        Ok(payload)
    }

    /// Writes a handshake packet.
    pub async fn write_unbuffered(
        to: &mut TcpStream,
        sequence: u8,
        payload: &[u8],
    ) -> io::Result<()> {
        to.write_all(&[&header(payload, sequence), payload].concat()).await
    }

    /// Reads the next payload.
    pub async fn read(&mut self) -> io::Result<&[u8]> {
        self.drop_payload();
        let size = self.read_header().await?;
        if size <= BUFFER_BYTES {
            self.fill(size).await?;
            self.payload = self.position..self.position + size;
            self.position += size;
        } else {
            Box::pin(self.read_large(size)).await?;
        }
        Ok(self.payload())
    }

    /// Waits for the first byte of the next packet.
    pub async fn wait_for_input(&mut self) -> io::Result<()> {
        self.drop_payload();
        self.fill(1).await
    }

    /// What [`Self::read`] returned last.
    pub fn payload(&self) -> &[u8] {
        if self.large.is_empty() { &self.input[self.payload.clone()] } else { &self.large }
    }

    async fn read_header(&mut self) -> io::Result<usize> {
        self.fill(4).await?;
        let header = &self.input[self.position..][..4];
        self.position += 4;
        self.sequence = header[3].wrapping_add(1);
        Ok(u32::from_le_bytes([header[0], header[1], header[2], 0]) as usize)
    }

    /// Allocates and counts memory only for bytes that have arrived.
    async fn read_large(&mut self, mut size: usize) -> io::Result<()> {
        let mut total = 0;
        loop {
            total += size;
            let (mut missing, fits) = (size, total <= self.max_payload_bytes);
            while missing > 0 {
                self.continue_large(1).await?;
                let count = missing.min(self.input.len() - self.position);
                if fits {
                    self.large.extend_from_slice(&self.input[self.position..][..count]);
                    self.count(self.large.len(), COPIES * total).await?;
                }
                self.position += count;
                missing -= count;
            }
            if size < MAX_PACKET_BYTES {
                if !fits {
                    return Err(ErrorKind::FileTooLarge.into());
                }
                return self.count(COPIES * total, COPIES * total).await;
            }
            self.continue_large(4).await?;
            size = self.read_header().await?;
        }
    }

    /// Counts `bytes` for a payload that will need `total_bytes`.
    async fn count(&mut self, bytes: usize, total_bytes: usize) -> io::Result<()> {
        let Some(account) = &self.account else { return Ok(()) };
        let intake = self.intake.get_or_insert_with(|| account.intake());
        intake.set_waits_for_client(false);
        // A session that waits while it holds other memory could wait for itself.
        if account.account_bytes() > 0 {
            intake.grow_regardless(bytes);
            intake.set_waits_for_client(true);
            return Ok(());
        }
        timeout(MAX_MEMORY_WAIT, intake.grow(bytes, total_bytes)).await.map_err(|_| {
            account.note_refusal();
            io::Error::other(MemoryExhausted)
        })
    }

    /// A peer that stalls within a payload loses its reservation once others need the memory.
    async fn continue_large(&mut self, size: usize) -> io::Result<()> {
        loop {
            match timeout(STALL_TIMEOUT, self.fill(size)).await {
                Ok(filled) => return filled,
                Err(_) => self.check_stalled()?,
            }
        }
    }

    fn check_stalled(&self) -> io::Result<()> {
        match &self.account {
            Some(account) if account.account_bytes() > 0 && account.is_exhausted() => {
                account.note_eviction();
                Err(io::Error::other(MemoryExhausted))
            }
            _ => Ok(()),
        }
    }

    async fn fill(&mut self, size: usize) -> io::Result<()> {
        while self.input.len() - self.position < size {
            self.input.drain(..std::mem::take(&mut self.position));
            if self.stream.read_buf(&mut self.input).await? == 0 {
                return Err(io::Error::new(ErrorKind::UnexpectedEof, "the connection was closed"));
            }
        }
        Ok(())
    }

    /// Adds a payload to the output.
    pub fn write(&mut self, mut payload: &[u8]) {
        loop {
            let (packet, rest) = payload.split_at(payload.len().min(MAX_PACKET_BYTES));
            self.output.extend_from_slice(&header(packet, self.sequence));
            self.output.extend_from_slice(packet);
            self.sequence = self.sequence.wrapping_add(1);
            if packet.len() < MAX_PACKET_BYTES {
                return;
            }
            payload = rest;
        }
    }

    /// Whether the output should be flushed before more is added.
    pub fn is_full(&self) -> bool {
        self.output.len() >= BUFFER_BYTES
    }

    /// Sends the output.
    pub async fn flush(&mut self) -> io::Result<()> {
        while self.sent < self.output.len() {
            match self.stream.write(&self.output[self.sent..]).await? {
                0 => return Err(ErrorKind::WriteZero.into()),
                count => self.sent += count,
            }
        }
        self.sent = 0;
        self.output.clear();
        self.output.shrink_to(4 * BUFFER_BYTES);
        self.stream.flush().await
    }

    /// As [`Self::flush`], but fails if the peer stops reading while it holds memory that others need.
    pub async fn flush_unless_stalled(&mut self) -> io::Result<()> {
        loop {
            let sent = self.sent;
            match timeout(STALL_TIMEOUT, self.flush()).await {
                Ok(flushed) => return flushed,
                Err(_) if self.sent == sent => self.check_stalled()?,
                Err(_) => {}
            }
        }
    }

    /// Sends as much of the output as is possible without waiting.
    pub(crate) fn try_flush(&mut self) {
        drop(futures_util::FutureExt::now_or_never(self.flush()));
    }

    pub(crate) fn duplicate_socket(&self) -> io::Result<OwnedFd> {
        self.stream.socket().as_fd().try_clone_to_owned()
    }

    pub(crate) fn shut_down(&self) {
        // It fails only if the connection has already ended.
        rustix::net::shutdown(self.stream.socket(), rustix::net::Shutdown::Both).ok();
    }

    /// Whether a peer that should be silent has neither sent anything nor closed the connection.
    /// If it has, the connection is of no further use.
    pub(crate) fn is_silent(&self) -> bool {
        let read = self.stream.socket().try_read(&mut [0]);
        self.position == self.input.len()
            && read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }
}

fn header(packet: &[u8], sequence: u8) -> [u8; 4] {
    (packet.len() as u32 | u32::from(sequence) << 24).to_le_bytes()
}

/// A packet of this size is continued by the next.
const MAX_PACKET_BYTES: usize = 0xff_ffff;
const MAX_HANDSHAKE_BYTES: usize = 128 * 1024;
/// A payload is held as it was read, as it is parsed or merged, and as it is sent on.
const COPIES: usize = 3;
/// The session may hold locks that those with the memory wait for.
const MAX_MEMORY_WAIT: Duration = Duration::from_secs(60);
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const BUFFER_BYTES: usize = 32 * 1024;
