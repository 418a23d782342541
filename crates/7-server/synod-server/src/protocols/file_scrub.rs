//! Verifies the checksums of this node's files in the background. A damaged segment file quarantines its
//! replica. If a file of the engine is corrupt, this stops the node for its repair (`repair.rs`), but only
//! when the cluster can do without the node.

use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use synod_base::NodeId;
use synod_client::background::LoopStatus;
use synod_node::Request;
use synod_protocol::Service;
use synod_storage::engine::{Engine, EngineError};
use synod_storage::files::FileStore;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::ServerContext;
use super::tables::healing;
use crate::data_folder::{load_peer_urls, store_peer_urls};
use crate::peer::Replacer;
use crate::repair_log;

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let scrub = FileScrub {
        replacer: context.replacer.clone(),
        engine: context.engine.clone(),
        files: context.files.clone(),
        id: context.node_id,
        name: context.name.clone(),
        data: context.data_directory.clone(),
        is_damaged: Gauge::default(),
        status: LoopStatus::new("file-scrub"),
        stop: context.stop.clone(),
    };
    let help = "1 if a file of this node is corrupt, and the node waits until it can be rebuilt";
    context
        .metrics
        .with(|all| all.register("synod_storage_damaged", help, scrub.is_damaged.clone()));
    let interval = healing(&context.settings).scrub_every;
    let fail = context.fail.clone();
    Some(Service::default().with_internal_loop(context, "file-scrub", async move {
        futures_util::future::join(scrub.store_peer_urls(), scrub.run(interval, fail)).await;
    }))
}

struct FileScrub {
    replacer: Replacer,
    engine: Arc<dyn Engine>,
    files: Arc<FileStore>,
    id: NodeId,
    name: String,
    data: PathBuf,
    is_damaged: Gauge,
    status: LoopStatus,
    stop: watch::Receiver<bool>,
}

impl FileScrub {
    async fn run(&self, interval: Option<Duration>, fail: mpsc::Sender<EngineError>) {
        let damage = tokio::select! {
            Some(damage) = self.scrub(interval) => damage,
            damage = self.damage_found_by_reads() => damage,
        };
        self.wait_until_replaceable(&damage).await;
        drop(fail.send(damage).await);
    }

    /// Runs until it finds damage, unless it is switched off.
    async fn scrub(&self, interval: Option<Duration>) -> Option<EngineError> {
        // At a random time, so that nodes take turns and frequent restarts do not prevent it.
        sleep(interval?.mul_f64(fastrand::f64())).await;
        loop {
            let pause = match self.verify().await {
                Ok(()) => interval?,
                Err(error @ EngineError::Damaged(_)) => return Some(error),
                Err(_) => interval?.min(RETRY_INTERVAL),
            };
            sleep(pause).await;
        }
    }

    /// Damage that a read has found may not be the only one, so each finding is followed by a pass.
    async fn damage_found_by_reads(&self) -> EngineError {
        let mut known = 0;
        loop {
            let count = self.files.damage_count();
            if std::mem::replace(&mut known, count) != count
                && let Err(error @ EngineError::Damaged(_)) = self.verify().await
            {
                return error;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn verify(&self) -> Result<(), EngineError> {
        let (engine, files, stop) = (self.engine.clone(), self.files.clone(), self.stop.clone());
        // Dropping this future ends the pass.
        let (_is_wanted, dropped) = std::sync::mpsc::channel::<()>();
        let mut pace = move |bytes| match dropped
            .recv_timeout(Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND))
        {
            Err(RecvTimeoutError::Timeout) if !*stop.borrow() => ControlFlow::Continue(()),
            _ => ControlFlow::Break(()),
        };
        let verified = spawn_blocking(move || {
            engine.verify(&mut pace)?;
            match files.verify(&mut pace) {
                // The files are marked, and their replicas are repaired on their own.
                Err(EngineError::Damaged(_)) => Ok(()),
                verified => verified,
            }
        })
        .await;
        let verified = verified.unwrap_or_else(|error| Err(EngineError::Io(error.to_string())));
        match &verified {
            Ok(()) | Err(EngineError::Damaged(_)) => self.status.succeed(),
            Err(error) => self.status.fail_now(format!("cannot verify this node's files: {error}")),
        }
        verified
    }

    /// The node serves meanwhile. A replica that reads a corrupt block is quarantined.
    async fn wait_until_replaceable(&self, damage: &EngineError) {
        while let Err(why) = self.replacer.check_replaceable(self.id).await {
            if self.is_damaged.set(1) == 0 {
                let name = &self.name;
                let what = format!("member {name} cannot be rebuilt now, because {why}: {damage}");
                repair_log::record(self.replacer.kv.clone(), what).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn store_peer_urls(&self) {
        let status = LoopStatus::periodic("peer-urls");
        let mut stored = load_peer_urls(&self.data).unwrap_or_default();
        loop {
            let members = self.replacer.members(Request::MemberList { linearizable: false }).await;
            let members = members.unwrap_or_default();
            let others = members.iter().filter(|member| member.id != self.id);
            let urls = Vec::from_iter(others.filter_map(|one| one.peer_urls.first().cloned()));
            // A member that has just joined knows no members yet.
            if !members.is_empty() && urls != stored {
                let data = self.data.clone();
                let store = spawn_blocking(move || store_peer_urls(&data, &urls).map(|()| urls));
                // On a full disk, the next round tries again.
                match store.await {
                    Ok(Ok(urls)) => stored = urls,
                    Ok(Err(error)) => status.fail(error),
                    Err(panic) => status.fail(panic),
                }
            } else {
                status.succeed();
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

const BYTES_PER_SECOND: f64 = 32.0 * 1024.0 * 1024.0;
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// After a pass that could not read all files.
const RETRY_INTERVAL: Duration = Duration::from_mins(10);
