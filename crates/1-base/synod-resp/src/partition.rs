//! The messages between a client's node and a partition leader.
//!
//! Every request may be resent, even to another leader: a [`Batch`] that changed something leaves a receipt
//! in the log, from which a retry is answered.

use std::sync::Arc;

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, Encoder, NodeId, Wire, wire};

use crate::Protocol;
use crate::acl::Selector;
use crate::commands::{self, ALL_PARTITIONS, CommandRules};
use crate::moving::{MoveRequest, MoveResponse};
use crate::sites::{SiteRequest, SiteResponse};
use crate::stats::CommandStats;

/// The `CONFIG` settings that are replicated with the data.
pub const SETTINGS: [&str; 15] = [
    RDB_DIALECT,
    BUSY_THRESHOLD,
    "notify-keyspace-events",
    "stream-node-max-entries",
    "maxmemory",
    "min-replicas-to-write",
    "maxmemory-policy",
    "maxmemory-samples",
    "proto-max-bulk-len",
    "client-query-buffer-limit",
    "max-change-bytes",
    "max-access-bytes",
    "max-script-time",
    "max-script-memory",
    "sentinel-master-names",
];
/// The setting for the milliseconds after which a script causes [`BUSY`].
pub const BUSY_THRESHOLD: &str = "busy-reply-threshold";
/// The error for a command that would have to wait for such a script.
pub const BUSY: &str =
    "BUSY Redis is busy running a script. Try again later, or stop it with SCRIPT KILL.";
/// The setting for the dialect of `DUMP` and of RDB files. Since format 5.
pub const RDB_DIALECT: &str = "rdb-dialect";
/// A pseudo-setting: the milliseconds for which writes are paused, or nothing to resume them. Since format 5.
pub const PAUSE_WRITES: &str = "pause-writes";
/// The same for the other commands. It is sent together with [`PAUSE_WRITES`].
pub const PAUSE_ALL: &str = "pause-all";
/// The setting that says whether replies wait for the commit: `sync` or `async`. It is not among
/// [`SETTINGS`], so that no Redis command can change it. Since format 6.
pub const DURABILITY: &str = "durability";
/// A pseudo-setting that stands for `CONFIG RESETSTAT`.
pub const RESET_STATS: &str = "resetstat";

/// The scripts of `EVAL` that a partition keeps, as in Redis.
pub const MAX_EVAL_SCRIPTS: usize = 500;

/// A request addressed to a partition leader.
#[derive(Clone, PartialEq, Debug)]
pub struct Call {
    /// The partition's index; less than `partitions`.
    pub partition: u32,
    pub partitions: u32,
    pub request: Request,
}

/// A call that a connection executes on its own thread, with the place for its result.
#[derive(Debug)]
pub struct DirectCall {
    pub call: Call,
    pub executed: Executed,
}

/// An operation for a partition leader.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Run commands.
    Run(Batch),
    /// Fetch the next part of long replies.
    More {
        ticket: Ticket,
        /// The byte offset in the replies.
        from: u64,
    },
    /// Long-poll for the node's pub/sub messages.
    Listen(Listen),
    /// A step of a command over several partitions.
    Txn(TxnStep),
    /// Apply these settings, then report [`PartitionStats`].
    Stats(Vec<(String, String)>),
    /// Run the batches of several connections, all of [`Mode::Each`].
    Combined(Combined),
    /// Replication between sites.
    Site(Box<SiteRequest>),
    /// A part of an encoded [`Call`] that is too long for a frame.
    Upload { number: u64, from: u64, total: u64, part: Bytes },
    /// Make the call that was uploaded.
    Uploaded(u64),
    /// Fetch a part of an encoded [`Answer`] that is too long for a frame.
    Download { number: u64, from: u64 },
    /// Fetch the names of the keys that have changed since this position.
    Invalidations { after: TermSeq, waits: bool },
    /// `SYNOD.MOVE`. Since format 5.
    Move { ticket: Ticket, request: MoveRequest },
}

/// Several batches, or their answers, in one message.
#[derive(Clone, PartialEq, Debug)]
pub struct Combined {
    pub count: u32,
    /// The concatenated encodings of `count` items.
    pub all: Bytes,
}

/// Identifies a batch within one start of one node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Ticket {
    /// Owned by one connection at a time, with at most one batch in flight per partition.
    pub lane: u32,
    /// Increases within a lane.
    pub number: u64,
}

