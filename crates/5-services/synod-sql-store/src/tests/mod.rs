//! Scripted faults on a paused clock. `cargo xtask sim --sql` explores random ones.

mod catalog;
mod commit;
mod deadlocks;
mod ids;
mod node;
mod shards;
mod snapshot;

use std::time::Duration;

use synod_client::Embedded;
use synod_sql::{Catalog, Distribution, Shard, ShardId, Table};

use crate::Store;
use node::Node;
use shards::Shards;

/// Two registered routers and three shards.
struct Cluster {
    node: Node,
    shards: Shards,
    first: Store<Embedded>,
    second: Store<Embedded>,
}

impl Cluster {
    async fn start() -> Cluster {
        let cluster = Cluster::without_shards();
        let name = String::new;
        let shard = Shard { name: name(), address: name(), database: name(), secret: name() };
        let shards = || (0..3).map(|id| (ShardId(id), shard.clone())).collect();
        cluster.change(|catalog| catalog.shards = shards()).await;
        advance(1).await;
        cluster
    }

    fn without_shards() -> Cluster {
        let (node, shards) = (Node::start(), Shards::default());
        let [first, second] = [1, 2].map(|id| {
            let store = Store::start(node.kv(), id);
            let (running, shards) = (store.clone(), shards.seen_by(id));
            tokio::spawn(async move { running.run(&shards).await });
            store
        });
        Cluster { node, shards, first, second }
    }

    /// Returns the new version, once both routers have it.
    async fn change(&self, change: impl Fn(&mut Catalog)) -> u64 {
        let update = self.first.update(|catalog| {
            change(catalog);
            Ok(())
        });
        assert_eq!(update.await.unwrap(), self.second.refresh().await.unwrap());
        self.first.catalog().version
    }

    async fn set_table(&self, name: &str, is_paused: bool) -> u64 {
        self.change(|catalog| drop(catalog.tables.insert(name.to_owned(), table(is_paused)))).await
    }
}

fn table(is_paused: bool) -> Table {
    Table {
        distribution: Distribution::Unsharded,
        schema: None,
        moved_at: 0,
        was_dropped: false,
        is_paused,
    }
}

async fn advance(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}
