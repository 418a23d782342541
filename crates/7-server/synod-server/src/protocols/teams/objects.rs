//! Finds and deletes the objects of a team, kind by kind.
//!
//! Every step may be repeated on any node. A node that was paused must not delete what a later team with the
//! same name has stored. So a deletion either is conditional on the team's record, or names objects that were
//! listed before the record was found unchanged.

use std::fmt::Display;

use synod_api::consul::services::teams_of_ids;
use synod_api::consul::store::{Session, keys};
use synod_base::Revision;
use synod_base::teams::{self, KINDS, Kind, Storage};
use synod_client::{Consistency, Kv};
use synod_files::objects::DRAFT_PREFIX;
use synod_files::{FileError, FileInfo, List};
use synod_jobs::cluster::{JobId, names};
use synod_protocol::outside::GateState;
use synod_registry::Registry;
use synod_routing::mesh::rules::{action, team_denial_key};
use synod_routing::route::Route;
use synod_routing::store::RouteStore;
use synod_routing::table::RouteTable;
use synod_state::kv::{Change, KeyRange, KeyValue, RangeRequest};
use synod_tables::{TEAM_PREFIX, TeamState};
use synod_worker::{JOBS_PAUSED_KEY, cancel_job, unfinished_jobs_using};

use super::Teams;
use crate::protocols::tls_keys::validity_of_identities;

/// A team in the state `Deleting`, whose record does not change any more.
pub(super) struct Deletion<'a> {
    teams: &'a Teams,
    name: &'a str,
    id: u32,
    revision: Revision,
}

impl Teams {
    /// Describes an object with the team's prefix, if there is one. The catalog checks its own records.
    pub(super) async fn any_object(&self, team: &str) -> Result<Option<String>, String> {
        if let Some(id) = self.jobs(team).await?.first() {
            return Ok(Some(format!("the job {id}")));
        }
        for kind in KINDS {
            if kind.storage != Storage::MeshRules
                && let Some(first) =
                    self.read(KeyRange::prefix(kind.keys_of(team)), 1).await?.first()
            {
                return Ok(Some(format!("the key {}", first.key.escape_ascii())));
            }
            let found = match kind.storage {
                Storage::OnlyKeys | Storage::Table(_) | Storage::Redis => None,
                Storage::Coordinator => {
                    let ids =
                        self.broker.ids_of_team(team).await.map_err(|code| failed(kind, code))?;
                    let groups = ids.groups.iter().map(|id| format!("the consumer group {id}"));
                    groups
                        .chain(ids.txns.iter().map(|id| format!("the transactional ID {id}")))
                        .next()
                }
                Storage::Files => self.any_file(team).await.map_err(|error| failed(kind, error))?,
                Storage::ConsulSessions => self
                    .sessions(team)
                    .await?
                    .first()
                    .map(|session| format!("the Consul session {}", session.id)),
                Storage::MeshRules => self
                    .mesh_rules(kind, team)
                    .await?
                    .first()
                    .map(|rule| format!("the mesh rule {}", rule.key.escape_ascii())),
            };
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// `None` unless this team is being deleted.
    pub(super) async fn deletion<'a>(
        &'a self,
        name: &'a str,
    ) -> Result<Option<Deletion<'a>>, String> {
        let found = self.router.team(name, Consistency::Linearizable).await;
        let found = found.map_err(|error| error.to_string())?;
        let found = found.filter(|(team, _)| team.state == TeamState::Deleting);
        Ok(found.map(|(team, revision)| Deletion { teams: self, name, id: team.id, revision }))
    }

    /// The first step of a deletion. It does nothing unless this team is being deleted.
    pub(super) async fn revoke_access(&self, name: &str) -> Result<(), String> {
        let Some(deletion) = self.deletion(name).await? else { return Ok(()) };
        deletion.revoke_access().await?;
        deletion.deny_identities().await
    }

    /// A job's rights are checked only when it is submitted, so each of these could reach the objects of
    /// the next team with this name.
    async fn jobs(&self, team: &str) -> Result<Vec<JobId>, String> {
        unfinished_jobs_using(&self.kv, team).await.map_err(|error| format!("the jobs: {error}"))
    }

    async fn any_file(&self, team: &str) -> Result<Option<String>, FileError> {
        Ok(match self.some_files(team).await?.first() {
            Some(file) => Some(format!("the file {}", file.path)),
            None => self.buckets(team).await?.first().map(|name| format!("the bucket {name}")),
        })
    }

    /// One page, which is empty only if there are none.
    async fn some_files(&self, team: &str) -> Result<Vec<FileInfo>, FileError> {
        for prefix in ["", DRAFT_PREFIX].map(|start| format!("{start}{}", teams::prefix(team))) {
            let page = self.files.list_with_markers(List { prefix, ..List::below("") }).await?;
            if !page.files.is_empty() {
                return Ok(page.files);
            }
        }
        Ok(Vec::new())
    }

