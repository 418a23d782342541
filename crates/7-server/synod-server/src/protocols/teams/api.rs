//! `/synod/v1/teams`: a GET lists teams with their usage, and a POST creates, alters or deletes one.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use synod_api::etcd::Rejection;
use synod_api::etcd::service::Credentials;
use synod_base::readable::about;
use synod_base::teams::{self, JOB_SHARE_PREFIX, NAME_RULE};
use synod_client::{Consistency, Kv};
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_node::{Identity, RequestError};
use synod_protocol::objects::ObjectError;
use synod_protocol::{ApiGuard, Context, json_response};
use synod_routing::mesh::rules::team_denial_key;
use synod_state::auth::{Access, AuthRefusal, PasswordHash};
use synod_state::kv::Change as KeyChange;
use synod_tables::{MAX_PARTITIONS, QuotaTarget, TableError, Team, TeamReport, TeamState};
use tokio::time::{Instant, sleep};

use super::Teams;
use crate::methods::{get, post};
use crate::protocols::quotas::failed;
use crate::protocols::tls_keys::validity_of_identities;

struct TeamApi {
    guard: ApiGuard,
    passwords: Arc<Passwords>,
    teams: Arc<Teams>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Change {
    Create { name: String, password: String, quota_bytes: Quota, max_partitions: Option<u32> },
    Alter { name: String, quota_bytes: Quota, max_partitions: Option<u32> },
    Delete { name: String },
}

type Quota = Option<u64>;
type Answer<T = ()> = Result<T, ObjectError>;

pub(super) fn routes(context: &Context, teams: Arc<Teams>) -> axum::Router {
    let api =
        TeamApi { guard: ApiGuard::new(context), passwords: context.passwords.clone(), teams };
    let list = |api: State<Arc<TeamApi>>, request: Request| async move {
        json_response(api.list(request).await)
    };
    let change = |api: State<Arc<TeamApi>>, request: Request| async move {
        json_response(api.change(request).await)
    };
    axum::Router::new()
        .route("/synod/v1/teams", get(list).merge(post(change)))
        .with_state(Arc::new(api))
}

/// A team's members see it, and so does whoever may read all of Synod's own keys.
pub(super) fn is_visible(users: &AuthSnapshot, who: &Identity, team: &str) -> bool {
    users.allows(who, Access::Read, &teams::member_key(team))
}

pub(super) fn state_name(state: TeamState) -> &'static str {
    match state {
        TeamState::Creating => "creating",
        TeamState::Active => "active",
        TeamState::Deleting => "deleting",
    }
}

impl TeamApi {
    async fn list(&self, request: Request) -> Answer<Value> {
        let (who, _) = self.guard.identify(request).await?;
        if !self.teams.users.borrow().admits(&who) {
            return Err(RequestError::from(AuthRefusal::UserEmpty).into());
        }
        let survey =
            self.teams.router.survey_teams(Consistency::Linearizable).await.map_err(failed)?;
        let users = self.teams.users.borrow();
        let visible = survey.teams.iter().filter(|team| is_visible(&users, &who, &team.name));
        let teams = Vec::from_iter(visible.map(describe));
        Ok(
            json!({ "teams": teams, "member_of": users.team_of(&who), "warning": survey.file_error }),
        )
    }

    async fn change(self: &Arc<Self>, request: Request) -> Answer<Value> {
        let body = self.guard.admit_root(request).await?;
        let change = serde_json::from_slice(&body).map_err(|error| invalid(error.to_string()))?;
        let warning = match change {
            Change::Create { name, password, quota_bytes, max_partitions } => {
                check_name(&name)?;
                let max_partitions = check_partitions(max_partitions)?;
                let (api, password) = (self.clone(), self.hash(password).await?);
                // A client that leaves does not interrupt it.
                let task =
                    async move { api.create(&name, password, quota_bytes, max_partitions).await };
                let created = tokio::spawn(task).await;
                created.map_err(|error| {
                    ObjectError::new(StatusCode::GATEWAY_TIMEOUT, error.to_string())
                })??
            }
            Change::Alter { name, quota_bytes, max_partitions } => {
                self.alter(&name, quota_bytes, check_partitions(max_partitions)?).await?;
                None
            }
            Change::Delete { name } => {
                self.delete(&name).await?;
                self.valid_identities(&name).await.unwrap_or_else(|error| {
                    Some(format!("cannot check for mesh identities: {}", error.reason))
                })
            }
        };
        Ok(json!({ "warning": warning }))
    }

