//! Sends the copies of the small tables to the shards of a large one, and merges their results.

use synod_mysql_wire::{SqlError, code};
use synod_sql::{BroadcastJoin, Gathering};

use super::fetch::Copies;
use super::run::Run;
use crate::client::Outcome;

pub(super) enum Broadcast {
    Answered(Outcome),
    /// A table has moved, and the statement must be planned again.
    Moved,
    /// The client has got nothing, and the large table must be copied after all.
    Refused,
}

impl Run<'_, '_> {
    pub async fn broadcast(&mut self, mut gathering: Gathering<'_>) -> Result<Broadcast, SqlError> {
        let mut copies = Copies::default();
        if let Err(error) = self.fetch_all(&mut gathering, &mut copies).await {
            return refused_by(error);
        }
        let Some(BroadcastJoin { mut tables, queries, merge }) = gathering.broadcast_join() else {
            return Ok(Broadcast::Refused);
        };
        if !self.connect(&queries).await? {
            return Ok(Broadcast::Moved);
        }
        let shards = Vec::from_iter(queries.iter().map(|query| query.shard));
        let (request, catalog) = (self.request, self.catalog);
        let result = async {
            if let Err(error) = self.load(&shards, &mut tables, copies).await {
                return refused_by(error);
            }
            self.check_killed()?;
            let outcome = match merge {
                Some(merge) => self.session.try_scatter(request, catalog, &queries, merge).await?,
                None => Ok(self.session.run_single(request, catalog, &queries[0]).await?),
            };
            Ok(outcome.map_or(Broadcast::Refused, Broadcast::Answered))
        }
        .await;
        self.unload(&shards, &tables, result.as_ref().err()).await;
        result
    }
}

/// The small tables may be too large, or only the primary shard may permit temporary tables.
fn refused_by(error: SqlError) -> Result<Broadcast, SqlError> {
    match error.code {
        code::NOT_SUPPORTED | DATABASE_ACCESS_DENIED => Ok(Broadcast::Refused),
        _ => Err(error),
    }
}

const DATABASE_ACCESS_DENIED: u16 = 1044;
