//! What a client's node asks a partition's leader, and what that answers.
//!
//! Every ask may be sent again, also to another leader: a [`Batch`] that has changed something leaves a
//! receipt in the log, and is answered from that.

use bytes::Bytes;
use synod_base::{NodeId, wire};

use crate::Protocol;
use crate::commands::{self, EVERYWHERE};
use crate::tally::Tally;

/// Those that are kept with the data.
pub const SETTINGS: [&str; 4] =
    ["notify-keyspace-events", "stream-node-max-entries", "maxmemory", "min-replicas-to-write"];
/// In the place of one: `CONFIG RESETSTAT`.
pub const RESET_COUNTS: &str = "resetstat";

/// To a leader.
#[derive(Clone, PartialEq, Debug)]
pub struct Call {
    /// The partition's place.
    pub place: u32,
    /// Among so many.
    pub partitions: u32,
    /// What.
    pub ask: Ask,
}

/// What a leader is to do.
#[derive(Clone, PartialEq, Debug)]
pub enum Ask {
    /// Run commands.
    Run(Batch),
    /// Give the rest of long replies.
    More {
        /// Of which batch.
        ticket: Ticket,
        /// From this byte on.
        from: u64,
    },
    /// Say when there are messages for the node.
    Listen(Listen),
    /// A step of a command over several partitions.
    Cross(Cross),
    /// Tell its [`Facts`], after changing these settings.
    Facts(Vec<(String, String)>),
    /// Run the batches of several connections, all of [`Mode::Each`].
    Many(Many),
}

/// Batches, or answers.
#[derive(Clone, PartialEq, Debug)]
pub struct Many {
    /// So many.
    pub count: u32,
    /// One behind the other.
    pub all: Bytes,
}

/// Names a batch among those of one start of one node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Ticket {
    /// One connection has it at a time, with one batch for each partition under way.
    pub lane: u32,
    /// Ascends in a lane.
    pub number: u64,
}

/// Commands of one connection, in their order.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Batch {
    /// Its name.
    pub ticket: Ticket,
    /// Another copy may be on its way: it leaves a receipt even if it changes nothing.
    pub is_again: bool,
    /// The selected database.
    pub db: u32,
    /// Of the replies.
    pub protocol: Protocol,
    /// `None`: everything is allowed.
    pub rights: Option<Rights>,
    /// How.
    pub mode: Mode,
    /// Each is its words.
    pub commands: Vec<Vec<Bytes>>,
}

impl Batch {
    /// Whether it is one command that reads the whole keyspace, such as `KEYS` or `DBSIZE`.
    #[must_use]
    pub fn lists_keys(&self) -> bool {
        let [words] = &self.commands[..] else { return false };
        self.mode == Mode::Each
            && !words.is_empty()
            && commands::find(words).is_ok_and(|spec| spec.is(EVERYWHERE) && spec.only_reads())
    }
}

/// How the commands of a batch run.
#[derive(Clone, PartialEq, Debug, Default)]
pub enum Mode {
    /// One by one, and none waits.
    #[default]
    Each,
    /// As one, unless a watched key was written.
    Exec(Vec<Watched>),
    /// One command, which may wait.
    Wait,
    /// The same waits no longer.
    GiveUp,
    /// The one command is `WATCH`.
    Watch,
}

/// A key, as `WATCH` has found it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Watched {
    /// Which.
    pub key: Named,
    /// Since when.
    pub mark: Mark,
}

/// A moment of one leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Mark {
    /// Its term.
    pub reign: u64,
    /// Ascends in it.
    pub count: u64,
}

/// A database, and a key's name there.
pub type Named = (u32, Bytes);

/// Which keys and channels somebody may use.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rights {
    /// To read, and to subscribe.
    pub read: Names,
    /// To change, and to publish.
    pub write: Names,
}

/// Spans of names, each from one on, and before another or to the end.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Names(pub Vec<(Bytes, Option<Bytes>)>);

impl Names {
    /// Whether this is one of them.
    #[must_use]
    pub fn has(&self, name: &[u8]) -> bool {
        self.0.iter().any(|(from, to)| *from <= name && to.as_ref().is_none_or(|to| name < to))
    }

    /// Whether one span has all that begin so.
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
    /// Of the channel, or the pattern.
    #[must_use]
    pub fn name(&self) -> &Bytes {
        let (Topic::Channel(name) | Topic::Pattern(name) | Topic::Shard(name)) = self;
        name
    }
}

/// A node asks for its messages.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Listen {
    /// Ascends; only the newest counts.
    pub number: u64,
    /// The mailbox, and how many of its messages have arrived. `None` opens one.
    pub mailbox: Option<(Mark, u64)>,
    /// The last mailbox was at a leader of this term, and has given all up to this publication.
    pub was_in: Option<Mark>,
    /// How many subscribers these have now.
    pub topics: Vec<(Topic, u32)>,
}

/// For the subscribers of one topic.
#[derive(Clone, PartialEq, Debug)]
pub struct Message {
    /// Which.
    pub topic: Topic,
    /// Where it was published.
    pub channel: Bytes,
    /// What.
    pub text: Bytes,
}

