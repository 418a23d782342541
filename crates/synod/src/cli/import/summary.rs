//! [`Summary`]: what was imported, what was left out and why, and whether that is a failure.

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
    /// Its slot was being migrated to the source, and still belonged to another master.
    Migrating,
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
        !matches!(self, Reason::Expired | Reason::Existed | Reason::Migrating)
    }

    fn text(&self) -> String {
        match self {
            Reason::Expired => "expired or empty".into(),
            Reason::Existed => "existed already, see --replace".into(),
            Reason::Foreign(kind) => format!("of the type {kind}, a module's or a newer Redis's"),
            Reason::Migrating => "in a slot that still belongs to another master".into(),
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
    pub keys: u64,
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
        Summary { keys: 0, libraries: 0, pending_dropped: 0, left_out, began }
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

    /// On stdout.
    pub fn print(&self) -> Outcome {
        let mut out = io::stdout().lock();
        let keys = if self.keys == 1 { "key" } else { "keys" };
        let libraries = match self.libraries {
            0 => String::new(),
            1 => " and 1 library".into(),
            more => format!(" and {} libraries", count(more)),
        };
        let took = duration(self.began.elapsed());
        writeln!(out, "imported {} {keys}{libraries} in {took}", count(self.keys))?;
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
    pub fn verdict(&self) -> Outcome {
        let lost = self.left_out.iter().filter(|(reason, _)| reason.is_loss());
        match lost.map(|(_, (number, _))| number).sum() {
            0 => Ok(()),
            lost => Err(Failure::Failed(format!(
                "{} could not be imported; everything else was imported",
                count(lost)
            ))),
        }
    }
}
