//! [`Coordinator`]: the leader's state for one term. It dispatches calls, runs timers, and collects changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use synod_base::{ProposalId, Wire, lock};
use synod_kafka_wire::ErrorCode;
use synod_storage::engine::{Engine, EngineError};

use crate::call::{Call, GroupCall, Offset, Offsets, PartitionId, TxnCall};
use crate::catalog::Catalog;
use crate::classic::Wait;
use crate::context::{Context, reply};
use crate::group::{Group, Progress};
use crate::records::{self, Key, MAX_RECORD_BYTES};
use crate::transactions::{Transaction, TxnState};

/// Set the clock, pass it calls, and then take the results with [`turn`](Self::turn).
#[derive(Default)]
pub struct Coordinator {
    context: Context,
    groups: BTreeMap<String, Group>,
    /// The groups that have timers.
    active: BTreeSet<String>,
    transactions: BTreeMap<String, Transaction>,
    /// The transactional IDs whose transactions are not complete.
    open: BTreeSet<String>,
    waiters: Vec<Waiter>,
    replies: Vec<(ProposalId, Bytes)>,
    next_timers_ms: u64,
    next_expiry_ms: u64,
    offsets_checked_ms: u64,
}

/// What a replica and its node's broker tell each other without a call, which would wake an idle group.
#[derive(Default)]
pub struct SharedState {
    is_idle: AtomicBool,
    catalog: Mutex<Option<Catalog>>,
}

impl SharedState {
    /// An older revision is ignored.
    pub fn set_catalog(&self, new: Catalog) {
        let mut catalog = lock(&self.catalog);
        if catalog.as_ref().is_none_or(|old| old.revision <= new.revision) {
            *catalog = Some(new);
        }
    }

    /// The input for [`Coordinator::set_catalog`].
    pub fn catalog(&self) -> Option<Catalog> {
        lock(&self.catalog).clone()
    }

    /// Whether this replica leads, and has no open transaction.
    pub fn is_idle(&self) -> bool {
        self.is_idle.load(Relaxed)
    }

    /// Call it after each turn, and with `None` at the end of the term.
    pub fn update(&self, leader: Option<&Coordinator>) {
        self.is_idle.store(leader.is_some_and(|leader| leader.open.is_empty()), Relaxed);
    }
}

/// A join or sync that waits for other members.
struct Waiter {
    call: ProposalId,
    group: String,
    wait: Wait,
    deadline_ms: u64,
}

