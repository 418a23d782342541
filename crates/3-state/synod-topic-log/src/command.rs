//! The commands in a topic partition's log entries, and its queries.

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::batch::{Batch, BatchEncoder, MAX_BATCH_BYTES, Producer};
use synod_request::groups::DeletionMark;

use crate::cursors::SourceRange;

/// The limit on an encoded command.
pub const MAX_COMMAND_BYTES: usize = MAX_BATCH_BYTES + 1024;

/// More than the records of any lost end of a log. Twice this fits into one batch, which the substitute in
/// `empty_batches.rs` needs after a group has both dropped lost entries and restarted.
const SKIPPED_OFFSETS: i64 = 1_000_000_000;

/// A change to the log. Times are milliseconds since 1970, by the clock of the node that proposed it.
#[derive(Clone, Debug)]
pub enum Command {
    /// Shows that a new partition commits.
    Noop,
    /// Returns the batch's base offset.
    Append(Append),
    /// Admits the producer's transactional batches. The coordinator numbers all transactions, so a delayed
    /// or repeated command cannot affect a later one.
    BeginTxn { producer: Producer, txn: u64, now_ms: i64 },
    /// Appends the transaction's marker, once.
    EndTxn { producer: Producer, txn: u64, commit: bool, now_ms: i64 },
    /// Raises the start offset, to the end if it is -1. Returns the start offset.
    DeleteBefore(i64),
    /// Closes the segment in this file, so that it can be compacted.
    Roll(u64),
    /// Starts a segment that will replace others, and discards an unfinished one. Returns its file.
    StartRewrite,
    /// Adds batches, which keep their offsets, to that segment.
    AddRewritten { file: u64, position: u64, batches: Bytes },
    /// Replaces the consecutive closed segments in these files.
    FinishRewrite { file: u64, replaced: Vec<u64> },
    /// Records a completed compaction.
    SetCleanerState(CleanerState),
    /// Like `Append`, but `segment_ms` also limits the span of a segment's timestamps. Since format 4.
    AppendV2 { append: Append, producer_expiry_ms: i64 },
    /// Like `AppendV2`, for messages from outboxes. It fails with `DUPLICATE_SEQUENCE_NUMBER` if any of them
    /// has been delivered. Since format 4.
    Deliver { ranges: Vec<SourceRange>, append: Append, producer_expiry_ms: i64 },
    /// Forgets the aborted transactions that ended before this offset. Compaction must have removed their
    /// records. Since format 5.
    ForgetAborted(i64),
    /// The partitions of tables have this command too, with the same encoding.
    Mark(DeletionMark),
    /// Lets all producers continue with any sequence number, because they may have written to another topic
    /// with this name meanwhile. It does nothing unless the topic is deleted. Since format 6.
    ForgetSequences,
    /// Like `Deliver`, but a deleted topic takes it too. Since format 6.
    DeliverToReplaced { ranges: Vec<SourceRange>, append: Append, producer_expiry_ms: i64 },
}

/// What a command returns, or 0.
pub type CommandResult = Result<i64, ErrorCode>;

/// A producer's batch, which the broker has validated.
#[derive(Clone, Debug)]
pub struct Append {
    pub now_ms: i64,
    /// A new segment starts if the last would exceed this size or age.
    pub segment_bytes: u64,
    pub segment_ms: i64,
    /// The producer's first batch was sent, and may have failed. Otherwise an unknown producer is assumed to
    /// have expired, and may continue with any sequence number.
    pub follows_first_batch: bool,
    pub batch: Bytes,
}

/// The progress of compaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CleanerState {
    /// Below it, each key has one record.
    pub clean_offset: i64,
    /// An earlier `clean_offset`, and when it was reached. The tombstones below it expire together.
    pub tombstone_offset: i64,
    pub tombstone_ms: i64,
    pub has_tombstones: bool,
}

/// A linearizable read. The first two return the encoded result of the `LogReader` method of that name.
#[derive(Clone, Copy, Debug)]
pub enum Query {
    Fetch(Fetch),
    ListOffset {
        timestamp: i64,
        read_committed: bool,
    },
    /// Returns the producer and the number of the oldest open transaction, if there is one.
    OldestTxn,
    /// Returns `Vec<DescribedProducer>`. Since format 4.
    Producers,
    /// Returns the epoch of the producer with this ID and the number of its open transaction, if it has one.
    /// Since format 4.
    OpenTxn(i64),
    /// Returns the `Option<SourcePosition>` of the last message from this source. Since format 4.
    Cursor(u64),
}

/// Reads whole batches, starting with the one that contains `offset`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fetch {
    pub offset: i64,
    pub max_bytes: u32,
    /// The first batch is returned even if it exceeds `max_bytes`.
    pub needs_one_batch: bool,
    pub read_committed: bool,
}

impl Command {
    /// Appends an empty batch that covers the offsets that lost writes may have had.
    #[must_use]
    pub fn skip_lost_offsets(now_ms: i64) -> Self {
        let any = BatchEncoder::marker(Producer::NONE, false, 0);
        let empty = Batch::parse(&any).expect("it has just been encoded").placeholder();
        let empty = Batch::parse(&empty).expect("it has just been encoded");
        Command::Append(Append {
            now_ms,
            segment_bytes: u64::MAX,
            segment_ms: i64::MAX,
            follows_first_batch: false,
            batch: empty.extended_to(SKIPPED_OFFSETS).expect("the count fits into 31 bits"),
        })
    }

    /// Whether these bytes are a `Deliver` or a `DeliverToReplaced`.
    #[must_use]
    pub fn is_delivery(encoded: &Bytes) -> bool {
        matches!(
            Command::from_bytes(encoded.clone()),
            Ok(Command::Deliver { .. } | Command::DeliverToReplaced { .. })
        )
    }

    /// Whether a full disk refuses it. Transactions must still end, and retention must still run.
    #[must_use]
    pub fn needs_space(&self) -> bool {
        matches!(
            self,
            Command::Append(_)
                | Command::AppendV2 { .. }
                | Command::AddRewritten { .. }
                | Command::Deliver { .. }
                | Command::DeliverToReplaced { .. }
        )
    }
}

wire!(enum Command {
    0 => Noop, 1 => Append(append), 2 => BeginTxn { producer, txn, now_ms },
    3 => EndTxn { producer, txn, commit, now_ms }, 4 => DeleteBefore(offset), 5 => Roll(file),
    6 => StartRewrite, 7 => AddRewritten { file, position, batches },
    8 => FinishRewrite { file, replaced }, 9 => SetCleanerState(state),
    10 => AppendV2 { append, producer_expiry_ms }, 11 => ForgetAborted(offset),
    20 => Deliver { ranges, append, producer_expiry_ms },
    50 => Mark(mark), 51 => ForgetSequences,
    52 => DeliverToReplaced { ranges, append, producer_expiry_ms },
});
wire!(struct Append { now_ms, segment_bytes, segment_ms, follows_first_batch, batch });
wire!(struct CleanerState { clean_offset, tombstone_offset, tombstone_ms, has_tombstones });
wire!(enum Query {
    0 => Fetch(fetch), 1 => ListOffset { timestamp, read_committed }, 2 => OldestTxn,
    3 => Producers, 4 => OpenTxn(producer_id),
    20 => Cursor(source),
});
wire!(struct Fetch { offset, max_bytes, needs_one_batch, read_committed });
