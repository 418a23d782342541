//! What a cluster reads from a shard, and writes to it, to compare the two after a restore.

use ring::digest::{SHA256, digest};
use synod_base::lock;
use synod_base::readable::hex;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Shard, ShardId, Table, quote_name};
use synod_sql_store::{MapCopy, Refusal, ShardData};
use xxhash_rust::xxh3::xxh3_64;

use crate::identity::TABLE;
use crate::pool::Pool;

impl ShardData for Pool {
    fn shard(&self) -> (ShardId, &Shard) {
        (self.id, &self.shard)
    }

    fn digest(&self, summary: &[u8]) -> String {
        hex(digest(&SHA256, summary).as_ref())
    }

    async fn write_copy(&self, copy: &MapCopy, revision: u64) -> Result<(), SqlError> {
        let digest = self.digest(&copy.summary);
        let sql = format!(
            "UPDATE {TABLE} SET map_revision = {revision}, map_digest = '{digest}', map = {} \
             WHERE shard = '{}' AND map_revision < {revision} AND map_digest <> '{digest}'",
            literal(&copy.encode()),
            self.tag
        );
        self.probe(&sql).await.map(drop)
    }

    async fn next_id(&self, name: &str, table: &Table) -> Result<u64, SqlError> {
        // Unlike `information_schema`, this fails on a locked table instead of leaving it out.
        let is_switching = match self.probe(&format!("SHOW INDEX FROM {}", quote_name(name))).await
        {
            Err(SqlError { code: code::NO_SUCH_TABLE, .. }) => true,
            result => result.map(|_| table.is_paused)?,
        };
        let is_named = format!("TABLE_NAME = {}", literal(name));
        let mut condition = format!("TABLE_SCHEMA = DATABASE() AND {is_named}");
        if is_switching {
            // A resharding has it in one of its databases, or under a staging name.
            let area = format!("^_synod_[0-9a-f]+_{}_(old|new)", self.id.0);
            condition += &format!(
                " OR TABLE_SCHEMA REGEXP '{area}' AND {is_named} OR TABLE_NAME REGEXP '{area}_{:x}'",
                xxh3_64(name.as_bytes())
            );
        }
        let sql = format!("SELECT AUTO_INCREMENT FROM information_schema.TABLES WHERE {condition}");
        Ok(self.probe(&sql).await?.iter().filter_map(|row| row.number(0)).max().unwrap_or(1))
    }

    async fn prepared(&self) -> Result<Vec<String>, SqlError> {
        Ok(self.own_branches(&self.probe("XA RECOVER").await?))
    }
}

impl Pool {
    /// The statement by which a connection shows that this cluster uses the shard. It can be repeated.
    pub fn mark_in_use(&self) -> String {
        let admitted_by = lock(&self.admission.state).record.checked_by;
        let Some(cluster_id) = admitted_by else { return "DO 0".into() };
        let [own, any] = self.cluster_locks(cluster_id, "CONNECTION_ID()");
        format!("DO GET_LOCK({own}, 0) AND GET_LOCK({any}, 0)")
    }

    /// A cluster and its restored backup would give out the same IDs, and roll back each other's commits.
    pub async fn check_no_other_cluster(&self, cluster_id: u64) -> Result<(), Refusal> {
        let sql = self.list_other_clusters(cluster_id);
        let Some(other) = self.probe(&sql).await?.pop() else { return Ok(()) };
        Err(Refusal::Foreign(format!(
            "another copy of this Synod cluster is using it; stop that one or, if its machines are gone, \
             run KILL {} on the server, and check `synod sql status`",
            other.text(0)
        )))
    }

    /// The query for the connections with which other clusters use the shard.
    pub fn list_other_clusters(&self, cluster_id: u64) -> String {
        let [own, any] = self.cluster_locks(cluster_id, "ID");
        format!(
            "SELECT ID FROM information_schema.PROCESSLIST WHERE IS_USED_LOCK({any}) AND IS_FREE_LOCK({own})"
        )
    }

    fn cluster_locks(&self, cluster_id: u64, connection_id: &str) -> [String; 2] {
        [format!("c{cluster_id:016x}"), "cluster".into()]
            .map(|holder| format!("CONCAT('synod-{}-{holder}-', {connection_id})", self.tag))
    }
}

/// For [`Pool::probe`].
fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
