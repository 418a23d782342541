//! [`Group`]: the offsets of a consumer group, and its members in either protocol. An empty group takes the
//! protocol of the next member that joins.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_base::wire;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::ListedGroup;

use crate::call::{Committer, GroupCall, Offset, Offsets, PartitionId};
use crate::classic::{ClassicGroup, Wait};
use crate::consumer::ConsumerGroup;
use crate::context::{Context, reply};
use crate::records::{Key, Volatile};

/// At most one of the two protocols has members.
#[derive(Default)]
pub(crate) struct Group {
    is_consumer_protocol: bool,
    classic: ClassicGroup,
    consumer: ConsumerGroup,
    /// When the members last changed, or the cluster was restored.
    pub updated_ms: u64,
    /// Each is a record of its own.
    pub offsets: Volatile<Offsets>,
}

wire!(struct Group { is_consumer_protocol, classic, consumer, updated_ms, offsets });

pub(crate) enum Progress {
    Done(Bytes),
    Waiting(Wait),
}

impl Group {
    pub fn on_call(
        &mut self,
        id: &str,
        call: GroupCall,
        context: &mut Context,
    ) -> Result<Progress, ErrorCode> {
        let result = self.dispatch(id, call, context);
        self.note_changes(id, context);
        result
    }

    fn dispatch(
        &mut self,
        id: &str,
        call: GroupCall,
        context: &mut Context,
    ) -> Result<Progress, ErrorCode> {
        let result = match call {
            GroupCall::Join { request, client, needs_member_id } => {
                ErrorCode::INCONSISTENT_GROUP_PROTOCOL.unless(self.consumer.is_empty())?;
                self.is_consumer_protocol = false;
                let wait = self.classic.join(request, client, needs_member_id, context)?;
                return Ok(Progress::Waiting(wait));
            }
            GroupCall::Sync(request) => {
                return self.classic.sync(request, context).map(Progress::Waiting);
            }
            GroupCall::Heartbeat(request) => {
                self.classic.heartbeat(&request, context).and(reply(true))
            }
            GroupCall::Leave(members) => reply(Vec::from_iter(members.iter().map(|member| {
                ErrorCode::of(&match self.is_consumer_protocol {
                    true => self.consumer.remove(member),
                    false => self.classic.leave(member, context),
                })
            }))),
            GroupCall::ConsumerHeartbeat(heartbeat) => {
                ErrorCode::GROUP_ID_NOT_FOUND.unless(self.classic.is_empty())?;
                self.is_consumer_protocol = true;
                reply(self.consumer.heartbeat(heartbeat, context)?)
            }
            GroupCall::DescribeClassic if !self.is_consumer_protocol => {
                reply(self.classic.describe())
            }
            GroupCall::DescribeConsumer if self.is_consumer_protocol => {
                reply(self.consumer.describe())
            }
            GroupCall::DescribeClassic | GroupCall::DescribeConsumer => {
                Err(ErrorCode::GROUP_ID_NOT_FOUND)
            }
            GroupCall::Commit { committer, offsets } => {
                self.check_committer(&committer, false)?;
                self.commit(id, offsets, context);
                reply(true)
            }
            GroupCall::DeleteOffsets(partitions) => {
                reply(self.delete_offsets(id, partitions, context)?)
            }
            GroupCall::Delete => {
                ErrorCode::NON_EMPTY_GROUP.unless(self.is_empty()).and(reply(true))
            }
        };
        result.map(Progress::Done)
    }

    pub fn check_committer(&self, who: &Committer, in_txn: bool) -> Result<(), ErrorCode> {
        // Old transactional producers do not name their consumer.
        if who.generation < 0 && (self.is_empty() || (in_txn && who.member_id.is_empty())) {
            return Ok(());
        }
        match self.is_consumer_protocol {
            true => self.consumer.check_committer(who, in_txn),
            false => self.classic.check_committer(who, in_txn),
        }
    }

    pub fn commit(&mut self, id: &str, offsets: Offsets, context: &mut Context) {
        for (partition, offset) in offsets {
            let committed_ms = context.wall_clock_ms.saturating_add(offset.committed_ms);
            let offset = Offset { committed_ms, ..offset };
            self.offsets.0.insert(partition, offset);
            context.changed.insert(Key::Offset { group: id.into(), partition });
        }
    }

    fn delete_offsets(
        &mut self,
        id: &str,
        partitions: Vec<(String, PartitionId)>,
        context: &mut Context,
    ) -> Result<BTreeSet<PartitionId>, ErrorCode> {
        let subscribed = self.classic.subscribed_topics().ok_or(ErrorCode::NON_EMPTY_GROUP)?;
        let mut in_use = BTreeSet::new();
        for (name, partition) in partitions {
            if subscribed.contains(&name) || self.consumer.subscribes_to(partition.topic) {
                in_use.insert(partition);
            } else if self.offsets.0.remove(&partition).is_some() {
                context.changed.insert(Key::Offset { group: id.into(), partition });
            }
        }
        Ok(in_use)
    }

    /// Returns whether it still has timers.
    pub fn run_timers(&mut self, id: &str, context: &mut Context) -> bool {
        self.classic.run_timers(context);
        self.consumer.run_timers(context);
        self.note_changes(id, context);
        self.has_timers()
    }

    fn note_changes(&mut self, id: &str, context: &mut Context) {
        assert!(self.classic.is_empty() || self.consumer.is_empty(), "members share one protocol");
        let flags = [&mut self.classic.is_changed.0, &mut self.consumer.is_changed.0];
        if flags.map(std::mem::take).contains(&true) {
            self.updated_ms = context.wall_clock_ms;
            context.changed.insert(Key::Group(id.into()));
        }
    }

    fn is_empty(&self) -> bool {
        self.classic.is_empty() && self.consumer.is_empty()
    }

    pub fn has_timers(&self) -> bool {
        !self.is_empty() || self.classic.expects_members()
    }

    pub fn was_used_since(&self, time_ms: u64) -> bool {
        self.has_timers()
            || self.updated_ms >= time_ms
            || self.offsets.0.values().any(|offset| offset.committed_ms >= time_ms)
    }

    pub fn classic(&self) -> Option<&ClassicGroup> {
        (!self.is_consumer_protocol).then_some(&self.classic)
    }

    /// Generations and epochs continue.
    pub fn without_members(&self) -> Self {
        let mut empty = Group { updated_ms: self.updated_ms, ..Group::default() };
        empty.classic.generation = self.classic.generation;
        empty.consumer.epoch = self.consumer.epoch;
        empty
    }

    pub fn listed(&self, id: &str) -> ListedGroup {
        let fields = match self.is_consumer_protocol {
            true => [id, "consumer", self.consumer.state(), "consumer"],
            false => [id, &self.classic.protocol_type, self.classic.state(), "classic"],
        };
        let [group_id, protocol_type, state, group_type] = fields.map(String::from);
        ListedGroup { group_id, protocol_type, state, group_type }
    }
}
