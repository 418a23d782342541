//! A partition's statistics for `INFO`, and its replicated settings.

use synod_resp::number;
use synod_resp::partition::{PartitionStats, RESET_STATS, SETTINGS};

use super::Leader;
use crate::db::{Db, parse_events, print_events};
use crate::error::Result;
use crate::header::Header;
use crate::system_trees::SCRIPTS;

impl Leader {
    pub(super) fn stats(&mut self, settings: &[(String, String)]) -> Result<PartitionStats> {
        let db = &mut self.db;
        db.atomically(|db| settings.iter().try_for_each(|(name, value)| set(db, name, value)))?;
        let counts = [
            ("used_memory", db.cache.bytes() as u64),
            ("used_memory_lua", db.lua.as_ref().map_or(0, |lua| lua.scripts.memory_bytes() as u64)),
            ("is_site", db.site.is_named().into()),
            ("used_disk", db.header.bytes),
            ("expired_keys", db.expired_keys),
            ("rdb_changes_since_last_save", self.changes),
            ("number_of_cached_scripts", SCRIPTS.len(db)?),
        ];
        let Header { events, stream_node_entries, quota, min_replicas, .. } = db.header;
        let numbers = [stream_node_entries, quota, min_replicas].map(|number| number.to_string());
        let values = [print_events(events)].into_iter().chain(numbers);
        Ok(PartitionStats {
            leader: self.node,
            keys: db.header.databases.0.iter().map(|one| (one.keys, one.expiring)).collect(),
            settings: SETTINGS.into_iter().map(String::from).zip(values).collect(),
            counts: counts.map(|(name, count)| (name.into(), count)).into(),
            script_stats: db.stats.clone(),
        })
    }
}

fn set(db: &mut Db, name: &str, value: &str) -> Result<()> {
    let invalid =
        || format!("ERR CONFIG SET failed (possibly related to argument '{name}') - invalid value");
    let amount = || amount(value).ok_or_else(invalid);
    match name {
        RESET_STATS => (db.stats, db.expired_keys) = Default::default(),
        "notify-keyspace-events" => db.header.events = parse_events(value).ok_or_else(invalid)?,
        "stream-node-max-entries" => db.header.stream_node_entries = amount()?.min(u32::MAX.into()),
        "maxmemory" => db.header.quota = amount()?,
        "min-replicas-to-write" => db.header.min_replicas = amount()?,
        _ => return Err(invalid().into()),
    }
    db.mark_header_changed();
    Ok(())
}

/// `5`, `5k` for thousands, `5kb` for KiB, and so on.
fn amount(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let unit = match &*text[digits.len()..].to_lowercase() {
        "" | "b" => 1,
        "k" => 1000,
        "m" => 1_000_000,
        "g" => 1_000_000_000,
        "kb" => 1 << 10,
        "mb" => 1 << 20,
        "gb" => 1 << 30,
        _ => return None,
    };
    u64::try_from(number::int(digits.as_bytes())?).ok()?.checked_mul(unit)
}