/// Names a command over several partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct CrossId {
    /// The place of the partition that runs it, and so decides.
    pub home: u32,
    /// Counted there.
    pub number: u64,
}

/// A key on its way between partitions, with what it holds, if anything.
pub type Parcel = (Named, Option<Bytes>);

/// The steps of a command over several partitions.
#[derive(Clone, PartialEq, Debug)]
pub enum Cross {
    /// To its home: name it.
    Begin,
    /// To the others: lock these keys, and give what they hold.
    Lend {
        /// For which.
        id: CrossId,
        /// Keys that have come back are not lent again to a late copy of this.
        ticket: Ticket,
        /// All are of this partition.
        keys: Vec<Named>,
        /// Those of them that must be unchanged.
        watched: Vec<Watched>,
    },
    /// To its home: run it, and keep what has become of the borrowed keys.
    Run {
        /// Which.
        id: CrossId,
        /// One command, or one transaction.
        batch: Batch,
        /// What was lent.
        borrowed: Vec<Parcel>,
    },
    /// To its home: tell what has changed. If it has not run, it never will.
    Verdict(CrossId),
    /// To the others: write these, and unlock.
    Return {
        /// Of which.
        id: CrossId,
        /// All are of this partition.
        changed: Vec<Parcel>,
    },
    /// To its home: all have their keys back.
    Forget(CrossId),
}

/// What a leader says.
#[derive(Clone, PartialEq, Debug)]
pub enum Answer {
    /// The first commands of a batch have run.
    Ran(Ran),
    /// The command waits; ask again, with these words.
    Waits {
        /// If they differ: `$` has become an id.
        words: Option<Vec<Bytes>>,
        /// For so many milliseconds; 0 is for ever.
        timeout: u64,
    },
    /// Not run: a watched key was written, or the command has given up waiting.
    Nothing,
    /// Not run: it needs this key of another partition.
    Needs(Named),
    /// Not run: this must end first.
    Locked(CrossId),
    /// It may have run, and its replies are no longer known. Or the mailbox is not.
    Forgotten,
    /// To `Watch`.
    Marked(Mark),
    /// To `Listen`.
    Mail {
        /// Its name, and how many messages it has given out with these.
        mailbox: (Mark, u64),
        /// With these the node has all up to this publication.
        up_to: u64,
        /// In their order.
        messages: Vec<Message>,
    },
    /// To `Begin`.
    Begun(CrossId),
    /// To `Lend` and `Verdict`.
    Parcels(Vec<Parcel>),
    /// To `Facts`.
    Facts(Facts),
    /// To `Return` and `Forget`.
    Done,
    /// Not done; these words are the client's error.
    Refused(Bytes),
    /// To the first batches of `Many`. The others have not run.
    Many(Many),
}

/// Replies.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Ran {
    /// To so many commands.
    pub count: u32,
    /// Their bytes, or the first of them.
    pub replies: Bytes,
    /// `More` has the rest.
    pub has_more: bool,
}

/// What a partition tells of itself.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Facts {
    /// Who answers.
    pub leader: NodeId,
    /// For each database its keys, and how many of them expire.
    pub keys: Vec<(u64, u64)>,
    /// [`SETTINGS`], with their values.
    pub settings: Vec<(String, String)>,
    /// Numbers of `INFO`, by name, to be added up.
    pub counts: Vec<(String, u64)>,
    /// What scripts have called.
    pub of_scripts: Tally,
}

wire!(struct Call { place, partitions, ask });
wire!(enum Ask {
    0 => Run(batch), 1 => More { ticket, from }, 2 => Listen(listen), 3 => Cross(step),
    4 => Facts(settings), 5 => Many(batches),
});
wire!(struct Many { count, all });
wire!(struct Ticket { lane, number });
wire!(struct Batch { ticket, is_again, db, protocol, rights, mode, commands });
wire!(enum Mode { 0 => Each, 1 => Exec(watched), 2 => Wait, 3 => GiveUp, 4 => Watch });
wire!(struct Watched { key, mark });
wire!(struct Mark { reign, count });
wire!(struct Rights { read, write });
wire!(struct Names { 0 });
wire!(enum Topic { 0 => Channel(name), 1 => Pattern(pattern), 2 => Shard(name) });
wire!(struct Listen { number, mailbox, was_in, topics });
wire!(struct Message { topic, channel, text });
wire!(struct CrossId { home, number });
wire!(enum Cross {
    0 => Begin, 1 => Lend { id, ticket, keys, watched }, 2 => Run { id, batch, borrowed },
    3 => Verdict(id), 4 => Return { id, changed }, 5 => Forget(id),
});
wire!(enum Answer {
    0 => Ran(ran), 1 => Waits { words, timeout }, 2 => Nothing, 3 => Needs(key), 4 => Locked(id),
    5 => Forgotten, 6 => Marked(mark), 7 => Mail { mailbox, up_to, messages }, 8 => Begun(id),
    9 => Parcels(parcels), 10 => Facts(facts), 11 => Done, 12 => Refused(words),
    13 => Many(answers),
});
wire!(struct Ran { count, replies, has_more });
wire!(struct Facts { leader, keys, settings, counts, of_scripts });
