//! Restores from old backups. The store cannot go back while other programs use it, so the shards go forward.
//!
//! At a restore the cluster gets another ID, all shards get higher IDs, and some may get a map with a further
//! table. A router that finds all shards checked must know that table, and give out none of those IDs.

use synod_mysql_wire::SqlError;
use synod_sql::{ColumnSchema, Distribution, Schema, Shard, ShardId, Table};
use synod_sql_store::{Identity, MapCopy, Observation, Refusal, ShardData, ShardRecord, Store};

use super::SHARD_COUNT;
use super::link::Link;
use super::server::connection_lost;
use crate::history::Violation;
use crate::run::programs::work::note;

#[derive(Debug, Default)]
pub(super) struct Restores {
    /// 0 until the first restore.
    cluster_id: u64,
    /// The table that was distributed last.
    table: String,
    /// The revision of the first copy with that table.
    revision: u64,
    /// The revision and the digest on each shard.
    copies: [(u64, String); SHARD_COUNT],
    next_ids: [u64; SHARD_COUNT],
    is_reported_stale: bool,
    /// A router has used the shards since the last restore.
    is_served: bool,
    pub(super) violations: Vec<Violation>,
}

/// Restores the cluster whenever it has recovered, and runs `restore-map` when a router asks for it.
pub(super) async fn restore_backups(store: Store<Link>) {
    let link = store.kv();
    for id in shard_ids() {
        let adopt = |record: &mut ShardRecord| record.owner = OWNER.into();
        store.wait_for_newer(0).await;
        while store.change_shard(id, &store.catalog().shards[&id], &adopt).await.is_err() {
            link.delay(500).await;
        }
    }
    restore(link);
    while !note(&link.observations).stop {
        link.delay(1_000).await;
        if with(link, |restores| restores.is_served) && link.fails(3) {
            restore(link);
        } else if with(link, |restores| std::mem::take(&mut restores.is_reported_stale))
            && restore_map(&store).await.is_ok()
        {
            link.count("maps_restored");
        }
    }
}

fn restore(link: &Link) {
    let mut random = link.random();
    with(link, |restores| {
        restores.cluster_id += 1;
        restores.is_served = false;
        restores.next_ids.fill_with(|| restores.cluster_id * STEP + random.u64(..STEP / 2));
        if restores.table.is_empty() || random.bool() {
            restores.table = format!("table{}", restores.cluster_id);
            restores.revision = restores.cluster_id * STEP;
            // The other shards have missed the change.
            for _ in 0..2 {
                restores.copies[random.usize(..SHARD_COUNT)] = (restores.revision, "newer".into());
            }
        }
    });
}

async fn restore_map(store: &Store<Link>) -> Result<(), SqlError> {
    let own = store.copy_map(|_| None).await?;
    let mut copy = MapCopy::decode(own.encode().as_bytes())?;
    let column = ColumnSchema { extra: "auto_increment".into(), ..ColumnSchema::default() };
    let table = Table {
        distribution: Distribution::Copied(shard_ids().collect()),
        schema: Some(Schema { columns: vec![column], ..Schema::default() }),
        moved_at: 0,
        was_dropped: false,
        is_paused: false,
    };
    copy.catalog.tables.retain(|_, table| table.schema.is_none());
    with(store.kv(), |restores| {
        copy.revision = restores.revision;
        copy.catalog.tables.insert(restores.table.clone(), table);
    });
    store.restore_map(&own, &copy, OWNER).await
}

/// A router's health checks, each followed by an insert if it may use the shards.
pub(super) async fn check_restores(store: &Store<Link>) {
    let link = store.kv();
    let mut started_in = 0;
    let mut shards = shard_ids().cycle().skip(link.random().usize(..SHARD_COUNT));
    while !note(&link.observations).stop {
        link.delay(1_000).await;
        let (catalog, id) = (store.catalog(), shards.next().expect("the cycle is endless"));
        let cluster_id = with(link, |restores| restores.cluster_id);
        // After a real restore, no node is behind the backup.
        if started_in != cluster_id && store.refresh().await.is_ok() {
            started_in = cluster_id;
        }
        let is_started = cluster_id > 0 && started_in == cluster_id;
        if let Some(shard) = catalog.shards.get(&id).filter(|_| is_started) {
            let check = Check { store, id, shard, cluster_id };
            if check.compare().await == Err(Refusal::StaleMap) {
                drop(check.on_shard(|restores| restores.is_reported_stale = true).await);
            }
            drop(check.insert().await);
        }
    }
}