impl Coordinator {
    /// Reads all records. Every member's session starts over.
    pub fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let mut loaded = Coordinator { next_expiry_ms: EXPIRY_INTERVAL_MS, ..Self::default() };
        let Coordinator { context, groups, active, transactions, open, .. } = &mut loaded;
        context.restored_number = records::restored_number(engine)?;
        records::load(engine, |key, value| {
            match key {
                Key::LastNumber => context.last_number = Wire::from_bytes(value)?,
                Key::Group(id) => drop(groups.insert(id, Wire::from_bytes(value)?)),
                Key::Offset { group, partition } => {
                    let offsets = &mut groups.entry(group).or_default().offsets.0;
                    offsets.insert(partition, Wire::from_bytes(value)?);
                }
                Key::Txn(id) => drop(transactions.insert(id, Wire::from_bytes(value)?)),
            }
            Ok(())
        })?;
        active.extend(groups.keys().cloned());
        open.extend(transactions.values().filter(|txn| txn.is_open()).map(|txn| txn.id.clone()));
        Ok(loaded)
    }

    /// Call it before setting the clock.
    pub fn set_catalog(&mut self, catalog: Option<Catalog>) {
        self.context.catalog = catalog;
    }

    /// Returns whether a timer needs a turn.
    pub fn set_clock(&mut self, wall_clock_ms: u64) -> bool {
        self.context.set_clock(wall_clock_ms);
        let now_ms = self.context.now_ms;
        now_ms >= self.next_expiry_ms
            || (now_ms >= self.next_timers_ms && !self.active.is_empty())
            || self.is_offset_check_due()
    }

    /// The reply comes with this turn or a later one.
    pub fn on_call(&mut self, call_id: ProposalId, call: Call) {
        let result = match call {
            Call::Group { id, call } => match self.on_group_call(&id, call) {
                Ok(Progress::Waiting(wait)) => {
                    let deadline_ms = self.context.now_ms + MAX_WAIT_MS;
                    return self.waiters.push(Waiter {
                        call: call_id,
                        group: id,
                        wait,
                        deadline_ms,
                    });
                }
                Ok(Progress::Done(reply) | Progress::SetOffsets(reply, _)) => Ok(reply),
                Err(code) => Err(code),
            },
            Call::ListGroups => {
                reply(Vec::from_iter(self.groups.iter().map(|(id, group)| group.listed(id))))
            }
            Call::FetchOffsets { group, only } => reply(self.fetch_offsets(&group, only)),
            Call::NewProducer => reply(self.context.new_producer()),
            Call::Txn { id, producer, mut call } => {
                self.check_txn_call(&id, &call).and_then(|()| {
                    if let TxnCall::CommitOffsets { group, offsets, .. } = &mut call {
                        self.order_after_pending(group, offsets);
                    }
                    let txn = self.transactions.entry(id.clone());
                    let txn = txn.or_insert_with(|| Transaction::new(id.clone()));
                    let result = txn.on_call(producer, call, &mut self.context);
                    self.open.extend(txn.is_open().then_some(id));
                    result.and_then(reply)
                })
            }
            Call::ListTxns(Some(id)) => {
                reply(Vec::from_iter(self.transactions.get(&id).map(Transaction::without_offsets)))
            }
            Call::ListTxns(None) => {
                reply(Vec::from_iter(self.transactions.values().map(Transaction::without_offsets)))
            }
            Call::UnfinishedTxns => {
                let unfinished = |id| self.transactions.get_mut(id)?.unfinished(&mut self.context);
                reply(Vec::from_iter(self.open.iter().filter_map(unfinished)))
            }
            Call::CompleteTxn { id, txn } => {
                self.complete_txn(&id, txn);
                reply(true)
            }
            Call::Forget { groups, txns } => {
                self.forget(groups, txns);
                reply(true)
            }
        };
        self.replies.push((call_id, encode(result)));
    }

    fn forget(&mut self, groups: Vec<String>, txns: Vec<String>) {
        for id in groups {
            self.delete_group(&id);
            self.drop_pending_offsets(&id, &|_, _| true);
        }
        for id in txns {
            if let Some(txn) = self.transactions.get_mut(&id).filter(|txn| txn.is_open()) {
                txn.abort(&mut self.context);
            } else if self.transactions.remove(&id).is_some() {
                self.context.changed.insert(Key::Txn(id));
            }
        }
    }

    fn on_group_call(&mut self, id: &str, call: GroupCall) -> Result<Progress, ErrorCode> {
        use GroupCall::{Delete, DeleteOffsets, DescribeClassic, DescribeConsumer};
        let exists = self.groups.contains_key(id);
        let must_exist = match &call {
            GroupCall::Commit { committer, .. } => committer.generation >= 0,
            call => matches!(call, Delete | DeleteOffsets(_) | DescribeClassic | DescribeConsumer),
        };
        ErrorCode::GROUP_ID_NOT_FOUND.unless(exists || !must_exist)?;
        ErrorCode::POLICY_VIOLATION.unless(exists || self.groups.len() < MAX_IDS)?;
        let deletes = matches!(call, Delete);
        let group = self.groups.entry(id.into()).or_default();
        let result = group.on_call(id, call, &mut self.context);
        if group.has_timers() {
            self.active.insert(id.into());
        } else if !exists && group.offsets.0.is_empty() {
            self.groups.remove(id);
        }
        if deletes && result.is_ok() {
            self.delete_group(id);
            self.drop_pending_offsets(id, &|_, _| true);
        } else if let Ok(Progress::SetOffsets(_, partitions)) = &result {
            self.drop_pending_offsets(id, &|one, _| partitions.contains(one));
        }
        result
    }

    /// Of the offsets that transactions commit for one partition, the one that was sent last counts.
    fn order_after_pending(&self, group: &str, offsets: &mut Offsets) {
        let pending = self.open.iter().filter_map(|id| self.transactions[id].offsets.get(group));
        for (partition, earlier) in pending.flatten() {
            if let Some(offset) = offsets.get_mut(partition) {
                offset.committed_ms = offset.committed_ms.max(earlier.committed_ms + 1);
            }
        }
    }

    /// What happens to an offset after a transaction has sent it is not undone by that transaction's commit.
    fn drop_pending_offsets(
        &mut self,
        group: &str,
        is_replaced: &dyn Fn(&PartitionId, &Offset) -> bool,
    ) {
        for id in &self.open {
            if let Some(offsets) =
                self.transactions.get_mut(id).and_then(|t| t.offsets.get_mut(group))
                && offsets.extract_if(.., |one, offset| is_replaced(one, offset)).count() > 0
            {
                self.context.changed.insert(Key::Txn(id.clone()));
            }
        }
    }

    fn delete_group(&mut self, id: &str) {
        let offsets = self.groups.remove(id).unwrap_or_default().offsets.0;
        let keys = offsets.into_keys().map(|partition| Key::Offset { group: id.into(), partition });
        self.context.changed.extend(keys.chain([Key::Group(id.into())]));
    }

    fn fetch_offsets(
        &self,
        group: &str,
        only: Option<BTreeSet<PartitionId>>,
    ) -> (Offsets, BTreeSet<PartitionId>) {
        let is_wanted = |id: &PartitionId| only.as_ref().is_none_or(|only| only.contains(id));
        let committed = self.groups.get(group).into_iter().flat_map(|own| &own.offsets.0);
        let committed = committed.filter(|(id, _)| is_wanted(id)).map(|(id, at)| (*id, at.clone()));
        let pending = self.open.iter().filter_map(|id| self.transactions[id].offsets.get(group));
        (committed.collect(), pending.flat_map(Offsets::keys).copied().filter(is_wanted).collect())
    }

    fn check_txn_call(&self, id: &str, call: &TxnCall) -> Result<(), ErrorCode> {
        if !self.transactions.contains_key(id) {
            ErrorCode::INVALID_PRODUCER_ID_MAPPING.unless(matches!(call, TxnCall::Init { .. }))?;
            ErrorCode::POLICY_VIOLATION.unless(self.transactions.len() < MAX_IDS)?;
        }
        let TxnCall::CommitOffsets { group, committer, offsets } = call else { return Ok(()) };
        match self.groups.get(group) {
            Some(group) => group.check_committer(committer, offsets, true),
            None => ErrorCode::ILLEGAL_GENERATION.unless(committer.generation < 0),
        }
    }

    fn complete_txn(&mut self, id: &str, number: u64) {
        let Some(txn) = self.transactions.get_mut(id).filter(|txn| txn.number == number) else {
            return;
        };
        let TxnState::Prepared { commit } = txn.state else { return };
        txn.set_state(TxnState::Complete { commit }, &mut self.context);
        txn.partitions.clear();
        self.open.remove(id);
        for (group, mut offsets) in std::mem::take(&mut txn.offsets).into_iter().filter(|_| commit)
        {
            self.drop_pending_offsets(&group, &|one, other| {
                offsets.get(one).is_some_and(|own| other.committed_ms < own.committed_ms)
            });
            offsets.values_mut().for_each(|offset| offset.committed_ms = 0);
            self.groups.entry(group.clone()).or_default().commit(
                &group,
                offsets,
                &mut self.context,
            );
        }
    }

    /// Returns log entries, and the replies that may be sent when those are committed.
    pub fn turn(&mut self) -> (Vec<Bytes>, Vec<(ProposalId, Bytes)>) {
        self.run_timers();
        self.waiters.retain(|Waiter { call, group, wait, deadline_ms }| {
            let is_overdue = *deadline_ms <= self.context.now_ms;
            let result = match self.groups.get(group).map(Group::classic) {
                Some(group) => group.poll(wait, is_overdue).transpose(),
                None => Some(Err(ErrorCode::UNKNOWN_MEMBER_ID)),
            };
            let is_waiting = result.is_none();
            self.replies.extend(result.map(|result| (*call, encode(result))));
            is_waiting
        });
        let changed = std::mem::take(&mut self.context.changed).into_iter();
        let entries = records::to_entries(changed.map(|key| (key.clone(), self.record(&key))));
        (entries, std::mem::take(&mut self.replies))
    }

    /// The term has ended. Returns the waiting calls, which can be repeated on the next leader.
    #[must_use]
    pub fn end(self) -> Vec<ProposalId> {
        self.waiters.into_iter().map(|waiter| waiter.call).collect()
    }

    fn run_timers(&mut self) {
        let Context { now_ms, wall_clock_ms, .. } = self.context;
        if now_ms >= self.next_timers_ms {
            self.next_timers_ms = now_ms + TIMER_INTERVAL_MS;
            self.active.retain(|id| {
                self.groups.get_mut(id).is_some_and(|own| own.run_timers(id, &mut self.context))
            });
        }
        if self.is_offset_check_due() {
            self.offsets_checked_ms = now_ms;
            self.expire_offsets();
        }
        if now_ms >= self.next_expiry_ms {
            self.next_expiry_ms = now_ms + EXPIRY_INTERVAL_MS;
            let is_recent = |own: &&Catalog| wall_clock_ms <= own.read_ms + MAX_CATALOG_AGE_MS;
            let catalog = self.context.catalog.as_ref().filter(is_recent);
            let since_ms = catalog.map_or(0, |own| wall_clock_ms.saturating_sub(own.txn_expiry_ms));
            let is_unused = |txn: &Transaction| !txn.is_open() && txn.updated_ms < since_ms;
            let unused = self.transactions.extract_if(.., |_, txn| is_unused(txn));
            self.context.changed.extend(unused.map(|(id, _)| Key::Txn(id)));
        }
    }

    /// An old catalog may lack a longer retention.
    fn is_offset_check_due(&self) -> bool {
        self.context.catalog.as_ref().is_some_and(|Catalog { settings, read_ms, .. }| {
            self.context.now_ms - self.offsets_checked_ms >= settings.retention_check_interval_ms
                && self.context.wall_clock_ms.saturating_sub(*read_ms) <= MAX_CATALOG_AGE_MS
        })
    }

    /// Also deletes the groups that have neither members nor offsets.
    fn expire_offsets(&mut self) {
        let Context { catalog: Some(catalog), wall_clock_ms, changed, .. } = &mut self.context
        else {
            return;
        };
        let before_ms = wall_clock_ms.saturating_sub(catalog.settings.retention_ms);
        let in_txn = self.open.iter().flat_map(|id| self.transactions[id].offsets.keys());
        let in_txn = BTreeSet::from_iter(in_txn);
        self.groups.retain(|id, group| {
            if in_txn.contains(id) {
                return true;
            }
            for partition in group.expired_offsets(before_ms, catalog) {
                group.offsets.0.remove(&partition);
                changed.insert(Key::Offset { group: id.clone(), partition });
            }
            let stays = group.has_timers() || !group.offsets.0.is_empty();
            changed.extend((!stays).then(|| Key::Group(id.clone())));
            stays
        });
    }

    fn record(&self, key: &Key) -> Option<Bytes> {
        Some(match key {
            Key::LastNumber => self.context.last_number.to_bytes(),
            Key::Group(id) => {
                let group = self.groups.get(id)?;
                let whole = Some(group.to_bytes()).filter(|bytes| bytes.len() <= MAX_RECORD_BYTES);
                // The members of a larger group join again after a leader change.
                whole.unwrap_or_else(|| group.without_members().to_bytes())
            }
            Key::Offset { group, partition } => {
                self.groups.get(group)?.offsets.0.get(partition)?.to_bytes()
            }
            Key::Txn(id) => self.transactions.get(id)?.to_bytes(),
        })
    }
}

fn encode(result: Result<Bytes, ErrorCode>) -> Bytes {
    result.unwrap_or_else(|code| Err::<bool, _>(code).to_bytes())
}

/// Below the timeout of a call, and below the session timeout of a waiting member.
const MAX_WAIT_MS: u64 = 2000;
/// Of groups, and of transactional IDs. A full disk refuses neither, so that consumers can drain topics.
const MAX_IDS: usize = 1_000_000;
const TIMER_INTERVAL_MS: u64 = 100;
const EXPIRY_INTERVAL_MS: u64 = 10 * 60 * 1000;
const MAX_CATALOG_AGE_MS: u64 = 5000;