    async fn buckets(&self, team: &str) -> Result<Vec<String>, FileError> {
        let names = self.files.objects().buckets().await?.into_iter().map(|bucket| bucket.name);
        Ok(names.filter(|name| teams::owner(name.as_bytes()) == Some(team)).collect())
    }

    async fn sessions(&self, team: &str) -> Result<Vec<Session>, String> {
        let all = self.read(keys::sessions(), 0).await?;
        Ok(all
            .iter()
            .filter_map(Session::decode)
            .filter(|session| session.team.as_deref() == Some(team))
            .collect())
    }

    /// The keys that name one of the team's services as callee or caller, except for denials. Those outlast
    /// the team as its identities do, which a wider rule would otherwise admit.
    async fn mesh_rules(&self, kind: Kind, team: &str) -> Result<Vec<KeyValue>, String> {
        let mut rules = self.read(KeyRange::prefix(kind.key_prefix), 0).await?;
        rules.retain(|rule| {
            let names = &rule.key[kind.key_prefix.len()..];
            let is_denial = names.contains(&b'/') && rule.value != action(true);
            !is_denial
                && names.split(|byte| *byte == b'/').any(|name| teams::owner(name) == Some(team))
        });
        Ok(rules)
    }

    /// Describes a route that uses a service or a file with the team's prefix. Routes stay when a team is
    /// deleted, because they are the operator's file, and a new team must not get their requests.
    pub(super) async fn any_route(&self, team: &str) -> Result<Option<String>, String> {
        let current = RouteStore::new(&self.kv).current().await;
        let text = current.map_err(|error| format!("the routes: {error}"))?.text;
        let table = RouteTable::parse(&text).map_err(|error| format!("the routes: {error}"))?;
        let uses_team = |route: &&Route| {
            route.services_and_files().any(|name| teams::owner(name.as_bytes()) == Some(team))
        };
        let found = table.routes().iter().find(uses_team);
        Ok(found.map(|route| format!("the gateway's route {}", route.name)))
    }

    /// Describes an instance that has the team's prefix in its ID or in that of a check. Once the team
    /// exists, Consul's API finds such IDs only in the team's services.
    pub(super) async fn any_instance_id(&self, team: &str) -> Result<Option<String>, String> {
        let view = Registry::new(&self.kv).view().await;
        Ok(view.map_err(|error| format!("the services: {error}"))?.read(|catalog| {
            let mut instances = catalog.instances().map(|record| &record.instance);
            let found = instances.find(|instance| teams_of_ids(instance).any(|of| of == team))?;
            Some(format!("an ID of the instance {} of {}", found.id, found.service))
        }))
    }

    /// The limit 0 stands for all.
    async fn read(&self, range: KeyRange, limit: i64) -> Result<Vec<KeyValue>, String> {
        let request = RangeRequest { range, limit, ..RangeRequest::default() };
        let found = self.kv.range(request, Consistency::Linearizable).await;
        Ok(found.map_err(|error| format!("cannot read keys: {error}"))?.1.kvs)
    }
}

