//! Adds the shards, then pauses tables as a resharding job does, and crashes shards.

use std::time::Duration;

use fastrand::Rng;
use synod_client::Embedded;
use synod_sql::{Catalog, Distribution, Shard, ShardId, Table};
use synod_sql_store::Store;

use super::failover::promote_replicas;
use super::history::Pause;
use super::link::Link;
use super::restore::restore_backups;
use super::{SHARD_COUNT, TABLES};
use crate::faults::MILLIS;
use crate::run::programs::work::{Shared, note};

pub(in crate::run::programs) async fn operate(
    kv: Embedded,
    observations: Shared,
    random: Rng,
    router_id: u64,
) {
    let link = Link::new(kv, observations, random);
    let store = Store::start(link.clone(), router_id);
    let text = String::new;
    let shard = Shard { name: text(), address: text(), database: text(), secret: text() };
    let shards = || (0..SHARD_COUNT as u32).map(|id| (ShardId(id), shard.clone())).collect();
    update(&store, |catalog| catalog.shards = shards()).await;
    tokio::spawn(promote_replicas(store.clone()));
    tokio::spawn(restore_backups(store.clone()));
    tokio::spawn(crash_shards(link.clone()));
    while !note(&link.observations).stop {
        link.delay(2_000).await;
        let choices = [&TABLES[..1], &TABLES[1..], &TABLES[..]];
        pause(&store, choices[link.random().usize(..choices.len())]).await;
    }
}

async fn pause(store: &Store<Link>, tables: &'static [&'static str]) {
    let link = store.kv();
    let set_paused = |catalog: &mut Catalog, is_paused| {
        let distribution = Distribution::Unsharded;
        let entry =
            Table { distribution, schema: None, moved_at: 0, was_dropped: false, is_paused };
        catalog.tables.extend(tables.iter().map(|&table| (table.to_owned(), entry.clone())));
    };
    let version = update(store, |catalog| set_paused(catalog, true)).await;
    if let Ok(routers) = store.wait_for_routers(version, Duration::from_secs(2)).await {
        link.count("pauses");
        if note(&link.observations).is_healed && !routers.is_empty() {
            link.count("pauses_after_healing");
        }
        note(&link.observations).sql.history.pause = Some(Pause { tables, version, routers });
        link.delay(1_000).await;
        note(&link.observations).sql.history.pause = None;
    }
    match link.random().bool() {
        true => update(store, |catalog| set_paused(catalog, false)).await,
        false => update(store, |catalog| catalog.tables.retain(|_, table| !table.is_paused)).await,
    };
}

/// Repeats an idempotent change until it succeeds, and returns its version.
async fn update(store: &Store<Link>, change: impl Fn(&mut Catalog)) -> u64 {
    loop {
        let updated = store.update(|catalog| {
            change(catalog);
            Ok(())
        });
        match updated.await {
            Ok(catalog) => return catalog.version,
            Err(_) => store.kv().delay(500).await,
        }
    }
}

async fn crash_shards(link: Link) {
    let mut random = link.random();
    loop {
        link.delay(12_000).await;
        let observations = &mut *note(&link.observations);
        if observations.is_healed {
            return;
        }
        let (now, sql) = (observations.now, &mut observations.sql);
        sql.count("shard_crashes");
        sql.servers[random.usize(..SHARD_COUNT)].crash(now, now + random.u64(..8_000) * MILLIS);
    }
}
