//! Detects a member that has lost its data directory and runs again under its old member ID.
//!
//! Such a member has forgotten its votes and its log. If a majority did, they form a second cluster with the
//! same cluster ID, whose log entries Raft cannot tell from those of the first. The check at a first start
//! (`join.rs`) misses this when the members that would know are down.
//!
//! Every data directory therefore has a random ID, like the directory ID of Kafka's KIP-853. A node records
//! the IDs of its peers, and a connection on which either side has another ID than the recorded one is
//! rejected. IDs are recorded only while there is a leader, so that a cluster that has never had one can
//! still be set up again node by node.
//!
//! A member that joins starts with the IDs that its cluster knows. Before it dials a peer whose ID it lacks,
//! it compares them with that peer's, which may be a survivor of an earlier cluster.
//!
//! A move gives a directory a new ID, and its hellos list the former ones. A peer that has recorded one of
//! those takes the new ID instead, and from then on rejects the copies that were left behind.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use synod_base::{FormatVersion, NodeId};
use synod_client::background::LoopStatus;
use synod_net::log_limit::LogLimit;
use tokio::sync::{Notify, watch};

use super::hello::{ExpectedDirectories, HelloRefusal};
use crate::data_folder::{DirectoryId, DirectoryIds};
use crate::error::FolderError;
use crate::metrics::Metrics;

/// What a node knows about data directories. The default has no ID, and checks nothing.
#[derive(Debug, Default)]
pub(crate) struct Directories {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    recorded: Option<DirectoryIds>,
    format: FormatVersion,
    /// Seen in a handshake, but not recorded yet.
    pending: BTreeMap<NodeId, DirectoryId>,
    /// Members that have lost their data, and when a handshake last showed it.
    lost: BTreeMap<NodeId, (Instant, LogLimit)>,
    /// `recorded` has a peer's move that the file lacks.
    has_unstored_move: bool,
    /// Set once a peer has said that this member has moved with another copy of its directory.
    superseded: Option<LogLimit>,
}

#[derive(Debug, thiserror::Error)]
enum RecordError {
    #[error(transparent)]
    Store(#[from] FolderError),
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
}

impl Directories {
    /// Reads the IDs. A first start gets a new one, and so does a directory of a released version.
    pub(crate) fn open(
        folder: &Path,
        is_first_start: bool,
        peers: BTreeMap<NodeId, DirectoryId>,
    ) -> Result<Self, FolderError> {
        let mut recorded = if is_first_start { None } else { DirectoryIds::load(folder)? };
        if let Some(Err(error)) = recorded.as_ref().map(|ids| ids.store(folder)) {
            tracing::warn!("cannot keep two copies of the directory IDs: {error}");
        }
        if recorded.is_none() {
            let new = DirectoryIds { peers, ..DirectoryIds::generate() };
            match new.store(folder) {
                Ok(()) => recorded = Some(new),
                Err(error) if is_first_start => return Err(error),
                // A node must be able to start on a full disk.
                Err(error) => tracing::warn!("cannot give the data directory an ID: {error}"),
            }
        }
        let state = Mutex::new(State { recorded, ..State::default() });
        Ok(Directories { state, changed: Notify::new() })
    }

    /// The format of this node's directory.
    pub(super) fn format(&self) -> FormatVersion {
        self.state().format.max(FormatVersion::V4)
    }

    pub(crate) fn on_format_stored(&self, format: FormatVersion) {
        self.state().format = format;
    }

    /// What to send in a hello to this peer.
    pub(super) fn expected(&self, peer: NodeId) -> Option<ExpectedDirectories> {
        Some(ExpectedDirectories::new(self.state().recorded.as_ref()?, peer))
    }

    /// The address that this node's last move has given for the member with this name.
    pub(super) fn moved_address(&self, name: &str) -> Option<String> {
        self.state().recorded.as_ref()?.addresses.get(name).cloned()
    }

    /// The recorded IDs, with that of this node, `own`.
    pub(super) fn known(&self, own: NodeId) -> BTreeMap<NodeId, DirectoryId> {
        let Some(ids) = self.state().recorded.clone() else { return BTreeMap::new() };
        ids.peers.into_iter().take(MAX_SENT).chain([(own, ids.own)]).collect()
    }

    /// Whether only [`Directories::compare`] could show that this peer is of another cluster.
    pub(super) fn needs_comparison(&self, peer: NodeId) -> bool {
        let state = self.state();
        let is_unknown = |ids: &DirectoryIds| {
            !ids.peers.contains_key(&peer)
                && ids.peers.keys().chain(state.pending.keys()).any(|other| *other != peer)
        };
        state.format > FormatVersion::V4 && state.recorded.as_ref().is_some_and(is_unknown)
    }

