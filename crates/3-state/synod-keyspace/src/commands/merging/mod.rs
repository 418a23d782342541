//! Commands on merging keys: which are allowed, recording their writes, and showing merged state.

mod rules;
mod view;

pub(super) use rules::{check_command, check_database, decimal_increment};
pub(crate) use view::{Changed, show, show_contents};

use crate::db::{Db, KeyRecord};
use crate::error::Result;
use crate::kind::Kind;
use crate::merging::Write;

/// Records the writes that a command has reported from this index on. Those of borrowed keys stay in the
/// list, for their own partitions.
pub(super) fn record_writes(db: &mut Db, from: usize) -> Result<()> {
    let mut all = std::mem::take(&mut db.merging_writes);
    let mut by_key = all[from..].chunk_by(|a, b| a.0 == b.0);
    let result = by_key.try_for_each(|writes| {
        let (key, writes) = (&writes[0].0, writes.iter().map(|(_, write)| write));
        writes.clone().try_for_each(rules::check_size)?;
        if db.borrowed.contains_key(key) {
            return Ok(());
        }
        let mut record = KeyRecord::load(db, &key.1)?;
        record.apply(db, writes.clone())?;
        for write in writes {
            // The sum of the sites' shares may round differently than the command did.
            if let Write::IncrementMember { member, .. } = write
                && member.kind() == Kind::SortedSet
                && let Some(object) = db.peek(&key.1)?
            {
                let element = record.member(db, member.clone())?.element;
                view::show_member(db, &key.1, object, member, &element)?;
            }
        }
        record.save(db)
    });
    all.extract_if(from.., |(key, _)| !db.borrowed.contains_key(key)).for_each(drop);
    db.merging_writes = all;
    result
}
