//! A client's connection to its node, and the session at its other end.

use std::pin::Pin;

use bytes::Bytes;
use synod_redis::{Access, Address, ConnectionAddrs, Host};
use synod_resp::commands::Spec;
use synod_resp::{Reply, encode_request};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use super::{Door, Shared};

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What an error says of its command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Failure {
    NotDone,
    Unknown,
}

pub(super) type Told<T = Reply> = Result<T, Failure>;

pub(super) struct Connection {
    pub book: Shared,
    stream: DuplexStream,
    input: Vec<u8>,
    /// Runs within its client's task, so that the two die at the same moment.
    session: Boxed<'static, ()>,
}

impl Connection {
    pub fn new(door: &Door) -> Self {
        let (stream, theirs) = duplex(PIPE_BYTES);
        let session =
            Box::pin(door.front.clone().serve(theirs, ConnectionAddrs::default(), Box::new(Open)));
        door.book.open().ledger.connections += 1;
        Connection { book: door.book.clone(), stream, input: Vec::new(), session }
    }

    pub async fn ask(&mut self, words: &[&str]) -> Told {
        self.send(words).await;
        self.receive().await
    }

    /// What is sent before the next [`Connection::receive`] arrives as one pipeline.
    pub async fn send(&mut self, words: &[&str]) {
        let mut bytes = Vec::new();
        encode_request(words, &mut bytes);
        self.stream.write_all(&bytes).await.expect("the session is there");
    }

    pub async fn receive(&mut self) -> Told {
        loop {
            if let Some((reply, length)) = Reply::decode(&self.input).expect("it is RESP") {
                self.input.drain(..length);
                return self.understand(reply);
            }
            let length = tokio::select! {
                biased;
                () = &mut self.session => 0,
                read = self.stream.read_buf(&mut self.input) => read.unwrap_or(0),
            };
            assert!(length > 0, "a living node has closed a connection");
        }
    }

    fn understand(&self, reply: Reply) -> Told {
        let Reply::Error(words) = &reply else { return Ok(reply) };
        let mut book = self.book.open();
        if words.starts_with(b"TRYAGAIN ") || words.starts_with(b"OOM ") {
            book.count("tryagains");
            return Err(Failure::NotDone);
        }
        book.demand(words.starts_with(b"UNKNOWN "), "redis-error", || format!("{words:?}"));
        book.count("unknowns");
        Err(Failure::Unknown)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.book.open().ledger.connections -= 1;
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
