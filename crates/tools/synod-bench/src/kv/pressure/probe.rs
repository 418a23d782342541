//! A few clients that send small requests one at a time and record their latencies.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use fastrand::Rng;
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use synod_proto::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};

use crate::kv::generator::new_histogram;
use crate::kv::grpc::{Connection, Endpoint, frame};
use crate::kv::requests;
use crate::table::milliseconds;

/// Latencies in nanoseconds.
pub struct Latencies {
    gets: Histogram<u64>,
    puts: Histogram<u64>,
}

/// One of the keys that are put.
pub fn key(number: u32) -> Bytes {
    format!("probe/{:04}", number % KEYS).into()
}

/// Gets and puts for so long; a linearizable get of one of so many keys, and a put, in turns.
pub async fn measure_latencies(endpoint: Endpoint, keys: u32, held: Duration) -> Result<Latencies> {
    let latencies =
        Rc::new(RefCell::new(Latencies { gets: new_histogram()?, puts: new_histogram()? }));
    let end = Instant::now() + held;
    let mut clients = tokio::task::JoinSet::new();
    for number in 0..CLIENTS {
        let connection = Connection::open(endpoint).await?;
        clients.spawn_local(client(number, connection, keys, end, latencies.clone()));
    }
    while let Some(ended) = clients.join_next().await {
        ended??;
    }
    let latencies = Rc::into_inner(latencies).context("all clients have ended")?;
    Ok(latencies.into_inner())
}

async fn client(
    number: u64,
    mut connection: Connection,
    keys: u32,
    end: Instant,
    latencies: Rc<RefCell<Latencies>>,
) -> Result<()> {
    let range = connection.method("/etcdserverpb.KV/Range");
    let put = connection.method("/etcdserverpb.KV/Put");
    let mut random = Rng::with_seed(number);
    while Instant::now() < end {
        let get =
            RangeRequest { key: requests::key(random.u32(..keys)), ..RangeRequest::default() };
        let begun = Instant::now();
        let found: RangeResponse = connection.call(&range, frame(&get)).await?;
        let got = begun.elapsed();
        anyhow::ensure!(found.kvs.len() == 1, "a key that was put is not there");
        let name = key(random.u32(..KEYS));
        let value = vec![0; VALUE_BYTES].into();
        let change = PutRequest { key: name, value, ..PutRequest::default() };
        let begun = Instant::now();
        connection.call::<PutResponse>(&put, frame(&change)).await?;
        let mut latencies = latencies.borrow_mut();
        latencies.gets.saturating_record(got.as_nanos() as u64);
        latencies.puts.saturating_record(begun.elapsed().as_nanos() as u64);
    }
    Ok(())
}

impl Latencies {
    /// Median, 99th percentile and maximum of gets, then of puts.
    pub fn cells(&self) -> Vec<String> {
        let cells = |of: &Histogram<u64>| {
            let values = [of.value_at_quantile(0.5), of.value_at_quantile(0.99), of.max()];
            values.map(|nanos| milliseconds(Duration::from_nanos(nanos)))
        };
        [cells(&self.gets), cells(&self.puts)].concat()
    }

    /// The same for a program, in milliseconds.
    pub fn json(&self) -> Value {
        let figures = |of: &Histogram<u64>| {
            let millis = |nanos: u64| nanos as f64 / 1e6;
            json!({
                "count": of.len(),
                "p50_ms": millis(of.value_at_quantile(0.5)),
                "p99_ms": millis(of.value_at_quantile(0.99)),
                "max_ms": millis(of.max()),
            })
        };
        json!({ "gets": figures(&self.gets), "puts": figures(&self.puts) })
    }
}

const CLIENTS: u64 = 4;
/// Keys that are put.
const KEYS: u32 = 1000;
const VALUE_BYTES: usize = 256;
