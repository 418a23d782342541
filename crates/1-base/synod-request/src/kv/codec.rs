//! Commands as bytes: what a log entry holds of them.
//!
//! A tag, then the fields in order. Keys and values decode as slices of the input. Decoding is bounded
//! by the input's length, by `LARGEST_TXN_OPS` per list and by `MAX_TXN_DEPTH`; it never panics, and
//! refuses what it does not know: a replica that cannot read a command must stop, not skip it.

use synod_base::limits::{LARGEST_TXN_OPS, MAX_TXN_DEPTH};
use synod_base::{DecodeError, Decoder, Encoder, LeaseId, Revision, Wire, wire};

use super::{
    Command, Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyRange, PutRequest,
    RangeRequest, SortOrder, SortTarget, TxnOp, TxnRequest,
};

// The tags of a transaction's operations. Writes have the same tag as a command.
const PUT: u8 = 1;
const DELETE_RANGE: u8 = 2;
const TXN: u8 = 3;
const RANGE: u8 = 7;

const PREV_KV: u8 = 1;
const IGNORE_VALUE: u8 = 2;
const IGNORE_LEASE: u8 = 4;

const KEYS_ONLY: u8 = 1;
const COUNT_ONLY: u8 = 2;

wire!(struct KeyRange { key, range_end });
wire!(struct DeleteRangeRequest { range, prev_kv });
wire!(enum SortOrder { 0 => None, 1 => Ascend, 2 => Descend });
wire!(enum SortTarget { 0 => Key, 1 => Version, 2 => Create, 3 => Mod, 4 => Value });
wire!(struct Compare { range, result, target });
wire!(enum CompareResult { 0 => Equal, 1 => Greater, 2 => Less, 3 => NotEqual });
wire!(enum CompareTarget {
    0 => Version(version), 1 => Create(revision), 2 => Mod(revision), 3 => Value(value),
    4 => Lease(lease),
});
wire!(enum Command {
    1 => Put(put), 2 => DeleteRange(delete), 3 => Txn(txn), 4 => Compact { revision },
    5 => LeaseGrant { id, ttl_seconds }, 6 => LeaseRevoke { id },
});

impl Command {
    /// Writes the command.
    pub fn encode(&self, e: &mut Encoder) {
        self.put(e);
    }

    /// Reads a command; what follows it is left in the decoder.
    pub fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        Self::take(d)
    }

    /// How many bytes `encode` will write, roughly but never fewer, for a write that is not a
    /// transaction; a lower bound for one.
    #[must_use]
    pub fn size_hint(&self) -> usize {
        const FIELDS_BYTES: usize = 48;
        FIELDS_BYTES
            + match self {
                Command::Put(put) => put.key.len() + put.value.len(),
                Command::DeleteRange(delete) => {
                    delete.range.key.len() + delete.range.range_end.len()
                }
                _ => 0,
            }
    }
}

impl Wire for PutRequest {
    fn put(&self, e: &mut Encoder) {
        let flag = |set: bool, bit: u8| if set { bit } else { 0 };
        let flags = flag(self.prev_kv, PREV_KV)
            | flag(self.ignore_value, IGNORE_VALUE)
            | flag(self.ignore_lease, IGNORE_LEASE);
        e.u8(flags).bytes(&self.key).bytes(&self.value).var_i64(self.lease.0);
    }

    fn take(d: &mut Decoder) -> Result<PutRequest, DecodeError> {
        let flags = d.u8("put flags")?;
        if flags & !(PREV_KV | IGNORE_VALUE | IGNORE_LEASE) != 0 {
            return Err(invalid("put flags", flags));
        }
        Ok(PutRequest {
            key: d.bytes("key")?,
            value: d.bytes("value")?,
            lease: LeaseId(d.var_i64("lease")?),
            prev_kv: flags & PREV_KV != 0,
            ignore_value: flags & IGNORE_VALUE != 0,
            ignore_lease: flags & IGNORE_LEASE != 0,
        })
    }
}

