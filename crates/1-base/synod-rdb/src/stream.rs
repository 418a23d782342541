//! Reads a stream: nodes of entries, then its counters and groups, which must agree with them.

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;

use crate::decode::distinct;
use crate::error::{RdbError, Result, ensure};
use crate::format::{ENTRY_DELETED, ENTRY_SAME_NAMES, STREAM_2, STREAM_3, STREAM_4, STREAM_5};
use crate::input::{Budget, Input};
use crate::listpack::Listpack;
use crate::{Consumer, Group, Pending, Stream, StreamEntry, StreamId};

const BAD_NODE: &str = "a stream node is malformed";
const BAD_PENDING: &str =
    "the pending entries of a consumer group do not match those of its consumers";

/// What is remembered of the entries so far.
#[derive(Default)]
pub struct StreamDecoder {
    count: u64,
    first: Option<StreamId>,
    last: StreamId,
}

impl StreamDecoder {
    /// Adds the entries of the next node.
    pub fn node(&mut self, input: &mut Input<impl Read>, out: &mut Vec<StreamEntry>) -> Result<()> {
        let (base, packed) = (input.string()?, input.string()?);
        let unpacked = self.unpack(&base, packed, &mut input.budget, out);
        input.defer(unpacked)
    }

    fn unpack(
        &mut self,
        base: &[u8],
        packed: Bytes,
        budget: &mut Budget,
        out: &mut Vec<StreamEntry>,
    ) -> Result<()> {
        let base = base.try_into().map_err(|_| RdbError::Corrupt(BAD_NODE))?;
        let mut pack = Listpack::open(packed)?;
        let (stated, mut live, mut deleted) = ((pack.number()?, pack.number()?), 0, 0);
        let names = (0..pack.number()?).map(|_| pack.string(budget)).collect::<Result<Vec<_>>>()?;
        ensure(pack.number()? == 0, BAD_NODE)?;
        while pack.has_more()? {
            let Some(entry) = entry(&mut pack, raw_id(base), &names, budget)? else {
                deleted += 1;
                continue;
            };
            ensure(entry.id > self.last, "stream IDs are not in ascending order")?;
            self.first.get_or_insert(entry.id);
            self.last = entry.id;
            self.count += 1;
            live += 1;
            out.push(entry);
        }
        ensure(stated == (live, deleted), BAD_NODE)
    }

    /// Fills in all that follows the last node.
    pub fn tail(
        &self,
        rdb_type: u8,
        input: &mut Input<impl Read>,
        stream: &mut Stream,
    ) -> Result<()> {
        let length = input.number()?;
        (stream.last_id, stream.entries_added) = (id(input)?, length);
        if rdb_type >= STREAM_2 {
            let _first = id(input)?;
            (stream.max_deleted_id, stream.entries_added) = (id(input)?, input.number()?);
        }
        let agree = length == self.count
            && stream.last_id >= self.last
            && (length..=i64::MAX as u64).contains(&stream.entries_added);
        let why = "the counters of a stream do not match its entries";
        input.defer(ensure(agree || input.is_lenient, why))?;
        stream.last_id = stream.last_id.max(self.last);
        stream.entries_added = stream.entries_added.min(i64::MAX as u64).max(self.count);
        for _ in 0..input.number()? {
            let (name, last_id) = (input.string()?, id(input)?);
            input.budget.charge(size_of::<Group>() as u64)?;
            let entries_read = match rdb_type {
                STREAM_2.. => Some(input.number()?).filter(|read| *read <= i64::MAX as u64),
                _ => self.entries_until(last_id, stream.last_id),
            };
            let (pending, consumers) = deliveries(rdb_type, input)?;
            stream.groups.push(Group { name, last_id, entries_read, pending, consumers });
        }
        input.defer(distinct(stream.groups.iter().map(|group| &group.name)))?;
        if rdb_type >= STREAM_4 { skip_producers(input) } else { Ok(()) }
    }

    /// Before Redis 7 a group did not count what it read; at the ends of the stream it can be told.
    fn entries_until(&self, id: StreamId, last_id: StreamId) -> Option<u64> {
        match self.first {
            None => Some(0),
            Some(_) if id == last_id => Some(self.count),
            Some(first) => (id <= first).then_some(u64::from(id == first)),
        }
    }
}

