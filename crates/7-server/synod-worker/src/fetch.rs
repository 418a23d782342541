//! Fetches map outputs from other workers: HTTP/1.1 over blocking sockets, on the task's own thread.
//!
//! A response is verified against the task's record: the length first, and each block's checksum during the
//! merge. Every wait has a timeout. Running out of local resources, such as file descriptors, is not blamed
//! on the other worker.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use rustls::{ClientConnection, StreamOwned};
use synod_base::address::{self, Scheme, host_and_port};
use synod_base::lock;
use synod_client::tls::{Tls, WORKER_NAME, reason_of_io, server_name};
use synod_jobs::Progress;
use synod_jobs::cluster::JobId;
use synod_jobs::cluster::shuffle::{Fetch, FetchError, MapLocation};
use synod_jobs::error::is_resource_exhausted;
use synod_jobs::run::writer::Section;

use super::access::{JOB_TOKEN_HEADER, JobAccess};
use super::ahead::Ahead;
use super::serve::path_of;

type Connection = BufReader<Box<dyn Socket>>;

/// A connection with TLS or without.
trait Socket: Read + Write + Send {}

impl<S: Read + Write + Send> Socket for S {}

/// What an attempt fetches with.
#[derive(Default)]
pub(super) struct HttpFetch {
    connections: Connections,
    ahead: Ahead,
}

/// A worker may have left, and nothing else would close the connection to its address.
const MAX_IDLE_TIME: Duration = Duration::from_secs(60);

/// Connections that can be used again, one per worker.
#[derive(Default)]
pub(super) struct Connections {
    /// For workers whose address says `https://`.
    tls: Option<Tls>,
    access: JobAccess,
    idle: Mutex<BTreeMap<String, (Connection, Instant)>>,
}

/// How one try went wrong.
enum TryError {
    /// Transient: a retry or a new connection may succeed.
    Passing(String),
    /// Permanent: a retry would get the same response.
    Lasting(String),
    /// Not retryable: part of the body may have been written already, or the failure is local.
    Fatal(FetchError),
}

impl TryError {
    /// Classifies a socket error.
    fn of(what: &str, error: io::Error) -> TryError {
        match is_resource_exhausted(&error) {
            true => TryError::Fatal(FetchError::Local(error)),
            false => {
                let why = reason_of_io(&error).unwrap_or_else(|| error.to_string());
                TryError::Passing(format!("{what}: {why}"))
            }
        }
    }
}

impl HttpFetch {
    /// With what the worker has fetched ahead.
    pub(super) fn new(ahead: Ahead) -> HttpFetch {
        HttpFetch { connections: ahead.connections(), ahead }
    }
}

impl Fetch for HttpFetch {
    fn fetch(
        &self,
        job: &JobId,
        partition: u32,
        from: &MapLocation,
        into: &mut dyn Write,
    ) -> Result<(), FetchError> {
        let address = from.address.as_deref().unwrap_or_default();
        let path = path_of(job, from.map, from.attempt, partition);
        self.connections.get(job, address, &path, from.section.bytes, into)
    }

    fn ahead(
        &self,
        job: &JobId,
        partition: u32,
        from: &MapLocation,
        progress: &Progress,
    ) -> Option<(PathBuf, Section)> {
        let output = (from.map, from.attempt);
        let (path, begin) = self.ahead.find(job, output, partition, progress)?;
        let offset = from.section.offset.checked_sub(begin)?;
        Some((path, Section { offset, ..from.section }))
    }

    fn forget(&self, job: &JobId, from: &MapLocation) {
        self.ahead.forget(job, (from.map, from.attempt));
    }
}

impl Connections {
    pub(super) fn new(tls: Option<Tls>, access: JobAccess) -> Connections {
        Connections { tls, access, idle: Mutex::default() }
    }