fn encode_range(range: &RangeRequest, e: &mut Encoder) {
    range.range.put(e);
    e.var_i64(range.limit).var_i64(range.revision.0);
    range.sort_order.put(e);
    range.sort_target.put(e);
    let keys_only = if range.keys_only { KEYS_ONLY } else { 0 };
    let count_only = if range.count_only { COUNT_ONLY } else { 0 };
    e.u8(keys_only | count_only);
    e.var_i64(range.min_mod_revision.0).var_i64(range.max_mod_revision.0);
    e.var_i64(range.min_create_revision.0).var_i64(range.max_create_revision.0);
}

fn decode_range(d: &mut Decoder) -> Result<RangeRequest, DecodeError> {
    let range = KeyRange::take(d)?;
    let limit = d.var_i64("limit")?;
    let revision = Revision(d.var_i64("revision")?);
    let sort_order = SortOrder::take(d)?;
    let sort_target = SortTarget::take(d)?;
    let flags = d.u8("range flags")?;
    if flags & !(KEYS_ONLY | COUNT_ONLY) != 0 {
        return Err(invalid("range flags", flags));
    }
    Ok(RangeRequest {
        range,
        limit,
        revision,
        sort_order,
        sort_target,
        keys_only: flags & KEYS_ONLY != 0,
        count_only: flags & COUNT_ONLY != 0,
        min_mod_revision: Revision(d.var_i64("min mod revision")?),
        max_mod_revision: Revision(d.var_i64("max mod revision")?),
        min_create_revision: Revision(d.var_i64("min create revision")?),
        max_create_revision: Revision(d.var_i64("max create revision")?),
    })
}

impl Wire for TxnRequest {
    fn put(&self, e: &mut Encoder) {
        self.compare.put(e);
        for ops in [&self.success, &self.failure] {
            e.var(ops.len() as u64);
            ops.iter().for_each(|op| encode_op(op, e));
        }
    }

    fn take(d: &mut Decoder) -> Result<Self, DecodeError> {
        decode_txn(d, 1)
    }
}

fn decode_txn(d: &mut Decoder, depth: usize) -> Result<TxnRequest, DecodeError> {
    if depth > MAX_TXN_DEPTH {
        return Err(DecodeError::Invalid { what: "txn depth", value: depth as u64 });
    }
    let compare = decode_list(d, "compares", Compare::take)?;
    let success = decode_list(d, "success ops", |d| decode_op(d, depth))?;
    let failure = decode_list(d, "failure ops", |d| decode_op(d, depth))?;
    Ok(TxnRequest { compare, success, failure })
}

fn decode_list<T>(
    d: &mut Decoder,
    what: &'static str,
    mut decode: impl FnMut(&mut Decoder) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = d.count(what)?;
    if count > LARGEST_TXN_OPS {
        return Err(DecodeError::Invalid { what, value: count as u64 });
    }
    (0..count).map(|_| decode(d)).collect()
}

fn encode_op(op: &TxnOp, e: &mut Encoder) {
    match op {
        TxnOp::Range(range) => encode_range(range, e.u8(RANGE)),
        TxnOp::Put(put) => put.put(e.u8(PUT)),
        TxnOp::DeleteRange(delete) => delete.put(e.u8(DELETE_RANGE)),
        TxnOp::Txn(txn) => txn.put(e.u8(TXN)),
    }
}

fn decode_op(d: &mut Decoder, depth: usize) -> Result<TxnOp, DecodeError> {
    Ok(match d.u8("txn op")? {
        RANGE => TxnOp::Range(decode_range(d)?),
        PUT => TxnOp::Put(PutRequest::take(d)?),
        DELETE_RANGE => TxnOp::DeleteRange(DeleteRangeRequest::take(d)?),
        TXN => TxnOp::Txn(decode_txn(d, depth + 1)?),
        other => return Err(invalid("txn op", other)),
    })
}

fn invalid(what: &'static str, value: u8) -> DecodeError {
    DecodeError::Invalid { what, value: value.into() }
}