/// `None` if it is marked as deleted.
fn entry(
    pack: &mut Listpack,
    base: StreamId,
    names: &[Bytes],
    budget: &mut Budget,
) -> Result<Option<StreamEntry>> {
    let (start, flags) = (pack.read, pack.number()?);
    let ms = base.ms.wrapping_add_signed(pack.number()?);
    let seq = base.seq.wrapping_add_signed(pack.number()?);
    let mut fields = Vec::new();
    if flags & ENTRY_SAME_NAMES != 0 {
        for name in names {
            fields.push((budget.admit(name.clone())?, pack.string(budget)?));
        }
    } else {
        for _ in 0..pack.number()? {
            fields.push((pack.string(budget)?, pack.string(budget)?));
        }
    }
    fields.shrink_to_fit();
    budget.charge(0)?;
    let items = (pack.read - start) as i64;
    ensure(pack.number()? == items && !fields.is_empty(), BAD_NODE)?;
    Ok((flags & ENTRY_DELETED == 0).then_some(StreamEntry { id: StreamId { ms, seq }, fields }))
}

/// A group's pending entries, each of which exactly one consumer must claim.
fn deliveries(rdb_type: u8, input: &mut Input<impl Read>) -> Result<(Vec<Pending>, Vec<Consumer>)> {
    let mut unclaimed = BTreeMap::new();
    for _ in 0..input.number()? {
        input.budget.charge(0)?;
        let (id, time, count) = (raw_id(input.array()?), input.time()?, input.number()?);
        let is_new = unclaimed.insert(id, (time.unwrap_or(0), count)).is_none();
        input.defer(ensure(is_new, BAD_PENDING))?;
    }
    let (mut pending, mut consumers) = (Vec::new(), Vec::new());
    let mut claim = |input: &mut Input<_>, name: &Bytes| -> Result<u64> {
        let count = input.number()?;
        for _ in 0..count {
            let (id, consumer) = (raw_id(input.array()?), input.budget.admit(name.clone())?);
            let (delivered_at, deliveries) =
                input.defer(unclaimed.remove(&id).ok_or(RdbError::Corrupt(BAD_PENDING)))?;
            pending.push(Pending { id, consumer, delivered_at, deliveries });
        }
        Ok(count)
    };
    for _ in 0..input.number()? {
        let (name, seen_at) = (input.string()?, input.time()?.unwrap_or(0));
        if rdb_type >= STREAM_3 {
            let _active_at = input.time()?;
        }
        claim(input, &name)?;
        consumers.push(Consumer { name, seen_at });
    }
    // Entries released by XNACK have no owner. Like XPENDING, list them under the empty name.
    let nacked = if rdb_type >= STREAM_5 { claim(input, &Bytes::new())? } else { 0 };
    input.defer(ensure(unclaimed.is_empty() || input.is_lenient, BAD_PENDING))?;
    let has_ownerless = nacked > 0 || !unclaimed.is_empty();
    for (id, (delivered_at, deliveries)) in unclaimed {
        pending.push(Pending { id, consumer: Bytes::new(), delivered_at, deliveries });
    }
    if has_ownerless && !consumers.iter().any(|consumer| consumer.name.is_empty()) {
        consumers.push(Consumer::default());
    }
    input.defer(distinct(consumers.iter().map(|consumer| &consumer.name)))?;
    pending.sort_unstable_by_key(|pending| pending.id);
    Ok((pending, consumers))
}

/// Two settings, what each idempotent producer sent lately, and two counters.
fn skip_producers(input: &mut Input<impl Read>) -> Result<()> {
    input.skip_numbers(2)?;
    for _ in 0..input.number()? {
        input.string()?;
        for _ in 0..input.number()? {
            input.string()?;
            id(input)?;
        }
    }
    input.skip_numbers(2)
}

fn id(input: &mut Input<impl Read>) -> Result<StreamId> {
    Ok(StreamId { ms: input.number()?, seq: input.number()? })
}

fn raw_id(bytes: [u8; 16]) -> StreamId {
    let both = u128::from_be_bytes(bytes);
    StreamId { ms: (both >> 64) as u64, seq: both as u64 }
}
