//! Clients that put a heavy background load on a store until they are dropped.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

use anyhow::Result;
use h2::client::ResponseFuture;
use synod_proto::etcdserverpb::{
    RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest, watch_request,
};
use tokio::task::JoinSet;

use super::probe;
use crate::kv::LoadOptions;
use crate::kv::grpc::{Connection, Endpoint, frame};

/// What goes on beside small gets and puts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BackgroundLoad {
    /// The baseline.
    Nobody,
    /// Somebody reads all keys at once, or as many as [`ANSWER_BYTES`] have room for, again and again.
    Reader,
    /// Somebody counts all keys, again and again.
    Counter,
    /// One client has asked a hundred times for as much and reads nothing.
    NeverReading,
    /// Many watch a key each of those that others put.
    Watchers,
}

/// What was begun.
pub struct BackgroundClients {
    tasks: JoinSet<()>,
    done: Rc<Cell<u64>>,
    unit: &'static str,
    _unread: Vec<ResponseFuture>,
}

impl BackgroundLoad {
    /// All, in the order in which they are measured.
    pub const ALL: [BackgroundLoad; 5] = [
        BackgroundLoad::Nobody,
        BackgroundLoad::Reader,
        BackgroundLoad::Counter,
        BackgroundLoad::Watchers,
        BackgroundLoad::NeverReading,
    ];

    /// For the table.
    pub fn name(self) -> &'static str {
        match self {
            BackgroundLoad::Nobody => "nobody else is there",
            BackgroundLoad::Reader => "one reads many keys",
            BackgroundLoad::Counter => "one counts all keys",
            BackgroundLoad::NeverReading => "one asks 100 times for many keys and reads nothing",
            BackgroundLoad::Watchers => "many watch a key each",
        }
    }

    /// Begins; call it in a `LocalSet`.
    pub async fn begin(
        self,
        endpoint: Endpoint,
        options: &LoadOptions,
    ) -> Result<BackgroundClients> {
        let mut others = BackgroundClients {
            tasks: JoinSet::new(),
            done: Rc::new(Cell::new(0)),
            unit: "times",
            _unread: Vec::new(),
        };
        match self {
            BackgroundLoad::Nobody => others.unit = "",
            BackgroundLoad::Reader | BackgroundLoad::Counter => {
                let connection = Connection::open(endpoint).await?;
                let request = match self {
                    BackgroundLoad::Counter => RangeRequest { count_only: true, ..all_keys() },
                    _ => many_keys(options),
                };
                others.tasks.spawn_local(read_on(connection, request, others.done.clone()));
            }
            BackgroundLoad::NeverReading => {
                others.unit = "";
                let mut connection = Connection::open(endpoint).await?;
                let method = connection.method(RANGE);
                for _ in 0..UNREAD {
                    let many = frame(&many_keys(options));
                    let (answer, _) = connection.send(&method, many, true).await?;
                    others._unread.push(answer);
                }
            }
            BackgroundLoad::Watchers => {
                others.unit = "messages";
                let watchers = options.watchers;
                for first in (0..watchers).step_by(WATCHES_PER_STREAM as usize) {
                    let count = WATCHES_PER_STREAM.min(watchers - first);
                    let connection = Connection::open(endpoint).await?;
                    let numbers = first..first + count;
                    others.tasks.spawn_local(watch(connection, numbers, others.done.clone()));
                }
            }
        }
        Ok(others)
    }
}

impl BackgroundClients {
    /// How much they did, for the table.
    pub fn achieved(&self) -> String {
        if self.unit.is_empty() {
            return String::new();
        }
        format!(" ({} {})", self.done.get(), self.unit)
    }
}

fn all_keys() -> RangeRequest {
    let (key, range_end) = ("bench/".into(), "bench0".into());
    RangeRequest { key, range_end, ..RangeRequest::default() }
}

fn many_keys(options: &LoadOptions) -> RangeRequest {
    RangeRequest { limit: ANSWER_BYTES / i64::from(options.value_bytes), ..all_keys() }
}

async fn read_on(mut connection: Connection, request: RangeRequest, done: Rc<Cell<u64>>) {
    let method = connection.method(RANGE);
    loop {
        match connection.call::<RangeResponse>(&method, frame(&request)).await {
            Ok(answer) if answer.count > 0 => done.set(done.get() + 1),
            Ok(_) => return eprintln!("bench: a reader found no keys"),
            Err(error) => return eprintln!("bench: a reader was refused: {error}"),
        }
    }
}

/// One stream with many watches, each of a key that the probe puts; reads what comes and does not decode it.
async fn watch(mut connection: Connection, numbers: Range<u32>, done: Rc<Cell<u64>>) {
    let create = |number| {
        let key = probe::key(number);
        let create = WatchCreateRequest { key, ..WatchCreateRequest::default() };
        let request_union = Some(watch_request::RequestUnion::CreateRequest(create));
        frame(&WatchRequest { request_union })
    };
    let method = connection.method("/etcdserverpb.Watch/Watch");
    let Ok((answer, mut requests)) = connection.send(&method, create(numbers.start), false).await
    else {
        return eprintln!("bench: a watch was refused");
    };
    for number in numbers.skip(1) {
        if requests.send_data(create(number), false).is_err() {
            return eprintln!("bench: a watch stream has ended");
        }
    }
    let Ok(answer) = answer.await else { return eprintln!("bench: a watch was refused") };
    let mut body = answer.into_body();
    while let Some(Ok(data)) = body.data().await {
        done.set(done.get() + 1);
        drop(body.flow_control().release_capacity(data.len()));
    }
}

const RANGE: &str = "/etcdserverpb.KV/Range";
const UNREAD: usize = 100;
/// A message of gRPC has at most 4 GiB.
const ANSWER_BYTES: i64 = 1024 * 1024 * 1024;
const WATCHES_PER_STREAM: u32 = 100;