/// Commands of one connection, in their order.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Batch {
    pub ticket: Ticket,
    /// Another copy may be in flight, so the batch leaves a receipt even if it changes nothing.
    pub is_retry: bool,
    /// `CLIENT NO-TOUCH`: eviction does not count these accesses. Since format 5.
    pub is_no_touch: bool,
    /// The client's team has no room left, so commands that may add data are refused. Since format 6.
    pub exceeds_team_quota: bool,
    /// The selected database.
    pub db: u32,
    /// The encoding of the replies.
    pub protocol: Protocol,
    /// `None`: everything is allowed.
    pub permissions: Option<Permissions>,
    pub mode: Mode,
    /// Each command is its name followed by its arguments.
    pub commands: Vec<Vec<Bytes>>,
}

impl Batch {
    /// Whether a command runs a script or a function.
    #[must_use]
    pub fn has_script(&self) -> bool {
        // Every batch is checked, so most names are ruled out without a lookup.
        self.commands.iter().filter_map(|words| words.first()).any(|name| {
            matches!(name.first(), Some(b'e' | b'E' | b'f' | b'F'))
                && commands::named(name).is_some_and(|spec| spec.is(commands::SCRIPT))
        })
    }

    /// Whether it is one command that reads the whole keyspace, such as `KEYS` or `DBSIZE`.
    #[must_use]
    pub fn lists_keys(&self) -> bool {
        let [words] = &self.commands[..] else { return false };
        self.mode == Mode::Each
            && !words.is_empty()
            && commands::find(words).is_ok_and(|spec| spec.is(ALL_PARTITIONS) && spec.only_reads())
    }
}

/// How the commands of a batch run.
#[derive(Clone, PartialEq, Debug, Default)]
pub enum Mode {
    /// Independently, without blocking.
    #[default]
    Each,
    /// Atomically, unless a watched key was modified.
    Exec(Vec<Watched>),
    /// One command, which may block.
    Wait,
    /// Cancel the blocked command that has this ticket.
    CancelWait,
    /// The one command is `WATCH`.
    Watch,
    /// The one command is `SCRIPT LOAD` with the script of an `EVAL`, which may be evicted. Since format 5.
    LoadForEval,
}

/// A key registered by `WATCH`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watched {
    pub key: DbKey,
    /// When the watch began.
    pub mark: TermSeq,
}

/// A sequence number that is meaningful within one leader's term.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TermSeq {
    pub term: u64,
    /// Increases within the term.
    pub count: u64,
}

/// A database, and a key's name there.
pub type DbKey = (u32, Bytes);

/// The keys and channels that a user may access.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Permissions {
    /// To read, and to subscribe.
    pub read: NameRanges,
    /// To change, and to publish.
    pub write: NameRanges,
    pub commands: CommandRules,
    /// The rules of a user that roles cannot express. The ranges add to the first selector. Since format 5.
    pub selectors: Option<Arc<Vec<Selector>>>,
}

/// Half-open ranges of names. An end of `None` is unbounded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NameRanges(pub Vec<(Bytes, Option<Bytes>)>);

impl NameRanges {
    /// Whether a range contains this name.
    #[must_use]
    pub fn has(&self, name: &[u8]) -> bool {
        self.0.iter().any(|(from, to)| *from <= name && to.as_ref().is_none_or(|to| name < to))
    }

    /// Whether a single range contains all names with this prefix.
    #[must_use]
    pub fn has_prefix(&self, prefix: &[u8]) -> bool {
        let is_behind = |to: &Bytes| prefix < to && !to.starts_with(prefix);
        self.0.iter().any(|(from, to)| *from <= prefix && to.as_ref().is_none_or(is_behind))
    }
}

/// What is subscribed to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Topic {
    /// By `SUBSCRIBE`.
    Channel(Bytes),
    /// By `PSUBSCRIBE`.
    Pattern(Bytes),
    /// By `SSUBSCRIBE`.
    Shard(Bytes),
}

impl Topic {
    /// The channel name or pattern.
    #[must_use]
    pub fn name(&self) -> &Bytes {
        let (Topic::Channel(name) | Topic::Pattern(name) | Topic::Shard(name)) = self;
        name
    }
}

/// A node's long poll for its pub/sub messages.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Listen {
    /// Increases with each poll; older polls are ignored.
    pub number: u64,
    /// The mailbox, and how many of its messages have arrived. `None` opens one.
    pub mailbox: Option<(TermSeq, u64)>,
    /// The term of the previous mailbox, and the last publication that it delivered.
    pub resume_after: Option<TermSeq>,
    /// The changed topics with their current subscriber counts.
    pub topics: Vec<(Topic, u32)>,
}

/// A message for the subscribers of one topic.
#[derive(Clone, PartialEq, Debug)]
pub struct Message {
    pub topic: Topic,
    /// Where it was published.
    pub channel: Bytes,
    pub text: Bytes,
}

/// Identifies a cross-partition transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TxnId {
    /// The index of the partition that executes and decides it.
    pub home: u32,
    /// Unique within the home partition.
    pub number: u64,
}