    /// Downloads `path` from a worker to `into`, expecting exactly `bytes` bytes. After an error, whatever
    /// was written must be discarded.
    pub(super) fn get(
        &self,
        job: &JobId,
        address: &str,
        path: &str,
        bytes: u64,
        into: &mut dyn Write,
    ) -> Result<(), FetchError> {
        let token = self.access.blocking_token(job, address);
        let token = token.map_err(|error| FetchError::Local(io::Error::other(error)))?;
        let mut tries = 0;
        loop {
            let idle = lock(&self.idle).remove(address).map(|(connection, _)| connection);
            let fresh = idle.is_none();
            let tried = idle
                .map_or_else(|| connect(address, self.tls.as_ref()), Ok)
                .and_then(|connection| get(connection, path, &token, bytes, into));
            match tried {
                Ok(connection) => {
                    let (mut idle, now) = (lock(&self.idle), Instant::now());
                    idle.retain(|_, (_, since)| now - *since < MAX_IDLE_TIME);
                    idle.insert(address.to_owned(), (connection, now));
                    return Ok(());
                }
                Err(TryError::Fatal(error)) => return Err(error),
                Err(TryError::Lasting(why)) => return Err(FetchError::Unreadable(why)),
                // An idle connection may have been closed by the other side.
                Err(TryError::Passing(_)) if !fresh => {}
                Err(TryError::Passing(why)) => {
                    // No backoff: a busy worker already delays its response.
                    tries += 1;
                    if tries == TRIES {
                        return Err(FetchError::Unreadable(why));
                    }
                }
            }
        }
    }
}

fn connect(address: &str, tls: Option<&Tls>) -> Result<Connection, TryError> {
    let failed = |error| TryError::of(&format!("cannot reach {address}"), error);
    let stream = open(host_and_port(address)).map_err(failed)?;
    let stream: Box<dyn Socket> = match address::scheme(address) {
        Ok(Some(Scheme::Tls)) => Box::new(secure(stream, address, tls).map_err(failed)?),
        _ => Box::new(stream),
    };
    Ok(BufReader::with_capacity(BUFFER_BYTES, stream))
}

/// Wraps the stream in TLS. The handshake runs on the first write.
fn secure(
    stream: TcpStream,
    address: &str,
    tls: Option<&Tls>,
) -> io::Result<StreamOwned<ClientConnection, TcpStream>> {
    let tls = tls
        .ok_or_else(|| io::Error::other("the peer uses TLS, but this worker has no certificate"))?;
    let name = if tls.is_worker() { WORKER_NAME } else { address };
    let name = server_name(name).map_err(io::Error::other)?;
    let session = ClientConnection::new(tls.config(&[]), name).map_err(io::Error::other)?;
    Ok(StreamOwned::new(session, stream))
}

fn open(address: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in address.to_socket_addrs()? {
        let opened = TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).and_then(|stream| {
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(READ_TIMEOUT))?;
            stream.set_write_timeout(Some(READ_TIMEOUT))?;
            Ok(stream)
        });
        match opened {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// One request; gives the connection back if it can be used again.
fn get(
    mut connection: Connection,
    path: &str,
    token: &str,
    bytes: u64,
    into: &mut dyn Write,
) -> Result<Connection, TryError> {
    let passing = |error| TryError::of("connection lost", error);
    let request =
        format!("GET {path} HTTP/1.1\r\nhost: worker\r\n{JOB_TOKEN_HEADER}: {token}\r\n\r\n");
    connection.get_mut().write_all(request.as_bytes()).map_err(passing)?;
    let head = read_head(&mut connection).map_err(passing)?;
    match head.status {
        200 => {}
        status @ 500.. => return Err(TryError::Passing(format!("status {status}"))),
        status => return Err(TryError::Lasting(format!("status {status}"))),
    }
    if head.content_length != Some(bytes) {
        let found = head.content_length.unwrap_or_default();
        return Err(TryError::Lasting(format!("the response has {found} bytes, expected {bytes}")));
    }
    let mut left = bytes;
    while left > 0 {
        let read = connection.fill_buf().and_then(|buffer| match buffer.len() {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(buffer),
        });
        let piece = read.map_err(|error| {
            TryError::Fatal(match is_resource_exhausted(&error) {
                true => FetchError::Local(error),
                false => FetchError::Unreadable(format!("the transfer was interrupted: {error}")),
            })
        })?;
        let take = piece.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        into.write_all(&piece[..take]).map_err(|e| TryError::Fatal(FetchError::Local(e)))?;
        connection.consume(take);
        left -= take as u64;
    }
    Ok(connection)
}

struct Head {
    status: u16,
    content_length: Option<u64>,
}

/// Reads line by line, so that the body stays in the connection's buffer.
fn read_head(connection: &mut Connection) -> io::Result<Head> {
    let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why.to_owned());
    let mut limited = connection.by_ref().take(MAX_HEAD_BYTES);
    let mut bytes = Vec::new();
    while limited.read_until(b'\n', &mut bytes)? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut response = httparse::Response::new(&mut headers);
        let parsed = response.parse(&bytes);
        if parsed.map_err(|error| invalid(&format!("{NOT_HTTP}: {error}")))?.is_partial() {
            continue;
        }
        let (Some(1), Some(status)) = (response.version, response.code) else {
            return Err(invalid(NOT_HTTP));
        };
        let content_length = response
            .headers
            .iter()
            .find(|header| header.name.eq_ignore_ascii_case("content-length"))
            .and_then(|header| str::from_utf8(header.value).ok()?.trim().parse().ok());
        return Ok(Head { status, content_length });
    }
    match bytes.is_empty() {
        true => Err(io::ErrorKind::UnexpectedEof.into()),
        false => Err(invalid("the response headers are too long or incomplete")),
    }
}

