//! A blocking connection to a server of Redis's protocol, to prepare a load and to look at what it left.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use synod_resp::{Reply, encode_request};

const REPLY_TIMEOUT: Duration = Duration::from_secs(120);

/// One command at a time.
pub struct Client(BufReader<TcpStream>);

impl Client {
    /// To this port of 127.0.0.1.
    pub fn connect(port: u16) -> Result<Client> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        Ok(Client(BufReader::with_capacity(1 << 16, stream)))
    }

    /// The reply, unless it is an error.
    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Reply> {
        let mut request = Vec::new();
        encode_request(words, &mut request);
        self.0.get_mut().write_all(&request)?;
        let mut input = Vec::new();
        loop {
            let more = self.0.fill_buf().context("no reply")?;
            let length = more.len();
            ensure!(length > 0, "the server has closed the connection");
            input.extend_from_slice(more);
            self.0.consume(length);
            match Reply::decode(&input).ok().context("a reply is malformed")? {
                Some((Reply::Error(text), _)) => bail!("{}", String::from_utf8_lossy(&text)),
                Some((reply, _)) => return Ok(reply),
                None => {}
            }
        }
    }

    /// The reply of a command that counts.
    pub fn count(&mut self, words: &[&str]) -> Result<u64> {
        number(&self.call(words)?)
    }
}

/// The number in a reply; 0 for no value.
pub fn number(reply: &Reply) -> Result<u64> {
    match reply {
        Reply::Nil => Ok(0),
        Reply::Int(number) => Ok(u64::try_from(*number)?),
        Reply::Bulk(digits) => Ok(str::from_utf8(digits)?.parse()?),
        other => bail!("not a number: {other:?}"),
    }
}

/// The items of an array; of anything else none.
pub fn items(reply: &Reply) -> &[Reply] {
    if let Reply::Array(items) = reply { items } else { &[] }
}
