//! Decides whether history may be compacted without `--keep-history`.
//!
//! etcd's clients may rely on all history until they compact it. But Consul's keys, services, tasks and
//! gateways write below `synod/`, and nobody compacts for them. A compaction applies to all keys, so it is
//! allowed only while the store has no others.

use std::time::Duration;

use synod_base::Revision;
use synod_client::{ClientError, Consistency, Kv};
use synod_request::WatchSpec;
use synod_request::kv::{KeyRange, RangeRequest};

#[derive(Default)]
pub(super) struct OwnHistory {
    /// A client's key was found with this compacted revision. Only a compaction can change that.
    refused_at: Option<Revision>,
}

impl OwnHistory {
    pub const KEPT_FOR: Duration = Duration::from_hours(1);

    /// Whether a client's key is known to keep all history after this compacted revision.
    pub fn is_refused(&self, compacted: Revision) -> bool {
        self.refused_at == Some(compacted)
    }

    /// How far towards `wanted` to compact now.
    pub async fn limit(
        &mut self,
        kv: &impl Kv,
        compacted: Revision,
        wanted: Revision,
    ) -> Result<Option<Revision>, ClientError> {
        if wanted.0 - compacted.0 < MIN_REVISIONS || self.is_refused(compacted) {
            return Ok(None);
        }
        let last = wanted.min(Revision(compacted.0 + MAX_REVISIONS));
        if has_only_own_keys(kv, compacted.next(), last).await? {
            return Ok(Some(last));
        }
        if self.refused_at.replace(compacted).is_none() {
            tracing::warn!(
                "key history grows until a client compacts it, because there are keys outside \
                 {PREFIX}; set --keep-history to compact it automatically"
            );
        }
        Ok(None)
    }
}

/// Both now, and in the events of these revisions.
async fn has_only_own_keys(
    kv: &impl Kv,
    first: Revision,
    last: Revision,
) -> Result<bool, ClientError> {
    let all = KeyRange { key: "\0".into(), range_end: "\0".into() };
    let own = KeyRange::prefix(PREFIX);
    let before = KeyRange { range_end: own.key, ..all.clone() };
    for range in [before, KeyRange { key: own.range_end, ..all.clone() }] {
        let request = RangeRequest { range, count_only: true, ..RangeRequest::default() };
        if kv.range(request, Consistency::Linearizable).await?.1.count > 0 {
            return Ok(false);
        }
    }
    let spec = WatchSpec { range: all, start_revision: first, ..WatchSpec::default() };
    let mut watcher = kv.watch(spec).await?;
    loop {
        let events = watcher.next().await?.events;
        if events.iter().any(|one| !one.event.kv.key.starts_with(PREFIX.as_bytes())) {
            return Ok(false);
        } else if events.last().is_some_and(|one| one.event.kv.mod_revision >= last) {
            return Ok(true);
        }
    }
}

const PREFIX: &str = "synod/";

/// A shorter history costs little, so a quiet store keeps all of it.
const MIN_REVISIONS: i64 = 10_000;

/// Their events must be read within one round.
const MAX_REVISIONS: i64 = 5_000_000;

#[cfg(test)]
mod tests {
    use synod_client::Embedded;
    use synod_request::kv::{DeleteRangeRequest, PutRequest};

    use super::*;
    use crate::{Server, ServerOptions};

    #[tokio::test]
    async fn a_live_or_deleted_key_of_a_client_prevents_the_compaction() {
        let directory = tempfile::tempdir().unwrap();
        let server = Server::start(ServerOptions::new(directory.path(), "n1")).unwrap();
        assert!(server.wait_ready(Duration::from_secs(60)));
        let kv = Embedded::new(server.node().clone());
        let put = async |key: &'static str| {
            let request = PutRequest { key: key.into(), ..PutRequest::default() };
            kv.put(request).await.unwrap().0.revision
        };
        let is_allowed = async |first, last| has_only_own_keys(&kv, first, last).await.unwrap();
        assert!(is_allowed(Revision(1), put("synod/own").await).await);
        for key in ["synod", "synod0"] {
            let (created, next) = (put(key).await, put("synod/own").await);
            assert!(!is_allowed(next, next).await);
            let request = DeleteRangeRequest { range: KeyRange::one(key), prev_kv: false };
            kv.delete(request).await.unwrap();
            let last = put("synod/own").await;
            assert!(!is_allowed(created, last).await && is_allowed(last, last).await);
        }
    }
}
