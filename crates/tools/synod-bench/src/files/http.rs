//! A blocking HTTP/1.1 connection that streams bodies, so that a file needs neither memory nor a disk here.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

pub struct Connection(BufReader<TcpStream>);

impl Connection {
    pub fn open(address: SocketAddr) -> Result<Self> {
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        Ok(Connection(BufReader::with_capacity(256 * 1024, socket)))
    }

    pub fn put(
        &mut self,
        url: &str,
        size_bytes: u64,
        body: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<()> {
        self.send("PUT", url, size_bytes, &[])?;
        body(self.0.get_mut())?;
        self.receive(&mut io::sink())
    }

    /// Sends the head and a small body in one write.
    pub fn put_bytes(&mut self, url: &str, body: &[u8]) -> Result<()> {
        self.send("PUT", url, body.len() as u64, body)?;
        self.receive(&mut io::sink())
    }

    pub fn get(&mut self, url: &str, out: &mut impl Write) -> Result<()> {
        self.send("GET", url, 0, &[])?;
        self.receive(out)
    }

    fn send(&mut self, method: &str, url: &str, size_bytes: u64, body: &[u8]) -> io::Result<()> {
        let headers = "Host: 127.0.0.1\r\nAccept: application/json\r\nContent-Length";
        let head = format!("{method} {url} HTTP/1.1\r\n{headers}: {size_bytes}\r\n\r\n");
        self.0.get_mut().write_all(&[head.as_bytes(), body].concat())
    }

    fn receive(&mut self, out: &mut impl Write) -> Result<()> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head += &self.line()?;
        }
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut response = httparse::Response::new(&mut headers);
        response.parse(head.as_bytes())?;
        ensure!(matches!(response.code, Some(200 | 201)), "the server answered {head}");
        if let Some(length) =
            response.headers.iter().find(|own| own.name.eq_ignore_ascii_case("content-length"))
        {
            return self.copy(str::from_utf8(length.value)?.parse()?, out);
        }
        loop {
            let length =
                u64::from_str_radix(self.line()?.trim(), 16).context("a chunk's length")?;
            self.copy(length, out)?;
            self.line()?;
            if length == 0 {
                return Ok(());
            }
        }
    }

    fn copy(&mut self, length: u64, out: &mut impl Write) -> Result<()> {
        ensure!(
            io::copy(&mut self.0.by_ref().take(length), out)? == length,
            "the body is incomplete"
        );
        Ok(())
    }

    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(self.0.read_line(&mut line)? > 0, "the server has closed the connection");
        Ok(line)
    }
}

const TIMEOUT: Duration = Duration::from_mins(5);
