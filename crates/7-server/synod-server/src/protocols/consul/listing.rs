//! Reading the registry. Without a leader it is answered from the last known state: to find a service
//! that was there a moment ago is better than to find none.

use std::time::Duration;

use axum::response::{IntoResponse, Response};
use synod_api::consul::services::{CatalogQuery, CatalogScope};
use synod_api::consul::{ApiError, ConsistencyMode};
use synod_state::auth::Access;
use tokio::time::timeout;

use super::call::Call;
use super::{Consul, Freshness};
use crate::protocols::directory::fallen_behind;
use crate::protocols::readable::Readable;

impl Consul {
    pub(super) async fn list(
        &self,
        call: &Call,
        listing: CatalogQuery,
    ) -> Result<Response, ApiError> {
        let mode = call.query.consistency_mode()?;
        let mut freshness = self.catch_up_services(mode).await?;
        let part = self
            .directory
            .services
            .read(|catalog| listing.scope(catalog, &call.query, &|name| self.is_team(name)))?;
        let mut filter = self.filter_services(call, &part).await?;
        let behind = fallen_behind(&self.directory.router, &self.has_leader);
        let has_waited = tokio::select! {
            biased;
            has_waited = self.wait_for_services(call, &listing, &part) => has_waited?,
            () = behind, if mode != ConsistencyMode::Stale => return Err(behind_error()),
        };
        if has_waited {
            if mode == ConsistencyMode::Consistent || freshness == Freshness::LastKnown {
                freshness = self.catch_up_services(mode).await?;
            }
            // Rights may have ended meanwhile.
            filter = self.filter_services(call, &part).await?;
        }
        let (index, hash) = (self.service_queries.index(&part), self.hash(call, &listing, &part));
        let make = async {
            let (mut snapshot, query) =
                (self.directory.snapshot(&call.agent, &part), call.query.clone());
            if let Some(readable) = &filter {
                snapshot.retain_readable(&|keys| readable.covers(keys));
            }
            // A filter may take long even to read.
            let rows = if query.has("filter") { usize::MAX } else { snapshot.size() };
            let bytes = rows.saturating_mul(ROW_BYTES);
            self.answers.make(bytes, move || listing.answer(&snapshot, &query)).await
        };
        let reply = if filter.is_some() {
            make.await?
        } else {
            self.answers.shared(call, index, make).await?
        };
        let hash = hash.map(|hash| [("x-consul-contenthash", hash)]);
        Ok((hash, self.read_response(reply, index, freshness)).into_response())
    }

    async fn filter_services(
        &self,
        call: &Call,
        part: &CatalogScope,
    ) -> Result<Option<Readable>, ApiError> {
        match part {
            CatalogScope::Names | CatalogScope::All => self.filter(call, part.keys()).await,
            _ => call.may(Access::Read, part.keys()).await.map(|()| None),
        }
    }

    /// Brings this node's copy as far as is asked for.
    pub(super) async fn catch_up_services(
        &self,
        mode: ConsistencyMode,
    ) -> Result<Freshness, ApiError> {
        let services = &self.directory.services;
        services.loaded().await?;
        let caught_up = services.catch_up(&self.kv);
        let freshness = match mode {
            ConsistencyMode::Stale => Freshness::Stale,
            ConsistencyMode::Consistent => caught_up.await.map(|()| Freshness::Fresh)?,
            ConsistencyMode::Default => tokio::select! {
                biased;
                () = self.leaderless() => Freshness::LastKnown,
                ended = timeout(LEADER_TIMEOUT, caught_up) => match ended {
                    Ok(Ok(())) => Freshness::Fresh,
                    _ => Freshness::LastKnown,
                },
            },
        };
        if freshness == Freshness::LastKnown && self.directory.router.is_behind().await {
            return Err(behind_error());
        }
        Ok(freshness)
    }

    /// Whether it has waited.
    async fn wait_for_services(
        &self,
        call: &Call,
        listing: &CatalogQuery,
        part: &CatalogScope,
    ) -> Result<bool, ApiError> {
        let hash = || self.hash(call, listing, part);
        let is_seen = || call.query.has("hash") && hash().as_deref() == call.query.get("hash");
        if is_seen() {
            let mut wait = self.service_queries.begin(part, &call.query)?;
            while wait.changed().await && is_seen() {}
            return Ok(true);
        }
        let Some(mut wait) = self.service_queries.unless_new(part, &call.query)? else {
            return Ok(false);
        };
        // The index of a service moves with every node; only its own ones end the wait.
        let snapshot = || self.directory.snapshot(&call.agent, part);
        let mut before = matches!(part, CatalogScope::Service(_)).then(snapshot);
        while wait.changed().await && before.is_some_and(|before| snapshot().is_equivalent(&before))
        {
            // Not to keep old nodes in memory.
            before = Some(snapshot());
        }
        Ok(true)
    }

    fn hash(&self, call: &Call, listing: &CatalogQuery, part: &CatalogScope) -> Option<String> {
        let CatalogQuery::AgentService(_) = listing else { return None };
        listing.content_hash(&self.directory.snapshot(&call.agent, part))
    }
}

fn behind_error() -> ApiError {
    ApiError::new(503, "This node is behind its cluster; use another node")
}

/// A leader that has just died is still believed in for a while.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// About what an instance takes in an answer.
const ROW_BYTES: usize = 1024;
