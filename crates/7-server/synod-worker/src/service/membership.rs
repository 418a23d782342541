//! Joining while there is a job, standing for election, leaving when there is none.

use std::time::Duration;

use synod_base::{LeaseId, Revision};
use synod_client::background::essential;
use synod_client::election::{self, Leadership};
use synod_client::{ClientError, Kv, Session};
use synod_jobs::cluster::names::ELECTION;
use synod_jobs::cluster::records::encode;
use synod_jobs::cluster::worker::WorkerIdentity;
use synod_jobs::cluster::{Change, Coordinator, JobState, LeaderKey, WorkerId, WorkerRecord};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::failure_detector::FailureDetector;
use super::{FOLLOW_PAUSE, JobService};
use crate::records::Applied;

/// No worker registers while this key exists. A restored copy of a cluster has it, because its jobs would
/// write where those of the original do. It is among the job records, so that dedicated workers may read it.
pub const JOBS_PAUSED_KEY: &str = "synod/jobs/paused";

/// Registered and standing for election, as long as the session lives.
pub(super) struct Member<K: Kv> {
    pub(super) session: Session<K>,
    /// When it was registered.
    since: Revision,
    pub(super) identity: WorkerIdentity,
    /// What it has registered.
    pub(super) record: WorkerRecord,
    /// The campaign task, aborted on drop.
    _candidacy: JoinSet<()>,
    minders: FailureDetector,
    pub(super) elected: watch::Receiver<Option<Leadership>>,
    pub(super) coordinator: Option<Coordinator>,
    /// Since when there is no job.
    pub(super) idle_since: Option<Instant>,
}

impl<K: Kv> JobService<K> {
    pub(super) async fn join_or_leave(&mut self) {
        let idle = self.records.view.active().next().is_none();
        let draining = *self.drain.borrow();
        if idle {
            self.status.succeed();
        }
        let Some(member) = &mut self.member else {
            if !idle && !draining {
                let joined = self.join_unless_paused().await;
                self.member = self.status.record(joined).flatten();
            }
            return;
        };
        let is_known = self.records.view.revision() < member.since
            || self.records.view.workers.contains_key(&self.id);
        // The registration is deleted with the lease, which reveals a loss before the next keep-alive does.
        if member.session.is_lost() || !is_known {
            tracing::warn!("jobs: the worker's lease was lost; its tasks will be reassigned");
            self.member = None;
            for running in self.tasks.running.values() {
                running.progress.cancel();
            }
            self.stop_work();
        } else if !idle {
            member.idle_since = None;
            member.minders.monitor(&self.id, &self.records.view, &self.kv, &self.facts.failpoints);
            if draining && !member.record.draining {
                self.announce_drain().await;
            }
        } else if member.idle_since.get_or_insert_with(Instant::now).elapsed()
            >= self.options.linger
            && let Some(member) = self.member.take()
        {
            // If that fails the lease ends by itself.
            drop(member.session.close().await);
        }
    }

    /// Only a registered worker runs tasks or coordinates.
    async fn join_unless_paused(&mut self) -> Result<Option<Member<K>>, ClientError> {
        match self.kv.get(JOBS_PAUSED_KEY.to_owned()).await?.1 {
            Some(_) => Ok(None),
            None => self.join().await.map(Some),
        }
    }

    async fn join(&mut self) -> Result<Member<K>, ClientError> {
        if let Some(build) = self.building.take() {
            self.build = build.await.unwrap_or_else(|_| env!("CARGO_PKG_VERSION").to_owned());
        }
        let session = Session::open(&self.kv, self.options.lease_seconds).await?;
        let lease = session.lease();
        let folder = std::path::absolute(&self.facts.folder).ok();
        let folder = folder.and_then(|folder| Some(folder.to_str()?.to_owned()));
        let record = WorkerRecord {
            node: self.facts.name.clone(),
            address: self.facts.address.clone(),
            slots: self.tasks.slots,
            shares_cores: self.options.slots.is_none() && !self.facts.host.is_empty(),
            build: self.build.clone(),
            host: self.facts.host.clone(),
            folder: folder.unwrap_or_default(),
            runs_commands: self.facts.runs_commands,
            draining: false,
        };
        let (header, _) = self.kv.txn(registration(&self.id, &record, lease).into_txn()).await?;
        let (sender, elected) = watch::channel(None);
        let candidate = stand_for_election(self.kv.clone(), lease, self.id.to_string(), sender);
        let mut candidacy = JoinSet::new();
        candidacy.spawn(essential("jobs", candidate));
        Ok(Member {
            session,
            since: header.revision,
            record,
            identity: WorkerIdentity { id: self.id.clone(), lease, node: self.facts.name.clone() },
            _candidacy: candidacy,
            minders: FailureDetector::default(),
            elected,
            coordinator: None,
            idle_since: None,
        })
    }

