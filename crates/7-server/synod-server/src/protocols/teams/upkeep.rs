//! The background work for teams. A cluster without teams does none.
//!
//! Every node surveys their usage, because it limits their keys. The leader of the coordination group also
//! publishes that as metrics, purges the deleted tables that no longer fit, and finishes deletions.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use synod_base::{Backoff, Revision, lock};
use synod_client::background::LoopStatus;
use synod_client::mirror::{self, Mirror};
use synod_client::single_node::while_leader;
use synod_protocol::{Context, Service};
use synod_request::groups::SMALL_CLUSTER_MEMBERS;
use synod_state::kv::{Event, EventKind, KeyRange, KeyValue};
use synod_tables::{TEAM_PREFIX, TeamReport, TeamState, TeamSurvey};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Teams;

/// The revision of each team's record.
#[derive(Clone, Default, PartialEq)]
struct Revisions(BTreeMap<Bytes, Revision>);

/// It is empty except on the leader, so each team has one series in the cluster.
#[derive(Clone, Debug, Default)]
struct TeamMetrics(Arc<Mutex<Vec<TeamReport>>>);

pub(super) fn add_to(service: Service, context: &Context, teams: Arc<Teams>) -> Service {
    let metrics = TeamMetrics::default();
    context.metrics.with(|all| all.register_collector(Box::new(metrics.clone())));
    service.with_internal_loop(context, "teams", async move {
        let records = Mirror::start(&teams.kv, KeyRange::prefix(TEAM_PREFIX));
        records.wait_for(|all: &Revisions| (!all.0.is_empty()).then_some(())).await;
        let surveys = watch::Sender::new(TeamSurvey::default());
        let lead = async {
            loop {
                let duties = async {
                    tokio::join!(
                        teams.finish_deletions(&records),
                        teams.use_surveys(&surveys, &metrics)
                    )
                };
                while_leader(teams.kv.node(), Box::pin(duties)).await;
                lock(&metrics.0).clear();
            }
        };
        tokio::join!(Box::pin(teams.keep_surveying(&records, &surveys)), lead);
    })
}

impl Teams {
    async fn keep_surveying(
        &self,
        records: &Mirror<Revisions>,
        surveys: &watch::Sender<TeamSurvey>,
    ) {
        let status = LoopStatus::new("team-usage");
        loop {
            let seen = records.read(Revisions::clone);
            let survey = {
                let _attempt = status.long_attempt();
                self.router.limit_team_keys().await
            };
            let is_idle = seen.0.is_empty() && survey.is_ok();
            match survey {
                Ok(survey) => {
                    status.record(survey.file_error.as_ref().map_or(Ok(()), Err));
                    surveys.send_replace(survey);
                }
                Err(error) => status.fail(error),
            }
            // A survey asks every member, so a large cluster makes fewer.
            let factor = self.router.member_count().await.div_ceil(SMALL_CLUSTER_MEMBERS).max(1);
            match is_idle {
                true => changed(records, &seen).await,
                false => {
                    drop(timeout(SURVEY_INTERVAL * factor as u32, changed(records, &seen)).await)
                }
            }
        }
    }

    async fn use_surveys(&self, surveys: &watch::Sender<TeamSurvey>, metrics: &TeamMetrics) {
        let (status, mut surveys) = (LoopStatus::new("team-purges"), surveys.subscribe());
        while surveys.changed().await.is_ok() {
            let survey = surveys.borrow_and_update().clone();
            lock(&metrics.0).clone_from(&survey.teams);
            let _attempt = status.long_attempt();
            status.record(self.router.purge_beyond_limits(&survey).await);
        }
    }

    async fn finish_deletions(&self, records: &Mirror<Revisions>) {
        let (status, mut backoff) = (LoopStatus::new("team-deletions"), BACKOFF);
        loop {
            let seen = records.read(Revisions::clone);
            // The number of a team's files has no limit, so neither has this attempt.
            if status.record(Box::pin(self.finish_all()).await).is_some() {
                backoff = BACKOFF;
                changed(records, &seen).await;
            } else {
                sleep(backoff.next_delay()).await;
            }
        }
    }

    /// A team that cannot be deleted now does not hold up the others.
    async fn finish_all(&self) -> Result<(), String> {
        let mut result = Ok(());
        for (name, team) in self.router.teams().await.map_err(|error| error.to_string())? {
            if team.state == TeamState::Deleting
                && let Some(deletion) = self.deletion(&name).await?
                && let Err(why) = deletion.finish().await
            {
                result = Err(format!("cannot finish the deletion of team {name}: {why}"));
            }
        }
        result
    }
}

async fn changed(records: &Mirror<Revisions>, seen: &Revisions) {
    records.wait_for(|now| (now != seen).then_some(())).await;
}

impl mirror::Records for Revisions {
    fn load(_: Revision, keys: Vec<KeyValue>) -> Self {
        Revisions(keys.into_iter().map(|record| (record.key, record.mod_revision)).collect())
    }

    fn apply(&mut self, Event { kind, kv }: Event) {
        match kind {
            EventKind::Put => self.0.insert(kv.key, kv.mod_revision),
            EventKind::Delete => self.0.remove(&kv.key),
        };
    }
}

impl Collector for TeamMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let teams = lock(&self.0).clone();
        if teams.is_empty() {
            return Ok(());
        }
        let help = "The size of one replica of a team's data, by kind.";
        let mut family = encoder.encode_descriptor("synod_team_used_bytes", help, None, Gauge)?;
        for team in &teams {
            for (kind, bytes) in team.usage.by_kind() {
                // No valid name needs escaping.
                let labels = [("team", team.name.as_str()), ("kind", kind)];
                family.encode_family(&labels)?.encode_gauge(&(bytes as f64))?;
            }
        }
        let mut encode =
            |name: &str, help: &str, value: fn(&TeamReport) -> Option<u64>| -> fmt::Result {
                let mut family = encoder.encode_descriptor(name, help, None, Gauge)?;
                for (team, value) in
                    teams.iter().filter_map(|team| Some((team.name.as_str(), value(team)?)))
                {
                    family.encode_family(&[("team", team)])?.encode_gauge(&(value as f64))?;
                }
                Ok(())
            };
        encode("synod_team_quota_bytes", "The quota of a team that has one.", |team| {
            team.quota_bytes
        })?;
        encode("synod_team_partitions", "The partitions of a team.", |team| {
            Some(team.usage.partitions as u64)
        })?;
        encode("synod_team_max_partitions", "The limit on a team's partitions.", |team| {
            Some(team.team.max_partitions.into())
        })
    }
}

const SURVEY_INTERVAL: Duration = Duration::from_secs(2);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));