impl Deletion<'_> {
    /// Ends the access of the team's users, and of all others who were granted some of its objects.
    async fn revoke_access(&self) -> Result<(), String> {
        let failed = |error| format!("cannot revoke its rights: {error}");
        for command in self.teams.revocations(self.name).await.map_err(failed)? {
            self.confirm().await?;
            self.teams.revoke(command).await.map_err(failed)?;
        }
        Ok(())
    }

    /// Keeps the mesh's rules with `*` from admitting the team's identities. It must follow `revoke_access`,
    /// after which the team gets no more of them.
    async fn deny_identities(&self) -> Result<(), String> {
        let Teams { kv, router, .. } = self.teams;
        let failed = |why: String| format!("cannot deny its mesh identities: {why}");
        let now_ms = kv.node().clock().now_ms();
        let validity = validity_of_identities(router, self.name, now_ms).await;
        if validity.map_err(|error| failed(error.reason))?.is_some() {
            let key = team_denial_key(self.name);
            let if_absent = self.guarded().if_created_at(key.clone(), Revision(0));
            let change = if_absent.put(key, action(false));
            kv.txn(change.into_txn()).await.map_err(|error| failed(error.to_string()))?;
        }
        Ok(())
    }

    /// Deletes all objects, and then frees the name. It fails while some are still ending.
    pub async fn finish(&self) -> Result<(), String> {
        self.revoke_access().await?;
        // The denial may need the space that the next steps free.
        let denied = self.deny_identities().await;
        // The data is deleted even while jobs cannot end, for example in a full store. Their records stay
        // until then, because the coordinator needs them to remove temporary files.
        let jobs_ended = self.end_jobs().await;
        for kind in KINDS {
            if jobs_ended.is_err() && kind.key_prefix.starts_with(names::PREFIX) {
                continue;
            }
            self.delete_stored(kind).await.map_err(|why| failed(kind, why))?;
            if kind.storage != Storage::MeshRules {
                let change = self.guarded().delete_prefix(kind.keys_of(self.name));
                self.teams.kv.txn(change.into_txn()).await.map_err(|error| failed(kind, error))?;
            }
        }
        denied.and(jobs_ended)?;
        if let Some(object) = self.teams.any_object(self.name).await? {
            return Err(format!("the team still has {object}"));
        }
        self.teams.router.remove_team(self.name, self.id).await.map_err(|error| error.to_string())
    }

    /// Cancels all jobs that use the team's objects. It succeeds only if there were none left.
    async fn end_jobs(&self) -> Result<(), String> {
        self.remove_jobs_of_copy().await?;
        let jobs = self.teams.jobs(self.name).await?;
        let Some(first) = jobs.first() else { return Ok(()) };
        self.confirm().await?;
        for id in &jobs {
            let canceled = cancel_job(&self.teams.kv, id).await;
            canceled.map_err(|error| format!("cannot cancel the job {id}: {error}"))?;
        }
        Err(format!("the job {first} is canceled, but no worker has ended it yet"))
    }

    /// A restored copy has no worker that could end a job, and must leave the temporary files of its original
    /// alone. So it deletes the jobs' records. After a promotion, the changes have no effect.
    async fn remove_jobs_of_copy(&self) -> Result<(), String> {
        let Teams { kv, outside, .. } = self.teams;
        if outside.state() != GateState::Copy {
            return Ok(());
        }
        let failed = |error| format!("cannot remove its jobs: {error}");
        let (_, paused) = kv.get(JOBS_PAUSED_KEY).await.map_err(failed)?;
        let Some(paused) = paused else { return Ok(()) };
        for id in self.teams.jobs(self.name).await? {
            let if_paused = self.guarded().if_created_at(JOBS_PAUSED_KEY, paused.create_revision);
            let change = if_paused.delete_prefix(id.prefix()).delete_prefix(id.files_prefix());
            kv.txn(change.into_txn()).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn delete_stored(&self, kind: Kind) -> Result<(), String> {
        let Teams { kv, router, broker, .. } = self.teams;
        match kind.storage {
            Storage::OnlyKeys => Ok(()),
            Storage::Table(_) | Storage::Redis => {
                router.remove_team_tables(self.name, self.id).await.map_err(text)
            }
            Storage::Coordinator => {
                let ids = broker.ids_of_team(self.name).await.map_err(text)?;
                self.confirm().await?;
                broker.forget_ids(ids).await.map_err(text)
            }
            Storage::Files => self.delete_files().await,
            // The leader then releases their locks, and deletes their records.
            Storage::ConsulSessions => {
                let sessions = self.teams.sessions(self.name).await?;
                self.confirm().await?;
                for session in sessions {
                    kv.txn(session.invalidate_txn()).await.map_err(text)?;
                }
                Ok(())
            }
            Storage::MeshRules => {
                for KeyValue { key, mod_revision, .. } in
                    self.teams.mesh_rules(kind, self.name).await?
                {
                    let change = self.guarded().if_unchanged(key.clone(), mod_revision).delete(key);
                    kv.txn(change.into_txn()).await.map_err(text)?;
                }
                Ok(())
            }
        }
    }

    async fn delete_files(&self) -> Result<(), String> {
        loop {
            let files = self.teams.some_files(self.name).await.map_err(text)?;
            if files.is_empty() {
                break;
            }
            self.confirm().await?;
            self.teams.files.remove_versions(&files).await.map_err(text)?;
        }
        for bucket in self.teams.buckets(self.name).await.map_err(text)? {
            self.confirm().await?;
            self.teams.files.objects().delete_bucket(&bucket).await.map_err(text)?;
        }
        self.abort_uploads_of_drafts().await
    }

    /// The uploads of an interrupted restore are in no bucket, whose deletion would abort them.
    async fn abort_uploads_of_drafts(&self) -> Result<(), String> {
        let objects = self.teams.files.objects();
        let drafts = format!("{DRAFT_PREFIX}{}", teams::prefix(self.name));
        loop {
            let open = match objects.multiparts(&drafts, None, 1).await {
                // The cluster has never had a file.
                Err(FileError::NoBucket(_)) => None,
                found => found.map_err(text)?.pop(),
            };
            let Some(open) = open else { return Ok(()) };
            self.confirm().await?;
            objects.abort_multipart(&open.upload).await.map_err(text)?;
        }
    }

    fn guarded(&self) -> Change {
        Change::new().if_unchanged(format!("{TEAM_PREFIX}{}", self.name), self.revision)
    }

    async fn confirm(&self) -> Result<(), String> {
        match self.teams.deletion(self.name).await? {
            Some(now) if now.id == self.id => Ok(()),
            _ => Err("another node has finished the deletion".into()),
        }
    }
}

fn failed(kind: Kind, error: impl Display) -> String {
    format!("its {}: {error}", kind.name)
}

fn text(error: impl Display) -> String {
    error.to_string()
}
