//! Shards that only keep the state of their branches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use synod_mysql_wire::{SqlError, code};
use synod_sql::ShardId;

use crate::{Branch, Recovery};

#[derive(Clone, Default)]
pub struct Shards {
    router: u64,
    servers: Arc<Mutex<Servers>>,
}

#[derive(Default)]
pub struct Servers {
    pub branches: BTreeMap<(ShardId, String), State>,
    /// A router, and a shard that it cannot reach.
    pub cut: BTreeSet<(u64, ShardId)>,
    /// Shards whose branches belong to a connection that is still open.
    pub attached: BTreeSet<ShardId>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum State {
    Prepared,
    Committed,
    RolledBack,
}

impl Shards {
    pub fn seen_by(&self, router: u64) -> Shards {
        Shards { router, servers: self.servers.clone() }
    }

    pub fn lock(&self) -> MutexGuard<'_, Servers> {
        self.servers.lock().unwrap()
    }

    pub fn states(&self) -> Vec<State> {
        self.lock().branches.values().copied().collect()
    }

    fn reach(&self, shard: ShardId) -> Result<MutexGuard<'_, Servers>, SqlError> {
        let servers = Some(self.lock()).filter(|all| !all.cut.contains(&(self.router, shard)));
        servers.ok_or_else(|| SqlError::new(code::SHARD_UNAVAILABLE, "down"))
    }
}

impl Recovery for Shards {
    async fn prepared(&self, shard: ShardId) -> Result<Vec<String>, SqlError> {
        let mut branches = self.reach(shard)?.branches.clone();
        branches.retain(|(on, _), state| *on == shard && *state == State::Prepared);
        Ok(branches.into_keys().map(|(_, id)| id).collect())
    }

    async fn finish(&self, shard: ShardId, id: &str, commit: bool) -> Result<(), SqlError> {
        let (mut servers, key) = (self.reach(shard)?, (shard, id.to_owned()));
        let is_attached = servers.attached.contains(&shard);
        let is_owner = crate::keys::owner_of(id) == Some(self.router);
        assert!(is_owner || !is_attached, "MariaDB loses the branch if its connection closes now");
        if is_attached || servers.branches.get(&key) != Some(&State::Prepared) {
            return Err(SqlError::new(code::XA_UNKNOWN_ID, "unknown"));
        }
        servers.branches.insert(key, if commit { State::Committed } else { State::RolledBack });
        Ok(())
    }

    async fn disconnect(&self, shard: ShardId, _: u64) -> Result<(), SqlError> {
        self.reach(shard)?.attached.remove(&shard);
        Ok(())
    }
}

pub struct TestBranch {
    pub shards: Shards,
    pub shard: ShardId,
    pub id: String,
}

impl Branch for TestBranch {
    fn shard(&self) -> ShardId {
        self.shard
    }

    /// Responds after two seconds, in which a test can inject a fault.
    async fn prepare(&mut self) -> Result<(), SqlError> {
        let key = (self.shard, self.id.clone());
        self.shards.reach(self.shard)?.branches.insert(key, State::Prepared);
        super::advance(2).await;
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), SqlError> {
        self.shards.finish(self.shard, &self.id, true).await
    }

    async fn rollback(&mut self) -> Result<(), SqlError> {
        self.shards.finish(self.shard, &self.id, false).await
    }
}