    /// Returns a warning if the team existed, and has only got its role and user back.
    async fn create(
        &self,
        name: &str,
        password: PasswordHash,
        quota: Option<u64>,
        max_partitions: Option<u32>,
    ) -> Answer<Option<String>> {
        let (teams, existing) = (&self.teams, self.find(name).await?);
        if let Some(team) = existing
            && (team.state != TeamState::Active || teams.has_role(name).await?)
        {
            return Err(taken(name, team.state));
        }
        let refused =
            |why: String| ObjectError::conflict(format!("cannot create team {name}: {why}"));
        if let Some(why) = teams.obstacle_to_members(name).await? {
            return Err(refused(why));
        }
        if existing.is_some() {
            self.alter(name, quota, max_partitions).await?;
            self.restore_members(name, password).await?;
            return Ok(Some(format!(
                "team {name} existed without its role, and keeps its data; repeat any further \
                 grants to that role, such as `synod mesh grant`"
            )));
        }
        let unavailable =
            |why| ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, format!("cannot check {why}"));
        let route = teams.any_route(name).await.map_err(unavailable)?;
        let other = route.or(teams.any_instance_id(name).await.map_err(unavailable)?);
        if let Some(object) = teams.any_object(name).await.map_err(unavailable)?.or(other) {
            return Err(refused(format!("its prefix is in use by {object}")));
        }
        if let Some(why) = self.valid_identities(name).await? {
            return Err(refused(why));
        }
        let max_partitions = max_partitions.unwrap_or(DEFAULT_PARTITIONS);
        let team = match teams.router.add_team(name, quota, max_partitions).await {
            Err(TableError::Exists(_)) => return Err(taken(name, TeamState::Creating)),
            added => added.map_err(failed)?,
        };
        self.activate(name, team, password).await.map_err(|why| {
            let why =
                format!("team {name} may be incomplete: {why}; delete it, and create it again");
            ObjectError::new(StatusCode::GATEWAY_TIMEOUT, why)
        })?;
        Ok(None)
    }

    /// The team stays active meanwhile, because the remedy for an interrupted creation deletes its data.
    async fn restore_members(&self, name: &str, password: PasswordHash) -> Answer {
        self.teams.add_members(name, password).await.map_err(|error| {
            let why = format!(
                "the role {} and the user {name} may be incomplete: {error}; delete both, and \
                 repeat this",
                teams::role(name)
            );
            ObjectError::new(StatusCode::GATEWAY_TIMEOUT, why)
        })
    }

    /// Describes the unexpired mesh identities with the team's prefix, if there may be any.
    async fn valid_identities(&self, name: &str) -> Answer<Option<String>> {
        let now_ms = self.teams.kv.node().clock().now_ms();
        let validity = validity_of_identities(&self.teams.router, name, now_ms).await?;
        Ok(validity.map(|validity| {
            format!(
                "mesh identities that start with {} stay valid for up to {}, and the name is taken \
                 until then; `synod mesh rotate --revoke` ends them at once",
                teams::prefix(name),
                about(validity)
            )
        }))
    }

    async fn activate(&self, name: &str, team: Team, password: PasswordHash) -> Result<(), String> {
        let teams = &self.teams;
        let share = KeyChange::new().put(format!("{JOB_SHARE_PREFIX}{}", teams::prefix(name)), "");
        // The identities of an earlier team with this name have expired or are revoked.
        let change = share.delete(team_denial_key(name));
        teams.kv.txn(change.into_txn()).await.map_err(|error| error.to_string())?;
        teams.add_members(name, password).await.map_err(|error| error.to_string())?;
        let activated =
            teams.router.change_team(name, team.id, |team| team.state = TeamState::Active);
        activated.await.map_err(|error| error.to_string())
    }

    async fn alter(&self, name: &str, quota: Option<u64>, max_partitions: Option<u32>) -> Answer {
        let (router, team) =
            (&self.teams.router, self.find(name).await?.ok_or_else(|| missing(name))?);
        let altered = async {
            if quota.is_some() {
                router.set_quota(&QuotaTarget::Team(name.into()), quota).await?;
            }
            let change = |team: &mut Team| {
                team.max_partitions = max_partitions.unwrap_or(team.max_partitions)
            };
            router.change_team(name, team.id, change).await
        };
        match altered.await {
            Err(TableError::NoSuchTable(_)) => Err(missing(name)),
            result => result.map_err(failed),
        }
    }

    /// The leader deletes the objects, so that goes on if this node or its client stops.
    async fn delete(&self, name: &str) -> Answer {
        let team = self.find(name).await?.ok_or_else(|| missing(name))?;
        match self
            .teams
            .router
            .change_team(name, team.id, |team| team.state = TeamState::Deleting)
            .await
        {
            // Its deletion has already begun.
            Ok(()) | Err(TableError::NoSuchTable(_)) => {}
            Err(error) => return Err(failed(error)),
        }
        // The leader does this too, but it may be busy with another team.
        if let Err(why) = self.teams.revoke_access(name).await {
            tracing::warn!("the deletion of team {name} continues in the background: {why}");
        }
        let deadline = Instant::now() + DELETION_WAIT;
        while Instant::now() < deadline {
            // A read that fails is repeated, and the answer below covers the last one.
            if self.find(name).await.is_ok_and(|found| found.is_none_or(|now| now.id != team.id)) {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        let why = format!(
            "the deletion of team {name} continues in the background; see `synod teams list`, and \
             `synod doctor` if it does not end"
        );
        Err(ObjectError::new(StatusCode::GATEWAY_TIMEOUT, why))
    }

    async fn find(&self, name: &str) -> Answer<Option<Team>> {
        check_name(name)?;
        let found = self.teams.router.team(name, Consistency::Linearizable).await;
        Ok(found.map_err(failed)?.map(|(team, _)| team))
    }

    async fn hash(&self, password: String) -> Answer<PasswordHash> {
        if password.is_empty() {
            return Err(invalid(WRONG_LENGTH));
        }
        self.passwords.hash(password).await.map_err(|rejection| match rejection {
            Rejection::PasswordTooLong => invalid(WRONG_LENGTH),
            _ => RequestError::Overloaded.into(),
        })
    }
}

fn describe(TeamReport { name, team, quota_bytes, usage, .. }: &TeamReport) -> Value {
    json!({
        "name": name, "state": state_name(team.state), "prefix": teams::prefix(name),
        "used_bytes": usage.bytes(), "quota_bytes": quota_bytes,
        "partitions": usage.partitions, "max_partitions": team.max_partitions,
        "bytes_by_kind": Value::from_iter(usage.by_kind()),
    })
}

fn check_name(name: &str) -> Answer {
    if !teams::is_valid_name(name) {
        return Err(invalid(format!("a team's name must have {NAME_RULE}")));
    }
    match SPECIAL_USERS.contains(&name) {
        true => Err(invalid(format!(
            "a team cannot be named {name}, because that user has a special meaning"
        ))),
        false => Ok(()),
    }
}

fn check_partitions(count: Option<u32>) -> Answer<Option<u32>> {
    match count.is_some_and(|count| count as usize > MAX_PARTITIONS) {
        true => Err(invalid(format!("a cluster has at most {MAX_PARTITIONS} partitions"))),
        false => Ok(count),
    }
}

fn taken(name: &str, state: TeamState) -> ObjectError {
    ObjectError::conflict(match state {
        TeamState::Active => format!("team {name} already exists"),
        TeamState::Creating => {
            format!("team {name} is being created; if that was interrupted, delete it")
        }
        TeamState::Deleting => format!("team {name} is still being deleted"),
    })
}

fn missing(name: &str) -> ObjectError {
    ObjectError::new(StatusCode::NOT_FOUND, format!("team {name} does not exist"))
}

fn invalid(why: impl Into<String>) -> ObjectError {
    ObjectError::new(StatusCode::BAD_REQUEST, why)
}

/// Root, Redis clients that give no name, and DNS queries have the rights of these.
const SPECIAL_USERS: [&str; 3] = ["root", "default", "dns"];
const DEFAULT_PARTITIONS: u32 = 256;
const DELETION_WAIT: Duration = Duration::from_secs(50);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const WRONG_LENGTH: &str = "a password must have 1 to 72 bytes";
