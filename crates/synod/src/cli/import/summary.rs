//! [`Summary`]: what was imported or restored, what was left out and why, and whether that is a failure.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Instant;

use synod_resp::limits::{DATABASES, DEFAULT_BULK_BYTES, MAX_KEY_BYTES};

use super::connection::shown;
use super::{Failure, Outcome};
use crate::cli::output::{count, duration, size};

/// Names that are shown for a reason.
const MAX_EXAMPLES: usize = 3;

/// A server's refusals may all differ.
const MAX_REASONS: usize = 32;

/// Why a key or a library is left out.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    Expired,
    Existed,
    /// The success of a task whose ID the queue has. `--replace` does not write it either.
    IdInUse,
    /// Its slot was being migrated to the source, and still belonged to another master.
    Migrating,
    /// An etcd key that was attached to a lease.
    Leased,
    /// A Consul key that a session held.
    Locked,
    /// An etcd key under `synod/`.
    Reserved,
    Foreign(String),
    Unreadable(String),
    Database,
    LongName,
    LongElement,
    Disturbed,
    Refused(String),
    Other,
}

impl Reason {
    fn is_loss(&self) -> bool {
        use Reason::{Existed, Expired, IdInUse, Leased, Locked, Migrating, Reserved};
        !matches!(self, Expired | Existed | IdInUse | Migrating | Leased | Locked | Reserved)
    }

    fn text(&self) -> String {
        match self {
            Reason::Expired => "expired or empty".into(),
            Reason::Existed => "existed already, see --replace".into(),
            Reason::IdInUse => "a success whose ID the queue has already".into(),
            Reason::Foreign(kind) => format!("of the type {kind}, a module's or a newer Redis's"),
            Reason::Migrating => "in a slot that still belongs to another master".into(),
            Reason::Leased => "attached to a lease".into(),
            Reason::Locked => "locked by a session".into(),
            Reason::Reserved => "the prefix synod/ is reserved".into(),
            Reason::Unreadable(why) => format!("unreadable: {why}"),
            Reason::Database => format!("in a database above {}", DATABASES - 1),
            Reason::LongName => format!("name longer than {} bytes", count(MAX_KEY_BYTES as u64)),
            Reason::LongElement => {
                format!("element longer than {}", size(DEFAULT_BULK_BYTES as u64))
            }
            Reason::Disturbed => "not whole when built, as beside another import".into(),
            Reason::Refused(why) => format!("refused by the target: {why}"),
            Reason::Other => "for yet other reasons".into(),
        }
    }
}

/// The account of one import.
pub struct Summary {
    /// What `keys` counts.
    pub noun: &'static str,
    pub keys: u64,
    /// The cron entries, limits and results of a queue.
    pub records: u64,
    pub libraries: u64,
    /// Pending ids of large streams that have no entry: no command makes those.
    pub pending_dropped: u64,
    left_out: BTreeMap<Reason, (u64, Vec<String>)>,
    began: Instant,
}

impl Summary {
    /// Of an import that begins now.
    pub fn new() -> Summary {
        let (left_out, began) = (BTreeMap::new(), Instant::now());
        Summary {
            noun: "key",
            keys: 0,
            records: 0,
            libraries: 0,
            pending_dropped: 0,
            left_out,
            began,
        }
    }

    /// One more. The summary has room only for examples, so each loss is named on stderr.
    pub fn leave_out(&mut self, reason: Reason, name: &[u8]) {
        if reason.is_loss() {
            // The import goes on even if nobody reads this.
            drop(writeln!(io::stderr(), "skipped {}: {}", shown(name), reason.text()));
        }
        let has_room = self.left_out.len() < MAX_REASONS || self.left_out.contains_key(&reason);
        let reason = if has_room || !reason.is_loss() { reason } else { Reason::Other };
        let (number, examples) = self.left_out.entry(reason).or_default();
        *number += 1;
        if examples.len() < MAX_EXAMPLES {
            examples.push(shown(name));
        }
    }

    /// How many items were written or left out.
    pub fn total(&self) -> u64 {
        self.keys
            + self.records
            + self.libraries
            + self.left_out.values().map(|(number, _)| number).sum::<u64>()
    }

    /// Prints it on stdout, and returns the command's result. The words are such as "import" and "imported".
    pub fn report(&self, outcome: Outcome, action: &str, done: &str) -> Outcome {
        let printed = self.print(done);
        match outcome {
            Err(Failure::Failed(why)) => Err(Failure::Failed(format!(
                "{why}; the {action} is incomplete and can be run again"
            ))),
            other => other.and(self.verdict(done)).and(printed),
        }
    }

    fn print(&self, done: &str) -> Outcome {
        let mut out = io::stdout().lock();
        let keys = format!("{}{}", self.noun, if self.keys == 1 { "" } else { "s" });
        let libraries = match self.libraries {
            0 => String::new(),
            1 => " and 1 library".into(),
            more => format!(" and {} libraries", count(more)),
        };
        let took = duration(self.began.elapsed());
        writeln!(out, "{done} {} {keys}{libraries} in {took}", count(self.keys))?;
        if self.records > 0 {
            writeln!(
                out,
                "{done} {} of its cron entries, limits and results",
                count(self.records)
            )?;
        }
        for (reason, (number, examples)) in &self.left_out {
            let more = if *number > examples.len() as u64 { ", .." } else { "" };
            let (number, examples) = (count(*number), examples.join(", "));
            writeln!(out, "left out {number}: {} ({examples}{more})", reason.text())?;
        }
        if self.pending_dropped > 0 {
            let number = count(self.pending_dropped);
            writeln!(out, "left out {number}: pending ids of deleted entries in large streams")?;
        }
        Ok(())
    }

    /// A failure if the target lacks something that the source has.
    fn verdict(&self, done: &str) -> Outcome {
        let lost = self.left_out.iter().filter(|(reason, _)| reason.is_loss());
        match lost.map(|(_, (number, _))| number).sum() {
            0 => Ok(()),
            lost => Err(Failure::Failed(format!(
                "{} could not be {done}; everything else was {done}",
                count(lost)
            ))),
        }
    }
}
