//! GETs and SETs from many connections on one thread.
//!
//! Unlike `redis-benchmark`, it can skew the keys, gives each SET a new random value, and fails if a GET
//! finds nothing. Replies have a known length, so they need no parser.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use hdrhistogram::Histogram;
use synod_resp::encode_request;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::VALUE_BYTES;
use crate::kv::generator::new_histogram;
use crate::redis::cases::CONNECTIONS;

#[derive(Clone, Copy)]
pub enum Workload {
    Get,
    PipelinedGet,
    SkewedGet,
    Set,
}

pub struct Speed {
    pub per_second: f64,
    pub p99_ms: f64,
}

impl Workload {
    /// Sends requests for the keys numbered below `keys`.
    pub async fn measure(self, port: u16, keys: u64, duration: Duration) -> Result<Speed> {
        let mut sockets = Vec::new();
        for _ in 0..CONNECTIONS {
            sockets.push(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?);
        }
        let (mut latencies, started) = (new_histogram()?, Instant::now());
        let clients =
            sockets.into_iter().map(|socket| self.repeat(socket, keys, started + duration));
        let all = tokio::time::timeout(duration + TIMEOUT, JoinSet::from_iter(clients).join_all());
        let clients = all.await.context("the server does not reply")?;
        let seconds = started.elapsed().as_secs_f64();
        for client in clients {
            latencies += client?;
        }
        Ok(Speed {
            per_second: latencies.len() as f64 * self.depth() as f64 / seconds,
            p99_ms: latencies.value_at_quantile(0.99) as f64 / 1e6,
        })
    }

    /// Returns the nanoseconds of each round trip.
    async fn repeat(
        self,
        mut socket: TcpStream,
        keys: u64,
        end: Instant,
    ) -> Result<Histogram<u64>> {
        socket.set_nodelay(true)?;
        let (head, body_bytes) = match self {
            Workload::Set => ("+OK\r\n".to_owned(), 0),
            _ => (format!("${VALUE_BYTES}\r\n"), VALUE_BYTES + 2),
        };
        let reply_bytes = head.len() + body_bytes;
        // A fixed seed would read the keys that the previous measurement has left in the cache.
        let (mut rng, mut latencies) = (Rng::new(), new_histogram()?);
        let (mut requests, mut replies) = (Vec::new(), Vec::with_capacity(32 * 1024));
        while Instant::now() < end {
            requests.clear();
            replies.clear();
            (0..self.depth()).for_each(|_| self.encode(keys, &mut rng, &mut requests));
            let sent = Instant::now();
            socket.write_all(&requests).await?;
            while replies.len() < reply_bytes * self.depth() {
                ensure!(socket.read_buf(&mut replies).await? > 0, "the connection was closed");
                for (at, reply) in replies.chunks(reply_bytes).enumerate() {
                    ensure!(
                        reply.iter().zip(head.as_bytes()).all(|(got, due)| got == due),
                        "unexpected reply: {:.200}",
                        String::from_utf8_lossy(&replies[at * reply_bytes..])
                    );
                }
            }
            latencies.saturating_record(sent.elapsed().as_nanos() as u64);
        }
        Ok(latencies)
    }

    fn depth(self) -> usize {
        if matches!(self, Workload::PipelinedGet) { 16 } else { 1 }
    }

    fn encode(self, keys: u64, rng: &mut Rng, out: &mut Vec<u8>) {
        let number = match self {
            Workload::SkewedGet => zipf_rank(keys, rng) * SCATTER_PRIME % keys,
            _ => rng.u64(..keys),
        };
        match self {
            Workload::Set => encode_set(number, rng, out),
            _ => {
                out.extend_from_slice(b"*2\r\n$3\r\nGET\r\n$16\r\n");
                out.extend_from_slice(&key(number));
                out.extend_from_slice(b"\r\n");
            }
        }
    }
}

/// Appends a SET of this key to a random value.
pub fn encode_set(number: u64, rng: &mut Rng, out: &mut Vec<u8>) {
    let mut value = [0; VALUE_BYTES];
    rng.fill(&mut value);
    encode_request(&[&b"SET"[..], &key(number)[..], &value[..]], out);
}

fn key(mut number: u64) -> [u8; 16] {
    let mut key = *b"key:000000000000";
    for digit in key[4..].iter_mut().rev() {
        *digit += (number % 10) as u8;
        number /= 10;
    }
    key
}

/// A rank from 0, by the continuous approximation of Zipf's distribution.
fn zipf_rank(keys: u64, rng: &mut Rng) -> u64 {
    let power = 1.0 - ZIPF_EXPONENT;
    let total = (keys as f64 + 1.0).powf(power) - 1.0;
    (1.0 + rng.f64() * total).powf(power.recip()) as u64 - 1
}

/// YCSB's default.
pub const ZIPF_EXPONENT: f64 = 0.99;

/// Keeps popular keys out of each other's blocks. It exceeds every key count, so no two ranks collide.
const SCATTER_PRIME: u64 = 2_654_435_761;

const TIMEOUT: Duration = Duration::from_mins(2);
