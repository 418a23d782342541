//! The names of log files and bases. They have all that is needed to choose the files of a restore, so that
//! this takes one listing and no key. The names of one chain sort by their sequence numbers.

use std::fmt;

use synod_base::wire;

/// Identifies log files in which no group's entries have a gap.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ChainId {
    pub cluster: u64,
    /// Its start in milliseconds, followed by 20 random bits.
    pub number: u64,
}

/// Where a log file ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// At no particular moment.
    Open,
    Cut,
    /// At a cut, long after the last moment that can be restored.
    CutAfterGap,
    /// At a cut in which some partitions are older, because they were unavailable.
    PartialCut,
}

/// `CLUSTER-CHAIN-SEQUENCE-WRITER-PREVIOUS-REVISION-TIME-END.log`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogName {
    pub chain: ChainId,
    /// From 1.
    pub sequence: u64,
    /// Random for each tenure of a shipper. Two of them may overlap, and use the same sequence number.
    pub writer: u32,
    /// The writer of the file before it.
    pub previous_writer: u32,
    /// The key-value store had this revision before the cut.
    pub revision: u64,
    /// In milliseconds since 1970.
    pub time_ms: u64,
    pub end: End,
}

/// `CLUSTER-CHAIN-SEQUENCE-REVISION-TIME-OWNERSHIP-BACKUP.base`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BaseName {
    pub chain: ChainId,
    /// It has all entries of the log files before this one.
    pub first_sequence: u64,
    /// It has no entry beyond a cut with this revision or a later one.
    pub revision: u64,
    pub time_ms: u64,
    /// The backup was taken only for this base, and is deleted with it.
    pub owns_backup: bool,
    /// The name of the backup file that has most partitions, without its suffix.
    pub backup: String,
}

wire!(struct ChainId { cluster, number });
wire!(struct BaseName { chain, first_sequence, revision, time_ms, owns_backup, backup });

impl ChainId {
    /// What the name of its log file with this number starts with.
    #[must_use]
    pub fn prefix(self, sequence: u64) -> String {
        format!("{self}-{sequence:012}")
    }

    fn parse<'a>(words: &mut impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut hex = || u64::from_str_radix(words.next()?, 16).ok();
        Some(ChainId { cluster: hex()?, number: hex()? })
    }
}

impl fmt::Display for ChainId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}", self.cluster, self.number)
    }
}

impl End {
    const WORDS: [(End, &str); 4] = [
        (End::Open, "open"),
        (End::Cut, "cut"),
        (End::CutAfterGap, "resumed"),
        (End::PartialCut, "partial"),
    ];

    /// Whether all partitions end at one moment.
    #[must_use]
    pub fn is_complete(self) -> bool {
        matches!(self, End::Cut | End::CutAfterGap)
    }
}

impl LogName {
    /// `None` for any other name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let mut words = name.strip_suffix(".log")?.split('-');
        let parsed = LogName {
            chain: ChainId::parse(&mut words)?,
            sequence: words.next()?.parse().ok().filter(|sequence| *sequence > 0)?,
            writer: u32::from_str_radix(words.next()?, 16).ok()?,
            previous_writer: u32::from_str_radix(words.next()?, 16).ok()?,
            revision: words.next()?.parse().ok()?,
            time_ms: words.next()?.parse().ok()?,
            end: words.next().and_then(|end| End::WORDS.iter().find(|one| one.1 == end))?.0,
        };
        (parsed.to_string() == name).then_some(parsed)
    }

    /// The name of the file before it, as far as that is known, with `*` for the rest.
    #[must_use]
    pub fn predecessor_pattern(&self) -> String {
        format!("{}-{:08x}-*.log", self.chain.prefix(self.sequence - 1), self.previous_writer)
    }
}

impl fmt::Display for LogName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LogName { chain, sequence, writer, previous_writer, revision, time_ms, end } = self;
        let end = End::WORDS.iter().find(|one| one.0 == *end).map_or("", |one| one.1);
        let prefix = chain.prefix(*sequence);
        write!(f, "{prefix}-{writer:08x}-{previous_writer:08x}-{revision}-{time_ms}-{end}.log")
    }
}

impl BaseName {
    /// `None` for any other name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let mut words = name.strip_suffix(".base")?.splitn(7, '-');
        let parsed = BaseName {
            chain: ChainId::parse(&mut words)?,
            first_sequence: words.next()?.parse().ok()?,
            revision: words.next()?.parse().ok()?,
            time_ms: words.next()?.parse().ok()?,
            owns_backup: words.next()? == "owns",
            backup: words.next()?.into(),
        };
        (parsed.to_string() == name).then_some(parsed)
    }
}

impl fmt::Display for BaseName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BaseName { chain, first_sequence, revision, time_ms, owns_backup, backup } = self;
        let (prefix, ownership) =
            (chain.prefix(*first_sequence), if *owns_backup { "owns" } else { "uses" });
        write!(f, "{prefix}-{revision}-{time_ms}-{ownership}-{backup}.base")
    }
}
