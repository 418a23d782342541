//! A connection of a team: its move to the team's service, the team's quota, and what teams cannot do.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use synod_resp::Reply;
use synod_resp::commands::{self, GROWS, SCRIPT, Spec};
use synod_resp::partition::Batch;

use super::{Session, Words, size_of_words};
use crate::partition_client::CommandError;
use crate::teams::Team;
use crate::{RedisService, locked};

impl Session<'_> {
    /// Selects the Redis of the user that has just logged in or out. The connection closes if that fails.
    pub(super) async fn follow_login(&mut self) -> Result<(), CommandError> {
        let shared = self.shared_service.clone();
        let service = match self.host.team().map(str::to_owned) {
            None => shared,
            Some(name) => {
                let team = Team::find(&shared.router, &name).await;
                let team = team.inspect_err(|_| self.is_closing = true)?;
                locked(&shared.teams).get(&shared, team)
            }
        };
        if !Arc::ptr_eq(&service, &self.service) {
            self.move_to(service);
        }
        Ok(())
    }

    fn move_to(&mut self, service: Arc<RedisService>) {
        // Only a closed connection tells a client that it gets no further messages or invalidations.
        self.is_closing |= self.is_monitor
            || self.tracking.is_some()
            || self.topics.iter().any(|names| !names.is_empty());
        self.end();
        if !self.watched.is_empty() {
            self.fail_next_exec();
        }
        self.loaded_scripts.clear();
        self.client = service.connections.move_to_team(&self.client, service.team_id());
        service.traffic.connections.fetch_add(1, Relaxed);
        self.connection.traffic = service.traffic.clone();
        self.service = service;
    }

    /// Marks the batch if the team has no room for what it may add. The leader then refuses the same commands
    /// as above `maxmemory`, so a script can still delete.
    pub(super) async fn apply_team_quota(&mut self, batch: &mut Batch) {
        let may_add = |words: &&Words| {
            commands::find(words)
                .is_ok_and(|spec| spec.is(GROWS | SCRIPT) || spec.name == "script|load")
        };
        let bytes: usize =
            batch.commands.iter().filter(may_add).map(|words| size_of_words(words)).sum();
        let service = &self.service;
        batch.exceeds_team_quota = bytes > 0
            && service.router.check_quota(service.table_name(), bytes as u64).await.is_err();
    }
}

/// Refuses the commands that only the shared Redis has.
pub(super) fn check_command(spec: &Spec) -> Result<(), Reply> {
    let why = match spec.name {
        "synod.sync" | "synod.seen" | "synod.await" => "cannot be linked to other sites",
        name if name == "synod.apply" || name.starts_with("synod.move") => {
            "cannot be moved while it is in use; copy the keys with `synod import redis`"
        }
        // A file on the node would not count for the quota, and would outlast the team.
        "save" | "bgsave" => "has no RDB file on the server; download one with `redis-cli --rdb`",
        _ => return Ok(()),
    };
    Err(Reply::error(format!("ERR a team's Redis {why}")))
}
