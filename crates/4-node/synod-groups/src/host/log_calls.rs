//! Serves a continuous backup: reports and reads the logs, pauses the leaders, and notes what it has stored.
//!
//! The calls wait for the start of the node's next turn, because they also cover the coordination group. A
//! pause only makes a cut likely to succeed. The backup proves the cut from the reports before and after it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{EntryKind, GroupId, Instant, LogIndex, LogStart, ProposalId};
use synod_consensus::{Core, Membership, Role};
use synod_request::logs::{
    COORDINATION, ENTRY_OVERHEAD_BYTES, LeaderLog, LogCall, LogPage, LogRange, LogReport,
};

use super::PartitionHost;
use super::repairs::answer;

/// What a host knows about the backup that reads its logs.
#[derive(Default)]
pub(super) struct LogReader {
    pub calls: Vec<(ProposalId, LogCall)>,
    /// The ID of the pause, and its latest end.
    pub pause: Option<(u64, Instant)>,
    /// Until then, the entries after `stored` are kept.
    active_until: Option<Instant>,
    stored: BTreeMap<GroupId, LogIndex>,
    moment_ms: u64,
}

impl LogReader {
    /// The index after which it needs a group's entries, if there is a reader.
    pub fn needs_after(&self, group: GroupId) -> Option<LogIndex> {
        self.active_until.map(|_| self.stored.get(&group).copied().unwrap_or_default())
    }
}

impl PartitionHost {
    /// Call it before the coordination group proposes. Returns whether a pause has ended.
    pub fn serve_log_calls(
        &mut self,
        now: Instant,
        coordination: &dyn Core,
        membership: &Membership,
    ) -> bool {
        if self.log_reader.active_until.is_none() && self.log_reader.calls.is_empty() {
            return false;
        }
        self.log_reader.active_until.take_if(|until| *until <= now);
        self.log_reader.pause.take_if(|(_, until)| *until <= now);
        for (id, call) in std::mem::take(&mut self.log_reader.calls) {
            let reader = &mut self.log_reader;
            reader.active_until = Some(now + READER_TIMEOUT);
            match call {
                LogCall::Report => {}
                LogCall::Pause { id, max_ms } => {
                    let longest = Duration::from_millis(max_ms.into()).min(MAX_PAUSE);
                    reader.pause = Some((id, now + longest));
                }
                LogCall::Resume { id } => drop(reader.pause.take_if(|pause| pause.0 == id)),
                LogCall::Read(ranges) => {
                    let pages = self.read_logs(coordination, &ranges);
                    self.answer_with_state(now, id, Ok(answer(&pages)));
                    continue;
                }
                LogCall::Stored { positions, moment_ms } => {
                    if !positions.is_empty() {
                        reader.stored = positions.into_iter().collect();
                    }
                    // The cluster time can be set back.
                    if moment_ms > 0 {
                        reader.moment_ms = moment_ms;
                    }
                    self.out.answers.push((id, Ok(answer(&reader.moment_ms))));
                    continue;
                }
            }
            let report = self.log_report(coordination, membership);
            self.out.answers.push((id, Ok(answer(&report))));
        }
        let is_paused = self.log_reader.pause.is_some();
        std::mem::replace(&mut self.out.throttle.is_closed, is_paused) && !is_paused
    }

    /// Whether the leaders on this node must propose nothing now.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.out.throttle.is_closed
    }

    /// The index after which a backup still needs the coordination group's entries.
    #[must_use]
    pub fn coordination_needed_after(&self) -> Option<LogIndex> {
        self.log_reader.needs_after(COORDINATION)
    }

    /// The commit index and the last position of each log on this node. The simulator checks cuts with them.
    #[must_use]
    pub fn log_ends(&self, coordination: &dyn Core) -> Vec<(GroupId, LogIndex, LogStart)> {
        let cores = self.replicas.iter().map(|(group, one)| (*group, &*one.core as &dyn Core));
        let ends = |(group, core): (GroupId, &dyn Core)| {
            let (status, index) = (core.status(), core.status().last_index);
            Some((group, status.commit_index, LogStart { index, term: core.term_at(index)? }))
        };
        cores.chain([(COORDINATION, coordination)]).filter_map(ends).collect()
    }

    fn log_report(&self, coordination: &dyn Core, membership: &Membership) -> LogReport {
        let mut report = LogReport::default();
        let mut add = |group, core: &dyn Core, membership: &Membership| {
            let status = core.status();
            let position = |index| Some(LogStart { index, term: core.term_at(index)? });
            report.terms.push((group, status.term));
            if status.role == Role::Leader
                && let Some(committed) = position(status.commit_index)
                && let Some(last) = position(status.last_index)
            {
                let Membership { voters, voters_outgoing, .. } = membership.clone();
                let term = status.term;
                let log = LeaderLog { group, term, committed, last, voters, voters_outgoing };
                report.leaders.push(log);
            }
        };
        add(COORDINATION, coordination, membership);
        for (group, replica) in &self.replicas {
            add(*group, &*replica.core, &replica.membership);
        }
        report
    }

    fn read_logs(&self, coordination: &dyn Core, ranges: &[LogRange]) -> Vec<Option<LogPage>> {
        let (mut pages, mut size_bytes) = (Vec::new(), 0);
        for &LogRange { group, after, last } in ranges {
            if size_bytes >= ANSWER_BYTES {
                break;
            }
            let mut page =
                LogPage { group, after, entries: Vec::new(), member_changes: Vec::new() };
            let core = match self.replicas.get(&group) {
                Some(replica) => Some(&*replica.core as &dyn Core),
                None => (group == COORDINATION).then_some(coordination),
            };
            // A replica that is missing or behind says nothing about the group's log.
            let Some(core) = core.filter(|core| core.status().commit_index >= after.index) else {
                pages.push(Some(page));
                continue;
            };
            if core.term_at(after.index) != Some(after.term) {
                pages.push(None);
                continue;
            }
            let last = last.min(core.status().commit_index);
            for entry in self.logged.entries_after(group, after.index) {
                // The WAL gets the entries that replace others only at the end of a turn.
                let is_committed =
                    entry.index <= last && core.term_at(entry.index) == Some(entry.term);
                if !is_committed || size_bytes >= ANSWER_BYTES {
                    break;
                }
                let payload = match entry.kind {
                    EntryKind::Normal => entry.payload.clone(),
                    EntryKind::Membership => {
                        if group == COORDINATION {
                            size_bytes += entry.payload.len();
                            page.member_changes.push((entry.index, entry.payload.clone()));
                        }
                        Bytes::new()
                    }
                };
                size_bytes += ENTRY_OVERHEAD_BYTES + payload.len();
                page.entries.push((entry.term, payload));
            }
            pages.push(Some(page));
        }
        pages
    }
}

/// An answer ends with the entry that reaches this size.
const ANSWER_BYTES: usize = 512 * 1024;

/// It covers the time until another node continues the backup.
const READER_TIMEOUT: Duration = Duration::from_secs(60);

/// Far below the timeout of the calls that wait meanwhile.
const MAX_PAUSE: Duration = Duration::from_secs(1);
