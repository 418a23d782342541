//! A client's connection to its node, and the session at its other end.

use std::pin::Pin;

use bytes::Bytes;
use synod_redis::{Access, Address, ConnectionAddrs, Host};
use synod_resp::commands::Spec;
use synod_resp::{Reply, encode_request};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use super::{Endpoint, Shared};

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What an error says of its command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    NotDone,
    Unknown,
}

pub(super) type CommandResult<T = Reply> = Result<T, Failure>;

pub(super) struct Connection {
    pub checker: Shared,
    /// The beginnings of the errors that are returned as replies.
    pub expected_errors: &'static [&'static str],
    stream: DuplexStream,
    input: Vec<u8>,
    /// Runs within its client's task, so that the two die at the same moment.
    session: Boxed<'static, ()>,
}

impl Connection {
    pub fn new(endpoint: &Endpoint) -> Self {
        let (stream, theirs) = duplex(PIPE_BYTES);
        let session = Box::pin(endpoint.front.clone().serve(
            theirs,
            ConnectionAddrs::default(),
            Box::new(Open),
        ));
        endpoint.checker.open().observations.connections += 1;
        Connection {
            checker: endpoint.checker.clone(),
            expected_errors: &[],
            stream,
            input: Vec::new(),
            session,
        }
    }

    pub async fn ask(&mut self, words: &[&str]) -> CommandResult {
        self.send(words).await;
        self.receive().await
    }

    /// What is sent before the next [`Connection::receive`] arrives as one pipeline.
    pub async fn send(&mut self, words: &[&str]) {
        let mut bytes = Vec::new();
        encode_request(words, &mut bytes);
        self.stream.write_all(&bytes).await.expect("the session is there");
    }

    pub async fn receive(&mut self) -> CommandResult {
        loop {
            if let Some((reply, length)) = Reply::decode(&self.input).expect("it is RESP") {
                self.input.drain(..length);
                return self.classify_reply(reply);
            }
            let length = tokio::select! {
                biased;
                () = &mut self.session => 0,
                read = self.stream.read_buf(&mut self.input) => read.unwrap_or(0),
            };
            assert!(length > 0, "a living node has closed a connection");
        }
    }

    fn classify_reply(&self, reply: Reply) -> CommandResult {
        let Reply::Error(words) = &reply else { return Ok(reply) };
        if self.expected_errors.iter().any(|start| words.starts_with(start.as_bytes())) {
            return Ok(reply);
        }
        let mut checker = self.checker.open();
        if ["TRYAGAIN ", "OOM ", "LAGGING "].iter().any(|code| words.starts_with(code.as_bytes())) {
            checker.count("tryagains");
            return Err(Failure::NotDone);
        }
        checker.require(words.starts_with(b"UNKNOWN "), "redis-error", || format!("{words:?}"));
        checker.count("unknowns");
        Err(Failure::Unknown)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.checker.open().observations.connections -= 1;
    }
}

/// A server without users or ports.
struct Open;

impl Host for Open {
    fn access(&mut self) -> Access {
        Access::All
    }

    fn user(&self) -> String {
        "default".into()
    }

    fn log_in(&mut self, _: Option<Bytes>, _: Bytes) -> Boxed<'_, Result<(), Reply>> {
        Box::pin(async { Ok(()) })
    }

    fn log_out(&mut self) {}

    fn run<'a>(&'a mut self, spec: &'static Spec, _: &'a [Bytes]) -> Boxed<'a, Reply> {
        Box::pin(async { Reply::error(format!("ERR {} needs a real server", spec.name)) })
    }

    fn addresses(&self) -> Boxed<'_, Vec<Address>> {
        Box::pin(async { Vec::new() })
    }

    fn info(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }
}

/// More than any pipeline here.
const PIPE_BYTES: usize = 64 * 1024;
