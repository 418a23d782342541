//! A team's own Redis: which table it is, and the services of the teams that have logged in at this node.
//!
//! A name can pass to a new team at any time. So a service belongs to a team's ID, and uses a table only
//! after the catalog has confirmed that the table is that team's.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use synod_base::{GroupId, teams};
use synod_client::Consistency;
use synod_tables::{Router, Table, TableError, TeamState};

use crate::RedisService;

/// The team that a service is for.
pub(crate) struct Team {
    pub id: u32,
    pub name: String,
    pub table_name: String,
    table_id: OnceLock<GroupId>,
}

impl Team {
    /// Reads this node's copy of the catalog, which is at least as new as its users. It needs no leader.
    pub async fn find(router: &Router, name: &str) -> Result<Team, TableError> {
        let id = id_of(router, name, Consistency::Serializable).await?;
        Ok(Team {
            id: id.ok_or_else(|| deleted(name))?,
            name: name.to_owned(),
            table_name: teams::redis_table(name),
            table_id: OnceLock::new(),
        })
    }

    /// Whether this is known to be its table.
    pub fn owns(&self, table: &Table) -> bool {
        self.table_id.get() == Some(&table.id())
    }

    /// Reads its table from the catalog. The cached one may be that of an earlier team.
    pub async fn read_table(&self, router: &Router) -> Result<Arc<Table>, TableError> {
        let table = router.keyspace_named(&self.table_name, true).await;
        // A team that still exists afterwards had the name when the table was read.
        if id_of(router, &self.name, Consistency::Linearizable).await? != Some(self.id) {
            return Err(deleted(&self.name));
        }
        let table = table?;
        self.table_id.get_or_init(|| table.id());
        Ok(table)
    }
}

/// The ID of the team that has this name, unless it is being deleted. A later team has a greater one.
async fn id_of(
    router: &Router,
    name: &str,
    consistency: Consistency,
) -> Result<Option<u32>, TableError> {
    let team = router.team(name, consistency).await?.map(|(team, _)| team);
    Ok(team.filter(|team| team.state != TeamState::Deleting).map(|team| team.id))
}

fn deleted(name: &str) -> TableError {
    TableError::Forbidden(format!("the team {name} has been deleted"))
}

#[derive(Default)]
pub(crate) struct TeamServices {
    by_id: BTreeMap<u32, Arc<RedisService>>,
    /// The commands of the services that were removed.
    past_commands: u64,
}

impl TeamServices {
    /// Starts the team's service on its first use.
    pub fn get(&mut self, shared: &RedisService, team: Team) -> Arc<RedisService> {
        if let Some(service) = self.by_id.get(&team.id) {
            return service.clone();
        }
        // This node may have seen the name's deletion and reuse as one change of the users.
        self.retain(|other| other.name != team.name || other.id > team.id);
        self.by_id.entry(team.id).or_insert(shared.for_team(team)).clone()
    }

    /// Forgets all other teams. Their memory is freed when their last connection has closed.
    pub fn retain(&mut self, exists: impl Fn(&Team) -> bool) {
        let is_gone =
            |_: &u32, own: &mut Arc<RedisService>| !own.team.as_ref().is_some_and(&exists);
        for (_, gone) in self.by_id.extract_if(.., is_gone) {
            self.past_commands += gone.traffic.commands.load(Relaxed);
        }
    }

    /// The commands of all teams since the node started.
    pub fn commands(&self) -> u64 {
        let current = self.by_id.values().map(|service| service.traffic.commands.load(Relaxed));
        self.past_commands + current.sum::<u64>()
    }
}
