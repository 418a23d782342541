//! The requests of a bench, encoded before the clock runs.

use bytes::Bytes;
use clap::ValueEnum;
use fastrand::Rng;
use synod_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use synod_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op,
};

use super::grpc::frame;

/// What the clients do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Load {
    /// Durable puts of random keys.
    Put,
    /// Linearizable gets of keys that exist.
    Get,
    /// Serializable gets of keys that exist.
    Sget,
    /// Linearizable ranges of 100 keys.
    Range,
    /// Nine linearizable gets to each put.
    Mixed,
    /// Transactions that compare a key's version and put it.
    Txn,
    /// Puts while 100 watch, each a hundredth of the keys.
    Watched,
}

impl Load {
    /// The label in the report.
    pub fn name(self) -> &'static str {
        match self {
            Load::Put => "durable put",
            Load::Get => "linearizable get",
            Load::Sget => "serializable get",
            Load::Range => "range of 100 keys",
            Load::Mixed => "90 % get, 10 % put",
            Load::Txn => "txn",
            Load::Watched => "put, 100 watchers",
        }
    }

    /// As on the command line.
    pub fn key(self) -> &'static str {
        match self {
            Load::Put => "put",
            Load::Get => "get",
            Load::Sget => "sget",
            Load::Range => "range",
            Load::Mixed => "mixed",
            Load::Txn => "txn",
            Load::Watched => "watched",
        }
    }
}

pub enum Call {
    Put(Bytes),
    Get(Bytes),
    /// With the number of keys in it.
    Range(Bytes, u32),
    Txn(Bytes),
}

/// Every request there may be.
pub struct Requests {
    puts: Vec<Bytes>,
    txns: Vec<Bytes>,
    gets: Vec<Bytes>,
    serializable_gets: Vec<Bytes>,
    value_bytes: usize,
}

impl Requests {
    /// For this many keys with values of this size, which do not compress.
    pub fn new(keys: u32, value_bytes: usize) -> Self {
        let mut random = Rng::with_seed(SEED);
        let txn = |number| frame(&put_if_there(put(number, value_bytes, &mut random)));
        let txns = (0..keys).map(txn).collect();
        let put = |number| frame(&put(number, value_bytes, &mut random));
        let get = |serializable| {
            let request = move |number| RangeRequest {
                key: key(number),
                serializable,
                ..RangeRequest::default()
            };
            (0..keys).map(|number| frame(&request(number))).collect()
        };
        Requests {
            puts: (0..keys).map(put).collect(),
            txns,
            gets: get(false),
            serializable_gets: get(true),
            value_bytes,
        }
    }

    /// A client's next call, drawn from its random generator.
    pub fn next(&self, load: Load, random: &mut Rng) -> Call {
        let mut pick = |frames: &[Bytes]| frames[random.usize(..frames.len())].clone();
        match load {
            Load::Txn => Call::Txn(pick(&self.txns)),
            Load::Put | Load::Watched => Call::Put(pick(&self.puts)),
            Load::Get => Call::Get(pick(&self.gets)),
            Load::Sget => Call::Get(pick(&self.serializable_gets)),
            Load::Range => {
                let count = RANGE_KEYS.min(self.keys());
                let first = random.u32(..=self.keys() - count);
                let (key, range_end) = (key(first), key(first + count));
                Call::Range(frame(&RangeRequest { key, range_end, ..Default::default() }), count)
            }
            Load::Mixed => {
                let (put, get) = (pick(&self.puts), pick(&self.gets));
                if random.u8(..10) == 0 { Call::Put(put) } else { Call::Get(get) }
            }
        }
    }

    /// How many keys there are.
    pub fn keys(&self) -> u32 {
        u32::try_from(self.puts.len()).unwrap_or(u32::MAX)
    }

    /// Size of every value.
    pub fn value_bytes(&self) -> usize {
        self.value_bytes
    }

    /// Transactions that put every key once.
    pub fn fill(&self) -> impl Iterator<Item = Bytes> {
        let mut random = Rng::with_seed(SEED);
        let count = self.keys();
        (0..count).step_by(PUTS_PER_TXN).map(move |first| {
            let end = count.min(first.saturating_add(PUTS_PER_TXN as u32));
            let operation = |number| {
                let put = put(number, self.value_bytes, &mut random);
                RequestOp { request: Some(request_op::Request::RequestPut(put)) }
            };
            let success = (first..end).map(operation).collect();
            frame(&TxnRequest { success, ..TxnRequest::default() })
        })
    }
}

/// Puts a key with a value that does not compress.
pub fn put(number: u32, value_bytes: usize, random: &mut Rng) -> PutRequest {
    let mut value = vec![0; value_bytes];
    random.fill(&mut value);
    PutRequest { key: key(number), value: value.into(), ..PutRequest::default() }
}

/// Its compare holds for every key of a filled store, so each of them writes.
fn put_if_there(put: PutRequest) -> TxnRequest {
    let is_there = Compare {
        key: put.key.clone(),
        target: CompareTarget::Version.into(),
        result: CompareResult::Greater.into(),
        target_union: Some(TargetUnion::Version(0)),
        ..Compare::default()
    };
    let put = RequestOp { request: Some(request_op::Request::RequestPut(put)) };
    TxnRequest { compare: vec![is_there], success: vec![put], failure: Vec::new() }
}

/// The name of a key.
pub fn key(number: u32) -> Bytes {
    format!("bench/{number:08}").into()
}

/// The same keys and values in each run.
const SEED: u64 = 0x0073_796e_6f64;

const RANGE_KEYS: u32 = 100;

/// etcd's default limit is 128 operations.
const PUTS_PER_TXN: usize = 100;
