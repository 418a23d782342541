//! A partition's statistics for `INFO`, and its replicated settings.

use synod_resp::partition::{PartitionStats, RESET_STATS};

use super::Leader;
use crate::db::{Db, parse_events, print_events};
use crate::error::Result;
use crate::settings::{Settings, amount};
use crate::system_trees::{GARBAGE, LIBRARIES, SCRIPTS, SETTINGS};
use crate::tree::Tree;

impl Leader {
    pub(super) fn load_settings(&mut self) -> Result<()> {
        for item in SETTINGS.all(&mut self.db)? {
            let [name, value] = [&item.key, &item.value].map(|text| String::from_utf8_lossy(text));
            // A setting that only a newer version knows is left to that version.
            drop(self.db.settings.set(&name, &value));
        }
        Ok(())
    }

    pub(super) fn stats(&mut self, changes: &[(String, String)]) -> Result<PartitionStats> {
        let mut new = self.db.settings.clone();
        self.db.atomically(|db| {
            changes.iter().try_for_each(|(name, value)| set(db, &mut new, name, value))
        })?;
        self.db.interrupt.set_busy_after_ms(new.busy_ms as u64);
        self.db.settings = new;
        self.evict()?;
        let db = &mut self.db;
        let counts = [
            ("used_memory", db.header.bytes),
            ("used_memory_peak", db.counters.peak_bytes.max(db.header.bytes)),
            ("used_memory_cache", db.cache.bytes() as u64),
            ("used_memory_lua", db.lua.as_ref().map_or(0, |lua| lua.scripts.memory_bytes() as u64)),
            (
                "used_memory_vm_functions",
                db.lua.as_ref().map_or(0, |lua| lua.scripts.function_memory_bytes() as u64),
            ),
            ("is_site", db.site.is_named().into()),
            ("used_disk", db.header.bytes),
            ("expired_keys", db.counters.expired_keys),
            ("expired_fields", db.counters.expired_fields),
            ("evicted_keys", db.counters.evicted_keys),
            ("keyspace_hits", db.counters.hits),
            ("keyspace_misses", db.counters.misses),
            ("lazyfree_pending_objects", GARBAGE.len(db)?),
            ("number_of_libraries", if db.partition == 0 { LIBRARIES.len(db)? } else { 0 }),
            ("rdb_changes_since_last_save", self.changes),
            ("number_of_cached_scripts", SCRIPTS.len(db)?),
        ];
        let mut counts = Vec::from(counts.map(|(name, count)| (name.to_owned(), count)));
        let databases = db.header.databases.0;
        for (number, one) in databases.iter().enumerate().filter(|(_, one)| one.keys > 0) {
            // A key without a TTL has a deadline only for its fields.
            let hashes = Tree(one.id).len(db)?.saturating_sub(one.expiring);
            counts.push((format!("db{number}_volatile_hashes"), hashes));
        }
        let mut settings = db.settings.clone().all();
        settings.extend([
            ("notify-keyspace-events", print_events(db.header.events)),
            ("stream-node-max-entries", db.header.stream_node_entries.to_string()),
            ("maxmemory", db.header.quota.to_string()),
            ("min-replicas-to-write", db.header.min_replicas.to_string()),
        ]);
        Ok(PartitionStats {
            leader: self.node,
            keys: db.header.databases.0.iter().map(|one| (one.keys, one.expiring)).collect(),
            settings: settings.into_iter().map(|(name, value)| (name.into(), value)).collect(),
            counts,
            script_stats: db.stats.clone(),
        })
    }
}

fn set(db: &mut Db, settings: &mut Settings, name: &str, value: &str) -> Result<()> {
    let failed = format!("ERR CONFIG SET failed (possibly related to argument '{name}')");
    let invalid = || format!("{failed} - invalid value");
    let amount = || amount(value).ok_or_else(invalid);
    if let Some(end) = settings.end_of_pause(name) {
        // A second pause never shortens the first.
        *end = if value.is_empty() { 0 } else { db.now().saturating_add(amount()?).max(*end) };
        return SETTINGS.put(db, name.as_bytes(), end.to_string().as_bytes()).map(drop);
    }
    match name {
        RESET_STATS => (db.stats, db.counters) = Default::default(),
        "notify-keyspace-events" => db.header.events = parse_events(value).ok_or_else(invalid)?,
        "stream-node-max-entries" => db.header.stream_node_entries = amount()?.min(u32::MAX.into()),
        "maxmemory" => db.header.quota = amount()?,
        "min-replicas-to-write" => db.header.min_replicas = amount()?,
        _ => {
            settings.set(name, value).map_err(|why| format!("{failed} - {why}"))?;
            SETTINGS.put(db, name.as_bytes(), value.as_bytes())?;
        }
    }
    db.mark_header_changed();
    Ok(())
}
