//! Keeps a copy of the map on each shard, and brings a restored cluster up to date from the shards.
//! `synod-sql-store` has the comparison.

use std::time::Duration;

use futures_util::future::join_all;
use synod_base::lock;
use synod_mysql_wire::{SqlError, code};
use synod_sql_store::{MapCopy, Observation, Refusal};
use tokio::time::timeout;

use crate::identity::{TABLE, random_name};
use crate::membership::error;
use crate::pool::Pool;
use crate::probe::{PROBE_TIMEOUT, SILENT};
use crate::{Cluster, Connection, Secrets, ShardUrl};

impl Cluster {
    /// Fails while a shard shows that the map is stale.
    pub fn check_map(&self) -> Result<(), SqlError> {
        match self.shard_status().iter().any(|shard| shard.has_newer_map) {
            true => Err(SqlError::new(code::SHARD_UNAVAILABLE, Refusal::StaleMap)),
            false => Ok(()),
        }
    }

    /// The name of a shard that another cluster is using. This only lists the connections of each server, and
    /// skips one that cannot be asked. It takes its own `secrets`, because a copy withholds the cluster's.
    pub async fn find_shard_in_use(
        &self,
        secrets: &dyn Secrets,
    ) -> Result<Option<String>, SqlError> {
        self.store.refresh().await?;
        let mut questions = Vec::new();
        for pool in self.current_pools().1 {
            let (record, cluster_id) = self.store.local_shard_record(pool.id, &pool.shard).await?;
            for server in record.servers {
                let Some(url) = secrets.get(&server.secret).await? else { continue };
                let (url, pool) = (ShardUrl::parse(&url)?, pool.clone());
                questions.push(async move {
                    let sql = pool.list_other_clusters(cluster_id);
                    let ask = Box::pin(async { Connection::open(&url).await?.query(sql).await });
                    let why = match timeout(PROBE_TIMEOUT, ask).await {
                        Ok(Ok(others)) => return others.first().map(|_| pool.name()),
                        Ok(Err(error)) => error.message,
                        Err(_) => SILENT.to_owned(),
                    };
                    tracing::warn!("cannot ask {} who is using it: {why}", server.address);
                    None
                });
            }
        }
        Ok(join_all(questions).await.into_iter().flatten().next())
    }

    /// Sends the map and the running jobs to the shards that are up. Health checks send it to the others.
    /// Returns whether any shard has them.
    pub async fn copy_map_to_shards(&self) -> bool {
        let (catalog, mut pools) = self.current_pools();
        pools.retain(|pool| {
            pool.problem().is_none() && lock(&pool.admission.state).verdict.is_some()
        });
        let copy = |position: usize| {
            let (pool, version) = (&pools[position], catalog.version);
            async move {
                let (expected, seen) = (pool.admission.expected(), pool.observe_in_use().await?);
                seen.check_in_use(pool.id, &expected)?;
                if seen.fence <= Some(version) {
                    // A replica needs what the job has written before it may take over.
                    pool.admission.memory.learn(expected.generation, &seen.logged);
                }
                self.compare_map(pool, &seen).await
            }
        };
        let copies = (0..pools.len()).map(|position| timeout(COPY_TIMEOUT, copy(position)));
        join_all(copies).await.contains(&Ok(Ok(true)))
    }

    /// Fails if the shard's map is newer. Otherwise updates it and the fence, and returns whether it could.
    pub(crate) async fn compare_map(
        &self,
        pool: &Pool,
        seen: &Observation,
    ) -> Result<bool, Refusal> {
        let (_, cluster_id) = self.store.local_shard_record(pool.id, &pool.shard).await?;
        let is_current = self.store.compare_map(pool, seen, self.job_stage, cluster_id).await?;
        self.fence_older_routers(pool, seen).await?;
        Ok(is_current)
    }

    /// Replaces a stale map with the shards' newest copy. With `keeps_own`, declares it right instead.
    pub async fn restore_map(&self, keeps_own: bool) -> Result<(), SqlError> {
        let own = self.store.copy_map(self.job_stage).await?;
        let owner = self.store.owner_name(&random_name()).await?;
        let (_, pools) = self.current_pools();
        let observed = join_all(pools.iter().map(|pool| pool.observe_in_use())).await;
        let (mut newer, mut fence) = (Vec::new(), 0);
        for (pool, seen) in pools.iter().zip(observed) {
            let Some(seen) = seen.ok().filter(|seen| seen.check_identity(&owner, pool.id).is_ok())
            else {
                continue;
            };
            fence = fence.max(seen.fence.unwrap_or_default());
            let revision = seen.identity.map_or(0, |identity| identity.map_revision);
            if revision > self.store.shard_record(pool.id, &pool.shard).await?.map_revision {
                newer.push((revision, pool));
            }
        }
        let newest = newer.iter().max_by_key(|(revision, _)| *revision).copied();
        let mut copy = match newest {
            None if fence <= self.store.refresh().await?.version => {
                return Err(error("no shard that can be reached has a newer map"));
            }
            _ if keeps_own => self.store.copy_map(self.job_stage).await?,
            None => return Err(error(NO_COPY)),
            Some((_, pool)) => {
                let rows = pool
                    .probe(&format!("SELECT map FROM {TABLE} WHERE shard = '{}'", pool.tag))
                    .await?;
                MapCopy::decode(rows.first().and_then(|row| row.bytes(0)).unwrap_or_default())?
            }
        };
        copy.revision = newest.map_or(0, |(revision, _)| revision);
        copy.catalog.version = copy.catalog.version.max(fence) + 1;
        for (id, shard) in &mut copy.catalog.shards {
            // This cluster lacks the URLs that were set after its backup, but its own may still be right.
            let is_current =
                newer.iter().any(|(revision, pool)| (*revision, pool.id) == (copy.revision, *id));
            if let Some(old) = own.catalog.shards.get(id)
                && (is_current
                    || (&old.address, &old.database) == (&shard.address, &shard.database))
            {
                shard.clone_from(old);
            }
        }
        // Health checks write the shards' records too.
        for attempt in 1.. {
            match self.store.restore_map(&own, &copy, &owner).await {
                Err(error) if error.code == code::DEADLOCK && attempt < MAX_CONFLICTS => {}
                Err(error) => return Err(error),
                Ok(()) => break,
            }
        }
        self.wait_until_admitted(|pool| own.catalog.shards.get(&pool.id) == Some(&pool.shard))
            .await;
        Ok(())
    }
}

/// A table may be paused meanwhile.
const COPY_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_CONFLICTS: u32 = 16;
const NO_COPY: &str = "the shards have no copy of the newer map. Restore a newer backup, or correct the \
    URLs with `synod sql set-url`. If the rules and addresses in `synod sql status` are right, pass --keep";