/// A key and its serialized value, or `None` if absent, in transit between partitions.
pub type KeyDump = (DbKey, Option<Bytes>);

/// The steps of a command over several partitions.
#[derive(Clone, PartialEq, Debug)]
pub enum TxnStep {
    /// To the home partition: allocate a transaction ID.
    Begin,
    /// To the other partitions: lock these keys and return their values.
    Lend {
        id: TxnId,
        /// Prevents a delayed duplicate from locking keys that were already returned.
        ticket: Ticket,
        /// All are of this partition.
        keys: Vec<DbKey>,
        /// Those of them that must be unchanged.
        watched: Vec<Watched>,
    },
    /// To the home partition: execute, and record the changes to the borrowed keys.
    Run {
        id: TxnId,
        /// One command, or one transaction.
        batch: Batch,
        borrowed: Vec<KeyDump>,
    },
    /// To the home partition: return the changed keys, or abort if it has not executed.
    Resolve(TxnId),
    /// To the others: write these, and unlock.
    Return {
        id: TxnId,
        /// All are of this partition.
        changed: Vec<KeyDump>,
    },
    /// To the home partition: all keys are returned, so drop the record.
    Forget(TxnId),
}

/// A leader's response to a [`Request`].
#[derive(Clone, PartialEq, Debug)]
pub enum Answer {
    /// The first commands of a batch have run.
    Executed(Executed),
    /// The command is blocked; poll again with the same ticket.
    Blocked {
        /// The command to resend, if it was rewritten (`$` becomes an ID).
        words: Option<Vec<Bytes>>,
        /// In milliseconds; 0 blocks forever.
        timeout: u64,
    },
    /// Not run: a watched key was written, or the command has given up waiting.
    Nothing,
    /// Not run: it needs this key of another partition.
    NeedsKey(DbKey),
    /// Not run: this transaction holds a lock.
    Locked(TxnId),
    /// Not run, because of `CLIENT PAUSE` or a key that is being merged from another site. Since format 5.
    Paused,
    /// The batch may have run but its replies are lost, or the mailbox is unknown.
    Forgotten,
    /// To `Watch`.
    Watching(TermSeq),
    /// To `Listen`.
    Messages {
        /// The mailbox ID, and the count of messages delivered including these.
        mailbox: (TermSeq, u64),
        /// The node now has all messages up to this publication number.
        up_to: u64,
        /// In publication order.
        messages: Vec<Message>,
    },
    /// To `Begin`.
    Begun(TxnId),
    /// To `Lend` and `Resolve`.
    KeyDumps(Vec<KeyDump>),
    Stats(PartitionStats),
    /// To `Return` and `Forget`.
    Done,
    /// Not run: the error reply for the client.
    Refused(Bytes),
    /// To the first batches of `Combined`. The others have not run.
    Combined(Combined),
    Site(Box<SiteResponse>),
    Move(Box<MoveResponse>),
    /// The answer must be fetched in parts.
    Download {
        number: u64,
        total: u64,
    },
    /// To `Download`.
    Part(Bytes),
    /// This leader lacks the earlier parts, or room for them. An uploaded call has not run.
    TransferLost,
    /// If `start` is not the requested position, changes were lost.
    Invalidations {
        start: TermSeq,
        list: Vec<Invalidation>,
    },
}

/// Keys that one command has changed.
#[derive(Clone, PartialEq, Debug)]
pub struct Invalidation {
    /// The node and lane of the connection that made all these changes.
    pub origin: Option<(NodeId, u32)>,
    /// `None` if a database was flushed or swapped.
    pub keys: Option<Vec<Bytes>>,
}

/// The replies to the executed prefix of a batch.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Executed {
    /// The number of commands executed.
    pub count: u32,
    /// Encoded as RESP; only the first part if `has_more`.
    pub replies: Bytes,
    /// `More` has the rest.
    pub has_more: bool,
    /// The leader's term, if these replies may have left before the commit. Since format 6.
    pub uncommitted_term: Option<u64>,
}

/// A partition's statistics and settings, for `INFO` and `CONFIG`.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct PartitionStats {
    pub leader: NodeId,
    /// For each database its keys, and how many of them expire.
    pub keys: Vec<(u64, u64)>,
    /// [`SETTINGS`], with their values.
    pub settings: Vec<(String, String)>,
    /// Numbers of `INFO`, by name, to be added up.
    pub counts: Vec<(String, u64)>,
    /// What scripts have called.
    pub script_stats: CommandStats,
}

