//! An HTTP/1.1 client that sends exactly the bytes it is given, and an HTTP/2 client.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use axum::body::Body;
use http_body_util::BodyExt;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::{HeaderMap, Request};
use hyper_util::rt::{TokioExecutor, TokioIo};
use synod_testkit::TIMEOUT;

pub struct Connection(pub BufReader<TcpStream>);

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub head: String,
    /// Empty unless the response has a `Content-Length`.
    pub body: String,
}

impl Connection {
    pub fn open(address: &str) -> Connection {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_nodelay(true).unwrap();
        Connection(BufReader::new(stream))
    }

    pub fn write(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        self.0.get_mut().write_all(bytes.as_ref()).unwrap();
        self
    }

    /// `start` is a method and a path. The host is `web`, unless `headers` start with another.
    pub fn send(&mut self, start: &str, headers: &str, body: &str) -> &mut Self {
        let host = if headers.starts_with("Host") { "" } else { "Host: web\r\n" };
        let headers: String = headers.lines().flat_map(|line| [line, "\r\n"]).collect();
        self.write(format!(
            "{start} HTTP/1.1\r\n{host}{headers}Content-Length: {}\r\n\r\n{body}",
            body.len()
        ))
    }

    pub fn head(&mut self) -> Reply {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(self.0.read_line(&mut head).unwrap(), 0, "closed after {head:?}");
        }
        Reply { status: head[9..12].parse().unwrap(), head, body: String::new() }
    }

    pub fn reply(&mut self) -> Reply {
        let reply = self.head();
        let mut body = vec![0; reply.header("content-length").parse().unwrap_or(0)];
        self.0.read_exact(&mut body).unwrap();
        Reply { body: String::from_utf8(body).unwrap(), ..reply }
    }

    /// Everything until the other side closes the connection.
    pub fn rest(&mut self) -> String {
        std::io::read_to_string(&mut self.0).unwrap()
    }
}

impl Reply {
    /// Empty if it is absent.
    pub fn header(&self, name: &str) -> &str {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap_or("")
    }

    pub fn instance(&self) -> String {
        self.header("x-instance").to_owned()
    }

    pub fn error(&self) -> (u16, &str) {
        (self.status, self.header("synod-gateway-error"))
    }
}

pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

pub async fn http2(address: &str) -> SendRequest<Body> {
    let stream = tokio::net::TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let (sender, connection) = handshake(TokioExecutor::new(), TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    sender
}

/// Makes a gRPC call with an empty message, and returns the headers and trailers.
pub async fn grpc(sender: &mut SendRequest<Body>, url: &str, timeout: &str) -> HeaderMap {
    let request =
        Request::post(url).header("content-type", "application/grpc").header("te", "trailers");
    let request = request.header("grpc-timeout", timeout).body(Body::from(&[0; 5][..])).unwrap();
    let (mut response, body) = sender.send_request(request).await.unwrap().into_parts();
    response.headers.extend(body.collect().await.unwrap().trailers().cloned().unwrap_or_default());
    response.headers
}