    /// Fails if a peer knows another directory for a member, and the same one for none. The majorities that
    /// have created two clusters may have only one member in common.
    pub(super) fn compare(
        &self,
        own: NodeId,
        theirs: &BTreeMap<NodeId, DirectoryId>,
    ) -> Result<(), HelloRefusal> {
        let mut conflicts = Vec::new();
        for (member, id) in self.known(own) {
            match theirs.get(&member) {
                Some(other) if *other == id => return Ok(()),
                Some(_) => conflicts.push(member),
                None => {}
            }
        }
        // During its first election, this node has recorded nothing. A survivor has more than its own ID.
        if conflicts.is_empty() && theirs.len() > 1 {
            for (member, id) in &self.state().pending {
                conflicts
                    .extend(theirs.get(member).is_some_and(|other| other != id).then_some(*member));
            }
        }
        if conflicts.is_empty() {
            return Ok(());
        }
        conflicts.iter().for_each(|member| self.report_lost(*member));
        Err(HelloRefusal::LostData(conflicts[0]))
    }

    /// Checks the hello that `from` has sent to this node, `to`.
    pub(super) fn check(
        &self,
        from: NodeId,
        to: NodeId,
        expected: &ExpectedDirectories,
    ) -> Result<(), HelloRefusal> {
        let mut guard = self.state();
        let state = &mut *guard;
        let Some(recorded) = &mut state.recorded else { return Ok(()) };
        let is_superseded = |id| recorded.superseded.contains(id);
        let lost = match recorded.peers.get(&from) {
            _ if expected.to.is_some_and(|id| !recorded.has_had(id)) => to,
            Some(id) if *id == expected.from || expected.former.contains(id) => {
                if !expected.former.iter().all(is_superseded) {
                    recorded.peers.insert(from, expected.from);
                    recorded.superseded.extend(&expected.former);
                    state.has_unstored_move = true;
                    self.changed.notify_one();
                }
                return Ok(());
            }
            Some(_) if expected.former.iter().chain([&expected.from]).any(is_superseded) => {
                return Err(HelloRefusal::Superseded);
            }
            Some(_) => from,
            None => {
                if recorded.peers.len() + state.pending.len() < MAX_PEERS {
                    state.pending.insert(from, expected.from);
                    self.changed.notify_one();
                }
                return Ok(());
            }
        };
        drop(guard);
        self.report_lost(lost);
        Err(HelloRefusal::LostData(lost))
    }

    /// A handshake has shown that this member, which may be this node, has lost its data.
    pub(super) fn report_lost(&self, member: NodeId) {
        let mut state = self.state();
        let now = Instant::now();
        let (seen, log) = state.lost.entry(member).or_insert_with(|| (now, LogLimit::new()));
        *seen = now;
        if log.pass().is_some() {
            tracing::error!(
                %member,
                "a member was started with an empty data directory under its old ID, so the \
                 members that knew it reject it. If this happened to a majority, there are now two \
                 clusters with different data. Run `synod doctor`"
            );
        }
        self.changed.notify_one();
    }

    /// A peer has rejected this node's directory as a copy from before a move.
    pub(super) fn report_superseded(&self) {
        if self.state().superseded.get_or_insert_with(LogLimit::new).pass().is_some() {
            tracing::error!(
                "this member has moved to another address with another copy of this data directory, \
                 so the members reject this node. Stop it, and do not start it again"
            );
        }
        self.changed.notify_one();
    }

    /// Records the IDs of new peers and updates the metrics. Never returns.
    pub(crate) async fn run(
        self: Arc<Self>,
        folder: PathBuf,
        metrics: Arc<Metrics>,
        mut has_leader: watch::Receiver<bool>,
    ) {
        let gauges = Family::<[(&str, String); 1], Gauge>::default();
        let help = "1 for each member that runs under its old ID after losing its data directory";
        metrics.with(|registry| registry.register("synod_member_lost_data", help, gauges.clone()));
        let is_superseded: Gauge = Gauge::default();
        let help = "1 if this node's member has moved with another copy of its data directory";
        metrics.with(|all| {
            all.register("synod_data_directory_superseded", help, is_superseded.clone())
        });
        let status = LoopStatus::new("peer-directories");
        loop {
            is_superseded.set(self.state().superseded.is_some().into());
            self.state().lost.retain(|member, (seen, _)| {
                let label = [("member", member.to_string())];
                let is_recent = seen.elapsed() < REPORT_FOR;
                if is_recent {
                    gauges.get_or_create(&label).set(1);
                } else {
                    gauges.remove(&label);
                }
                is_recent
            });
            let is_led = *has_leader.borrow_and_update();
            let has_move = std::mem::take(&mut self.state().has_unstored_move);
            if is_led || has_move {
                let _attempt = status.attempt();
                if status.record(self.record(&folder, is_led, has_move).await).is_none() {
                    self.state().has_unstored_move |= has_move;
                }
            }
            tokio::select! {
                () = self.changed.notified() => {}
                Ok(()) = has_leader.changed() => {}
                () = tokio::time::sleep(REPORT_FOR / 2) => {}
            }
        }
    }