const NOT_HTTP: &str = "not an HTTP/1.1 response";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A worker that sends nothing for this long is considered dead.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// Tries per request; only those on new connections count.
const TRIES: u32 = 3;
const BUFFER_BYTES: usize = 256 << 10;
const MAX_HEAD_BYTES: u64 = 16 << 10;
const MAX_HEADERS: usize = 100;

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::io::Errno;
    use std::net::TcpListener;
    use synod_jobs::cluster::TaskId;

    /// What fetching five bytes gives from a worker that answers with these texts, one after the other.
    fn fetched(answers: Vec<&'static str>) -> Result<Vec<u8>, String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = std::thread::spawn(move || {
            for answer in answers {
                let (mut stream, _) = listener.accept().unwrap();
                let mut line = String::new();
                BufReader::new(&stream).read_line(&mut line).unwrap();
                assert_eq!(line, "GET /jobs/v1/a-1/map/m000004/2?partitions=7-7 HTTP/1.1\r\n");
                stream.write_all(answer.as_bytes()).unwrap();
            }
        });
        let from = MapLocation {
            map: TaskId::map(4),
            attempt: 2,
            worker: "w".parse().unwrap(),
            address: Some(address),
            file: None,
            section: Section { offset: 0, bytes: 5, pairs: 1 },
            index_crc32c: 0,
        };
        let mut bytes = Vec::new();
        let result = HttpFetch::default().fetch(&"a-1".parse().unwrap(), 7, &from, &mut bytes);
        server.join().unwrap();
        match result {
            Ok(()) => Ok(bytes),
            Err(FetchError::Unreadable(why)) => Err(why),
            Err(FetchError::Local(error)) => panic!("{error}"),
        }
    }

    #[test]
    fn a_section_comes_whole_or_not_at_all() {
        let good = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
        assert_eq!(fetched(vec![good]), Ok(b"hello".to_vec()));
        let busy = "HTTP/1.1 503 busy\r\ncontent-length: 0\r\n\r\n";
        assert_eq!(fetched(vec![busy, good]), Ok(b"hello".to_vec()));
        for (answer, why) in [
            ("HTTP/1.1 404 no\r\ncontent-length: 0\r\n\r\n", "404"),
            ("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nhell", "expected 5"),
            ("HTTP/1.1 200 OK\r\n\r\nhello", "expected 5"),
            ("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhel", "was interrupted"),
        ] {
            let error = fetched(vec![answer]).unwrap_err();
            assert!(error.contains(why), "{answer}: {error}");
        }
    }

    #[test]
    fn what_this_process_lacks_to_ask_is_not_the_fault_of_whom_it_wants_to_ask() {
        let of = |error: Errno| TryError::of("cannot reach w2", error.into());
        for lack in [Errno::MFILE, Errno::NFILE, Errno::NOBUFS] {
            assert!(matches!(of(lack), TryError::Fatal(FetchError::Local(_))), "{lack}");
        }
        for theirs in [Errno::CONNREFUSED, Errno::TIMEDOUT] {
            assert!(matches!(of(theirs), TryError::Passing(_)), "{theirs}");
        }
    }

    #[test]
    fn nonsense_and_silence_are_given_up_after_three_tries() {
        let nonsense = "SSH-2.0\r\n";
        assert!(fetched(vec![nonsense; 3]).is_err());
        assert!(fetched(vec![""; 3]).is_err());
        assert!(fetched(vec!["HTTP/1.1 200 OK\r\ncontent-length: 5\r\n"; 3]).is_err());
    }
}