    /// Registers the worker as draining. After a failure, the next iteration tries again.
    async fn announce_drain(&mut self) {
        let Some(member) = &mut self.member else { return };
        let record = WorkerRecord { draining: true, ..member.record.clone() };
        let change = registration(&self.id, &record, member.identity.lease);
        if let Applied::Yes(_) = self.change(change).await
            && let Some(member) = &mut self.member
        {
            member.record = record;
        }
    }

    /// Whether a running job needs this worker's output, or the worker has running or unreported attempts.
    pub(super) fn is_needed(&self) -> bool {
        let mut active = self.records.view.active().filter(|(_, _, job)| {
            // Map outputs are read only in this state.
            matches!(job.record.state, JobState::Running)
        });
        let registered = self.member.is_some();
        registered
            && (!self.tasks.running.is_empty()
                || !self.tasks.ended.is_empty()
                || active.any(|(_, view, _)| view.has_outputs_of(&self.id)))
    }

    pub(super) fn on_election(&mut self) {
        let Some(member) = &mut self.member else { return };
        let leadership = member.elected.borrow_and_update().clone();
        member.coordinator = leadership.map(|Leadership { key, revision, .. }| {
            Coordinator::new(LeaderKey { key, epoch: revision }, self.options.limits)
        });
        let is_out = member.coordinator.is_none();
        self.coordination.failed_commits.clear();
        if is_out {
            self.stop_work();
        }
    }
}

impl<K: Kv> JobService<K> {
    /// Resigns as coordinator and campaigns again behind all other candidates, because a job needs a
    /// coordinator that runs another program. Rate-limited, or programs that wait for each other would do
    /// nothing but resign.
    pub(super) async fn step_down(&mut self) {
        if self.coordination.stood_aside.is_some_and(|at| at.elapsed() < STEP_DOWN_PAUSE) {
            return;
        }
        let Some(member) = &mut self.member else { return };
        let Some(leadership) = member.elected.borrow().clone() else { return };
        match election::resign(&self.kv, &leadership).await {
            Ok(_) => {
                member.coordinator = None;
                self.coordination.stood_aside = Some(Instant::now());
            }
            Err(error) => tracing::debug!("jobs: cannot resign as coordinator: {error}"),
        }
    }
}

/// The minimum interval between resignations.
const STEP_DOWN_PAUSE: Duration = Duration::from_secs(1);

fn registration(id: &WorkerId, record: &WorkerRecord, lease: LeaseId) -> Change {
    let value = encode(record).expect("a worker's record is text and numbers");
    Change::new().put_leased(id.key(), value, lease)
}

/// Campaigns in a loop, and publishes each gain or loss of leadership.
async fn stand_for_election<K: Kv>(
    kv: K,
    lease: LeaseId,
    name: String,
    elected: watch::Sender<Option<Leadership>>,
) {
    loop {
        match election::campaign(&kv, ELECTION.as_bytes(), lease, name.clone()).await {
            Ok(leadership) => {
                elected.send_replace(Some(leadership.clone()));
                // After an error leadership is unknown, but the guards of each change still check it.
                if election::lost(&kv, &leadership).await.is_ok() {
                    elected.send_replace(None);
                }
            }
            Err(error) => tracing::debug!("jobs: the coordinator election failed: {error}"),
        }
        tokio::time::sleep(FOLLOW_PAUSE).await;
    }
}
