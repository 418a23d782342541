//! [`Connection`]: a blocking, pipelined Redis connection.

use std::fmt::Display;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use rustls::{ClientConnection, StreamOwned};
use synod::client::tls::{reason_of_io, server_name};
use synod_resp::{Reply, encode_request};

use super::{Address, Failure, Outcome};
use crate::cli::output;

const READ_BYTES: usize = 64 * 1024;

/// The dump of one key.
const MAX_REPLY_BYTES: usize = u32::MAX as usize;

/// Of a name or an error that a server gave.
const MAX_SHOWN_CHARS: usize = 120;

trait Socket: Read + Write + Send {
    fn tcp(&self) -> &TcpStream;
}

impl Socket for TcpStream {
    fn tcp(&self) -> &TcpStream {
        self
    }
}

impl Socket for StreamOwned<ClientConnection, TcpStream> {
    fn tcp(&self) -> &TcpStream {
        &self.sock
    }
}

/// A connection that was let in.
pub struct Connection {
    name: String,
    socket: Box<dyn Socket>,
    unsent: Vec<u8>,
    unread: BytesMut,
}

impl Connection {
    /// Connects, and logs in.
    pub fn open(address: &Address) -> Result<Connection, Failure> {
        let socket = connect(address).map_err(|error| {
            Failure::Failed(format!("cannot reach {address}: {error}; check its URL"))
        })?;
        let name = address.to_string();
        let mut connection =
            Connection { name, socket, unsent: Vec::new(), unread: BytesMut::new() };
        let auth = [&[b"AUTH".to_vec()], &address.login[..]].concat();
        // What the server says here may repeat the password.
        if !address.login.is_empty() && connection.call(&auth)? != Reply::OK {
            return Err(connection.failure("rejected the user name or password"));
        }
        match connection.call(&["PING"])? {
            Reply::Error(why) if why.starts_with(b"NOAUTH") => {
                Err(connection
                    .failure("requires a password; use redis://[USER]:PASSWORD@HOST:PORT"))
            }
            Reply::Error(why) if !why.starts_with(b"NOPERM") => {
                Err(connection.unexpected("PING", &Reply::Error(why)))
            }
            // Synod serves this library as standalone in every mode. Any reply will do.
            _ => connection
                .call(&["CLIENT", "SETINFO", "LIB-NAME", "synod-import"])
                .map(|_| connection),
        }
    }

    /// Queues a command. It leaves when a reply is asked for.
    pub fn send(&mut self, words: &[impl AsRef<[u8]>]) {
        encode_request(words, &mut self.unsent);
    }

    /// Bytes that are queued.
    pub fn queued(&self) -> usize {
        self.unsent.len()
    }

    /// The reply to the oldest command that has none yet.
    pub fn reply(&mut self) -> Result<Reply, Failure> {
        loop {
            match Reply::decode(&self.unread) {
                Ok(Some((reply, length))) => {
                    self.unread.advance(length);
                    return Ok(reply);
                }
                Ok(None) if self.unread.len() < MAX_REPLY_BYTES => self.exchange(false)?,
                Ok(None) => {
                    return Err(self.failure("sent a reply that exceeds the limit of 4 GiB"));
                }
                Err(_) => return Err(self.failure("does not use the Redis protocol on this port")),
            }
        }
    }

    /// One command, while no other is under way.
    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Reply, Failure> {
        self.send(words);
        self.reply()
    }

    /// The team whose Redis the login has selected. Synod always answers `HELLO`, so a server that refuses it
    /// has no teams.
    pub fn team(&mut self) -> Result<Option<String>, Failure> {
        let Reply::Array(fields) = self.call(&["HELLO"])? else { return Ok(None) };
        Ok(fields.chunks(2).find_map(|field| match field {
            [Reply::Bulk(name), Reply::Bulk(team)] if name == "team" => {
                Some(String::from_utf8_lossy(team).into_owned())
            }
            _ => None,
        }))
    }

    /// One to `most` bytes as they come: a snapshot is not framed as replies are.
    pub fn raw(&mut self, most: usize) -> Result<BytesMut, Failure> {
        while self.unread.is_empty() {
            self.exchange(false)?;
        }
        Ok(self.unread.split_to(most.min(self.unread.len())))
    }

    /// The bytes that arrive within the read timeout, if any.
    pub fn poll(&mut self) -> Result<BytesMut, Failure> {
        if self.unread.is_empty() {
            self.exchange(true)?;
        }
        Ok(self.unread.split())
    }

    pub fn set_read_timeout(&self, timeout: Duration) -> Outcome {
        self.socket.tcp().set_read_timeout(Some(timeout)).map_err(|error| self.broken(&error))
    }

    fn exchange(&mut self, may_time_out: bool) -> Outcome {
        let mut chunk = [0; READ_BYTES];
        let sent = self.socket.write_all(&self.unsent).and_then(|()| self.socket.flush());
        self.unsent.clear();
        sent.map_err(|error| self.broken(&error))?;
        match self.socket.read(&mut chunk) {
            Ok(0) => return Err(self.failure("closed the connection")),
            Ok(length) => self.unread.extend_from_slice(&chunk[..length]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock && may_time_out => {}
            Err(error) => return Err(self.broken(&error)),
        }
        Ok(())
    }

    fn broken(&self, error: &io::Error) -> Failure {
        match (reason_of_io(error), error.kind()) {
            (Some(reason), _) => self.failure(format!("could not be reached over TLS: {reason}")),
            (_, ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                self.failure("did not respond within --timeout")
            }
            _ => self.failure(format!("dropped the connection: {error}")),
        }
    }

    /// A sentence about this server.
    pub fn failure(&self, what: impl Display) -> Failure {
        Failure::Failed(format!("{} {what}", self.name))
    }

    /// There is no going on after this reply.
    pub fn unexpected(&self, command: &str, reply: &Reply) -> Failure {
        match reply {
            Reply::Error(why) => self.failure(format!("rejected {command}: {}", shown(why))),
            _ => self.failure(format!("sent an unexpected reply to {command}")),
        }
    }
}

fn connect(address: &Address) -> io::Result<Box<dyn Socket>> {
    let mut socket = Err(io::Error::other("the host name does not resolve to any address"));
    for candidate in address.host_and_port.to_socket_addrs()? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&candidate, address.timeout));
    }
    let socket = socket?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(address.timeout))?;
    socket.set_write_timeout(Some(address.timeout))?;
    let Some(tls) = &address.tls else { return Ok(Box::new(socket)) };
    let name = server_name(&address.host_and_port).map_err(io::Error::other)?;
    let session = ClientConnection::new(tls.config(&[]), name).map_err(io::Error::other)?;
    Ok(Box::new(StreamOwned::new(session, socket)))
}

/// Others' bytes, fit for a terminal.
pub fn shown(bytes: &[u8]) -> String {
    output::plain(&output::cut(String::from_utf8_lossy(bytes).trim(), MAX_SHOWN_CHARS))
}