struct Check<'a> {
    store: &'a Store<Link>,
    id: ShardId,
    shard: &'a Shard,
    cluster_id: u64,
}

impl Check<'_> {
    async fn compare(&self) -> Result<(), Refusal> {
        let (record, _) = self.store.local_shard_record(self.id, self.shard).await?;
        let (map_revision, map_digest) =
            self.on_shard(|restores| restores.copies[self.id.0 as usize].clone()).await?;
        let identity = Some(Identity { map_revision, map_digest, ..identity(self.id) });
        let seen = Observation { is_writable: true, identity, ..Observation::default() };
        self.store.compare_map(self, &seen, |_| None, self.cluster_id).await?;
        if record.is_restored(self.cluster_id) {
            self.store.confirm_restore(self, self.cluster_id).await?;
        }
        Ok(())
    }

    async fn insert(&self) -> Result<(), SqlError> {
        let (store, link) = (self.store, self.store.kv());
        if !store.has_checked_all_shards(self.cluster_id).await? {
            return Ok(());
        }
        let table = with(link, |restores| restores.table.clone());
        let is_known = store.catalog().tables.contains_key(&table);
        let id = store.allocate_ids(&table, 1, 0).await?;
        self.on_shard(|restores| restores.on_insert(is_known, id)).await?;
        link.count("inserts_after_restore");
        Ok(())
    }

    /// Fails for a router of the cluster that a restore has replaced.
    async fn on_shard<T>(&self, act: impl FnOnce(&mut Restores) -> T) -> Result<T, SqlError> {
        let link = self.store.kv();
        link.delay(if link.fails(10) { 3_000 } else { 20 }).await;
        if link.fails(20) || with(link, |restores| restores.cluster_id) != self.cluster_id {
            return Err(connection_lost());
        }
        Ok(with(link, act))
    }
}

impl ShardData for Check<'_> {
    fn shard(&self) -> (ShardId, &Shard) {
        (self.id, self.shard)
    }

    fn digest(&self, summary: &[u8]) -> String {
        String::from_utf8_lossy(summary).into_owned()
    }

    async fn write_copy(&self, copy: &MapCopy, revision: u64) -> Result<(), SqlError> {
        let write = |restores: &mut Restores| {
            let stored = &mut restores.copies[self.id.0 as usize];
            if stored.0 < revision {
                *stored = (revision, self.digest(&copy.summary));
            }
            if !copy.catalog.tables.contains_key(&restores.table) {
                restores
                    .violations
                    .push(Violation::new(PROMISE, "a stale map was sent".to_owned()));
            }
        };
        self.on_shard(write).await
    }

    async fn next_id(&self, _: &str, _: &Table) -> Result<u64, SqlError> {
        self.on_shard(|restores| restores.next_ids[self.id.0 as usize]).await
    }

    async fn prepared(&self) -> Result<Vec<String>, SqlError> {
        // The model's restores lose no decision.
        self.on_shard(|_| Vec::new()).await
    }
}

impl Restores {
    fn on_insert(&mut self, knows_table: bool, id: u64) {
        self.is_served = true;
        let what = match self.next_ids.iter().find(|next| id < **next) {
            _ if !knows_table => format!("a router used a map without {}", self.table),
            Some(next) => format!("a router gave out {id}, but a shard has reached {next}"),
            None => return,
        };
        self.violations.push(Violation::new(PROMISE, what));
    }
}

pub(super) fn identity(shard: ShardId) -> Identity {
    Identity { owner: OWNER.into(), shard, map_revision: 0, map_digest: String::new() }
}

fn with<T>(link: &Link, act: impl FnOnce(&mut Restores) -> T) -> T {
    act(&mut note(&link.observations).sql.restores)
}

fn shard_ids() -> impl Iterator<Item = ShardId> + Clone {
    (0..SHARD_COUNT as u32).map(ShardId)
}

const OWNER: &str = "owner";
const PROMISE: &str = "sql-restore";
/// More revisions and IDs than a run uses.
const STEP: u64 = 1 << 32;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stale_map_and_a_used_id_are_caught() {
        for (knows_table, id, count) in [(true, 9, 0), (true, 8, 1), (false, 9, 1)] {
            let mut restores = Restores { next_ids: [1, 9, 5], ..Restores::default() };
            restores.on_insert(knows_table, id);
            assert_eq!(restores.violations.len(), count);
        }
    }
}
