//! Decides whether a restored cluster is a copy, and opens this node's gate when the record is gone.
//!
//! Every member looks for the original once. One finding makes the cluster a copy. Without any, the record is
//! deleted when all members have looked, or when the others have waited a while for one that is down.

use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use synod_base::{NodeId, Revision};
use synod_client::background::LoopStatus;
use synod_client::{ClientError, Embedded, Kv as _};
use synod_node::Node;
use synod_protocol::Extensions;
use synod_protocol::outside::{GateState, OriginalDetector};
use synod_state::kv::{Change, KeyRange, Kv, RangeRequest};
use synod_storage::engine::EngineError;
use synod_worker::JOBS_PAUSED_KEY;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::record::{KEY, Record, State};
use crate::peer::Dialer;

/// Needs no leader, so that a cluster without a majority still sends its alerts. A restored cluster has its
/// record from the start, so any state that lacks it is later than the decision.
pub(crate) fn state_at_start(node: &Node) -> Result<GateState, EngineError> {
    Ok(match read_record(node.kv())? {
        Some(record) if record.is_copy() => GateState::Copy,
        None if !node.members().is_empty() => GateState::Open,
        _ => GateState::Undecided,
    })
}

pub(super) fn read_record(kv: &Kv) -> Result<Option<Record>, EngineError> {
    let request = RangeRequest { range: KeyRange::one(KEY), ..RangeRequest::default() };
    let found = kv.range(&request)?.expect("a read of the current revision is not refused");
    Ok(found.kvs.first().map(|stored| Record::decode(&stored.value)))
}

pub(super) struct Decider {
    pub kv: Embedded,
    pub node: NodeId,
    pub dialer: Dialer,
    /// It has the detectors, once all protocols have started.
    pub extensions: Extensions,
    pub finding_file: PathBuf,
    pub gate: watch::Sender<GateState>,
}

#[derive(Debug, Error)]
pub(super) enum DecisionError {
    #[error(transparent)]
    Store(#[from] ClientError),
    #[error("cannot look for the original of this restored cluster: {0}")]
    Detector(String),
    #[error("cannot use the file with the restore's finding: {0}")]
    File(#[from] io::Error),
}

impl Decider {
    /// Returns when the gate is open.
    pub async fn run(&self) {
        let (status, mut looked_at) = (LoopStatus::new("original"), None);
        while *self.gate.borrow() != GateState::Open {
            status.record(self.step(&mut looked_at).await);
            let is_copy = *self.gate.borrow() == GateState::Copy;
            sleep(if is_copy { COPY_INTERVAL } else { UNDECIDED_INTERVAL }).await;
        }
        match self.restore_finding() {
            Ok(None) => {}
            Ok(Some(finding)) => {
                tracing::warn!(
                    "this cluster is no copy, although its restore found that {finding}"
                );
                status.record(fs::remove_file(&self.finding_file));
            }
            Err(error) => tracing::warn!("cannot read {}: {error}", self.finding_file.display()),
        }
    }

    async fn step(&self, looked_at: &mut Option<Instant>) -> Result<(), DecisionError> {
        let Some((mut record, revision)) = self.read().await? else { return Ok(()) };
        let State::Undecided(mut waiting) = record.state.clone() else {
            if self.restore_finding()?.is_some() {
                fs::remove_file(&self.finding_file)?;
            }
            return Ok(());
        };
        if looked_at.is_none() {
            let finding = match self.restore_finding()? {
                None => self.find_original(&record).await?,
                found => found,
            };
            if let Some(finding) = finding {
                // The other members change only the list, which a copy does not need.
                record.state = State::Found(finding);
                let change = Change::new().if_created_at(KEY, revision.created);
                self.kv.txn(change.put(KEY, record.encode()).into_txn()).await?;
                return Ok(());
            }
        }
        let waited = looked_at.get_or_insert_with(Instant::now).elapsed();
        let was_waiting = waiting.contains(&self.node.0);
        waiting.retain(|member| *member != self.node.0);
        let change = Change::new().if_unchanged(KEY, revision.modified);
        if waiting.is_empty() || waited >= MEMBER_TIMEOUT {
            self.kv.txn(change.delete(KEY).delete(JOBS_PAUSED_KEY).into_txn()).await?;
        } else if was_waiting {
            record.state = State::Undecided(waiting);
            self.kv.txn(change.put(KEY, record.encode()).into_txn()).await?;
        }
        Ok(())
    }

    /// Reads the current record, and sets the gate by it.
    pub async fn read(&self) -> Result<Option<(Record, Revisions)>, ClientError> {
        let stored = self.kv.get(KEY).await?.1.map(|stored| {
            let (created, modified) = (stored.create_revision, stored.mod_revision);
            (Record::decode(&stored.value), Revisions { created, modified })
        });
        let new = match &stored {
            None => GateState::Open,
            Some((record, _)) if record.is_copy() => GateState::Copy,
            Some(_) => return Ok(stored),
        };
        // Two reads may end out of order.
        self.gate.send_if_modified(|state| {
            *state != GateState::Open && std::mem::replace(state, new) != new
        });
        Ok(stored)
    }

    /// Describes a sign that the original is alive now.
    pub async fn find_original(&self, record: &Record) -> Result<Option<String>, DecisionError> {
        let (header, _) = self.kv.get(KEY).await?;
        let mut finding = record.find_original(&self.dialer, Some(header.cluster)).await;
        for OriginalDetector(detect) in self.extensions.get::<Vec<_>>().unwrap_or_default() {
            if finding.is_none() {
                finding = detect().await.map_err(DecisionError::Detector)?;
            }
        }
        Ok(finding)
    }

    /// Ends the cluster's time as a copy.
    pub async fn promote(&self) -> Result<(), ClientError> {
        self.kv.txn(Change::new().delete(KEY).delete(JOBS_PAUSED_KEY).into_txn()).await?;
        self.gate.send_replace(GateState::Open);
        Ok(())
    }

    fn restore_finding(&self) -> io::Result<Option<String>> {
        match fs::read(&self.finding_file) {
            Ok(text) => Ok(Some(String::from_utf8_lossy(&text).into_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Those of the record's key.
#[derive(Clone, Copy)]
pub(super) struct Revisions {
    created: Revision,
    modified: Revision,
}

/// How long the cluster waits for the finding of a member that is down.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(10);
const UNDECIDED_INTERVAL: Duration = Duration::from_millis(50);
/// The other nodes learn of a promotion within this time.
const COPY_INTERVAL: Duration = Duration::from_millis(500);
