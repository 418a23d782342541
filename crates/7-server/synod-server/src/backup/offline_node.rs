//! Runs a node on its data directory without a network or a clock, to read everything that it has.

use std::path::Path;
use std::sync::Arc;

use synod_base::Instant;
use synod_base::disk::RealDisk;
use synod_node::{Effects, Node, Request, RequestToken, Response, Start, boot, run_tasks};
use synod_request::groups::{BackupCall, Call, CallError, CallResult};
use synod_storage::engine::Engine;
use synod_storage::wal::{LogRecord, Wal, WalIdentity};

use super::restoring::offline_config;
use crate::data_folder::Identity;
use crate::error::ServerError;

pub(super) struct OfflineNode {
    pub node: Node,
    wal: Wal,
    engine: Arc<dyn Engine>,
    effects: Effects,
}

impl OfflineNode {
    /// As of the entries that it knows to be committed, which the engine may lack. The member stays usable.
    pub fn is_only_member(
        folder: &Path,
        identity: &Identity,
        engine: Arc<dyn Engine>,
    ) -> Result<bool, ServerError> {
        let (disk, config) = (Arc::new(RealDisk::new(folder)), offline_config(identity));
        let (mut node, _wal) = boot(disk, engine, config, Start::Restart, NOW)?;
        // Its output is dropped, as by a crash.
        node.turn(NOW, &mut Effects::default());
        Ok(node.members().iter().map(|member| member.id).eq([identity.node]))
    }

    /// Applies all entries of all logs. A follower does not know which of them are committed, and any may
    /// have been acknowledged. Afterwards the member must never take part in its cluster again.
    pub fn with_whole_log(
        folder: &Path,
        identity: &Identity,
        engine: Arc<dyn Engine>,
    ) -> Result<Self, ServerError> {
        let (disk, config) = (Arc::new(RealDisk::new(folder)), offline_config(identity));
        let owner = WalIdentity { cluster: identity.cluster, node: identity.node };
        let (mut wal, recovered) = Wal::open(disk.clone(), "wal", owner, config.wal_limits)?;
        let commits = recovered.groups.into_iter().filter_map(|(group, log)| {
            Some(LogRecord::Committed { group, index: log.entries.last()?.index })
        });
        let commits = Vec::from_iter(commits);
        if !commits.is_empty() {
            wal.append(&commits)?;
            wal.sync()?;
        }
        drop(wal);
        let (node, wal) = boot(disk, engine.clone(), config, Start::Restart, NOW)?;
        let mut offline = OfflineNode { node, wal, engine, effects: Effects::default() };
        offline.run_until_idle()?;
        Ok(offline)
    }

    pub fn call(&mut self, call: BackupCall) -> Result<CallResult, ServerError> {
        self.request(Call::Backup { backup: 1, call })
    }

    pub fn request(&mut self, call: Call) -> Result<CallResult, ServerError> {
        let node = self.node.header().member;
        let request = Request::Groups { node, call };
        self.node.on_request_by(NOW, synod_node::Identity::Node, RequestToken(1), request);
        self.run_until_idle()?;
        Ok(match self.effects.replies.pop() {
            Some((_, Ok((_, Response::Groups(result))))) => result,
            _ => Err(CallError::Unknown),
        })
    }

    fn run_until_idle(&mut self) -> Result<(), ServerError> {
        loop {
            let OfflineNode { node, wal, engine, effects } = self;
            node.turn(NOW, effects);
            if let Some(reason) = effects.stopped.take() {
                return Err(reason.into());
            }
            let mut tasks = Vec::new();
            node.take_tasks(NOW, &mut tasks);
            let has_work =
                !tasks.is_empty() || !effects.log.is_empty() || effects.persist_engine.is_some();
            run_tasks(&mut tasks);
            tasks.into_iter().for_each(|task| node.on_task_done(NOW, task));
            for batch in effects.log.drain(..) {
                if !batch.records.is_empty() {
                    wal.append(&batch.records)?;
                    wal.sync()?;
                }
                node.on_log_durable(batch.number);
            }
            if let Some(ticket) = effects.persist_engine.take() {
                engine.persist()?;
                node.on_engine_persisted(ticket);
            }
            effects.send.clear();
            if !has_work && node.next_deadline() > NOW {
                return Ok(());
            }
        }
    }
}

/// Time stands still, so no election starts and no lease expires.
const NOW: Instant = Instant::ZERO;