    async fn record(&self, folder: &Path, is_led: bool, has_move: bool) -> Result<(), RecordError> {
        let (ids, new) = {
            let State { recorded, pending, .. } = &*self.state();
            let new = if is_led { pending.clone() } else { BTreeMap::new() };
            let Some(mut ids) = recorded.clone().filter(|_| has_move || !new.is_empty()) else {
                return Ok(());
            };
            ids.peers.extend(&new);
            (ids, new)
        };
        let folder = folder.to_owned();
        tokio::task::spawn_blocking(move || ids.store(&folder)).await??;
        // A handshake may have changed the recorded IDs during the write.
        let mut state = self.state();
        state.pending.retain(|peer, _| !new.contains_key(peer));
        state.recorded.iter_mut().for_each(|ids| ids.peers.extend(&new));
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Peers redial at least once a second, so a conflict that has not shown for this long is over.
const REPORT_FOR: Duration = Duration::from_secs(10);

/// Far more members than a cluster has in its lifetime.
const MAX_PEERS: usize = 16 * 1024;

/// So many IDs take an eighth of the response to a hello.
const MAX_SENT: usize = 2 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(pairs: &[(u64, u64)]) -> BTreeMap<NodeId, DirectoryId> {
        pairs.iter().map(|&(member, id)| (NodeId(member), DirectoryId(id))).collect()
    }

    #[test]
    fn a_joined_member_rejects_only_a_peer_that_contradicts_all_that_it_knows() {
        let folder = tempfile::tempdir().unwrap();
        Directories::open(folder.path(), true, ids(&[(2, 20), (3, 30), (4, 40)])).unwrap();
        let restarted = Directories::open(folder.path(), false, BTreeMap::new()).unwrap();
        let accepts = |theirs: &[(u64, u64)]| restarted.compare(NodeId(9), &ids(theirs)).is_ok();
        assert!(accepts(&[]) && accepts(&[(1, 10), (5, 50)]));
        assert!(!accepts(&[(1, 10), (2, 21)]));
        assert!(accepts(&[(1, 10), (2, 21), (3, 31), (4, 40)]));
        assert!(!accepts(&[(1, 10), (2, 21), (3, 31)]));
    }

    #[test]
    fn a_survivor_is_rejected_before_the_second_cluster_has_a_leader() {
        let folder = tempfile::tempdir().unwrap();
        let new = Directories::open(folder.path(), true, BTreeMap::new()).unwrap();
        new.on_format_stored(FormatVersion::V5);
        let hello = ExpectedDirectories { from: DirectoryId(21), to: None, former: Vec::new() };
        new.check(NodeId(2), NodeId(3), &hello).unwrap();
        assert!(new.needs_comparison(NodeId(1)) && !new.needs_comparison(NodeId(2)));
        assert!(new.compare(NodeId(3), &ids(&[(1, 10), (2, 20)])).is_err());
        assert!(new.compare(NodeId(3), &ids(&[(1, 10), (2, 21)])).is_ok());
        assert!(new.compare(NodeId(3), &ids(&[(2, 22)])).is_ok());
    }

    #[tokio::test]
    async fn after_a_move_a_peer_rejects_every_other_copy_even_when_it_has_restarted() {
        let folder = tempfile::tempdir().unwrap();
        let original = DirectoryIds::generate();
        let (mut moved, mut other_copy) = (original.clone(), original.clone());
        other_copy.renew();
        // The peer was down during the first move.
        moved.renew();
        moved.renew();
        let check = |peer: &Directories, ids: &DirectoryIds| {
            peer.check(NodeId(2), NodeId(1), &ExpectedDirectories::new(ids, NodeId(1)))
        };
        let peer =
            Directories::open(folder.path(), true, [(NodeId(2), original.own)].into()).unwrap();
        assert_eq!([check(&peer, &original), check(&peer, &moved)], [Ok(()), Ok(())]);
        peer.record(folder.path(), false, true).await.unwrap();
        let peer = Directories::open(folder.path(), false, BTreeMap::new()).unwrap();
        for copy in [&original, &other_copy] {
            assert_eq!(check(&peer, copy), Err(HelloRefusal::Superseded));
        }
        assert_eq!(check(&peer, &DirectoryIds::generate()), Err(HelloRefusal::LostData(NodeId(2))));
        assert_eq!(check(&peer, &moved), Ok(()));
    }
}