wire!(struct Call { partition, partitions, request });
wire!(enum Request {
    0 => Run(batch), 1 => More { ticket, from }, 2 => Listen(listen), 3 => Txn(step),
    4 => Stats(settings), 5 => Combined(batches), 6 => Site(request),
    7 => Upload { number, from, total, part }, 8 => Uploaded(number),
    9 => Download { number, from }, 10 => Invalidations { after, waits },
    20 => Move { ticket, request },
});
wire!(struct Combined { count, all });
wire!(struct Ticket { lane, number });
wire!(enum Mode {
    0 => Each, 1 => Exec(watched), 2 => Wait, 3 => CancelWait, 4 => Watch, 5 => LoadForEval,
});
wire!(struct Watched { key, mark });
wire!(struct TermSeq { term, count });
wire!(struct Invalidation { origin, keys });
wire!(struct NameRanges { 0 });
wire!(enum Topic { 0 => Channel(name), 1 => Pattern(pattern), 2 => Shard(name) });
wire!(struct Listen { number, mailbox, resume_after, topics });
wire!(struct Message { topic, channel, text });
wire!(struct TxnId { home, number });
wire!(enum TxnStep {
    0 => Begin, 1 => Lend { id, ticket, keys, watched }, 2 => Run { id, batch, borrowed },
    3 => Resolve(id), 4 => Return { id, changed }, 5 => Forget(id),
});
wire!(enum Answer {
    0 => Executed(executed), 1 => Blocked { words, timeout }, 2 => Nothing,
    3 => NeedsKey(key), 4 => Locked(id),
    5 => Forgotten, 6 => Watching(mark), 7 => Messages { mailbox, up_to, messages }, 8 => Begun(id),
    9 => KeyDumps(dumps), 10 => Stats(reported), 11 => Done, 12 => Refused(words),
    21 => Paused, 13 => Combined(answers), 14 => Site(response), 15 => Download { number, total },
    16 => Part(bytes), 17 => TransferLost, 18 => Invalidations { start, list },
    20 => Move(response),
});
wire!(struct PartitionStats { leader, keys, settings, counts, script_stats });

/// The flags share the byte that has only `has_more` before format 6.
impl Wire for Executed {
    fn put(&self, out: &mut Encoder) {
        self.count.put(out);
        self.replies.put(out);
        out.u8(u8::from(self.has_more) | (u8::from(self.uncommitted_term.is_some()) << 1));
        self.uncommitted_term.iter().for_each(|term| term.put(out));
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let (count, replies) = Wire::take(input)?;
        let flags = input.u8("the flags of replies")?;
        let uncommitted_term = (flags & 2 != 0).then(|| Wire::take(input)).transpose()?;
        Ok(Executed { count, replies, has_more: flags & 1 != 0, uncommitted_term })
    }
}

/// The flags share the byte that has only `is_retry` before format 5.
impl Wire for Batch {
    fn put(&self, out: &mut Encoder) {
        self.ticket.put(out);
        out.u8(u8::from(self.is_retry)
            | (u8::from(self.is_no_touch) << 1)
            | (u8::from(self.exceeds_team_quota) << 2));
        self.db.put(out);
        self.protocol.put(out);
        self.permissions.put(out);
        self.mode.put(out);
        self.commands.put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let (ticket, flags) = (Ticket::take(input)?, input.u8("the flags of a batch")?);
        Ok(Batch {
            ticket,
            is_retry: flags & 1 != 0,
            is_no_touch: flags & 2 != 0,
            exceeds_team_quota: flags & 4 != 0,
            db: Wire::take(input)?,
            protocol: Wire::take(input)?,
            permissions: Wire::take(input)?,
            mode: Wire::take(input)?,
            commands: Wire::take(input)?,
        })
    }
}

/// The command rules and the selectors are each sent as the start of a last, empty range.
impl Wire for Permissions {
    fn put(&self, out: &mut Encoder) {
        let rules = (!self.commands.0.is_empty()).then(|| self.commands.0.clone());
        let selectors = self.selectors.as_deref().map(Wire::to_bytes);
        for (ranges, extra) in [(&self.read, rules), (&self.write, selectors)] {
            let extra = extra.map(|bytes| (bytes, Some(Bytes::new())));
            out.var(ranges.0.len() as u64 + u64::from(extra.is_some()));
            ranges.0.iter().chain(&extra).for_each(|range| range.put(out));
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let (mut read, mut write) = <(NameRanges, NameRanges)>::take(input)?;
        let [rules, selectors] = [&mut read, &mut write].map(|ranges| {
            ranges.0.pop_if(|(_, to)| to.as_ref().is_some_and(Bytes::is_empty)).map(|extra| extra.0)
        });
        let selectors = selectors.map(Vec::from_bytes).transpose()?.map(Arc::new);
        Ok(Permissions {
            read,
            write,
            commands: CommandRules(rules.unwrap_or_default()),
            selectors,
        })
    }
}
