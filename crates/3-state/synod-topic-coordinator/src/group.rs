//! [`Group`]: the offsets of a consumer group, and its members in either protocol. An empty group takes the
//! protocol of the next member that joins. Any other uses KIP-848 as long as one of its members does.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, Encoder, Wire};
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::{ConsumerGroupHeartbeatResponse, ListedGroup};

use crate::call::{
    Committer, ConsumerHeartbeat, GroupCall, HeartbeatReply, Offset, Offsets, PartitionId,
    Subscription,
};
use crate::catalog::Catalog;
use crate::classic::{ClassicGroup, Wait};
use crate::consumer::ConsumerGroup;
use crate::context::{Context, reply};
use crate::conversion;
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
    /// By member ID, the `received_ms` of each static member that has joined under this leader.
    join_times_ms: Volatile<BTreeMap<String, u64>>,
}

impl Wire for Group {
    fn put(&self, out: &mut Encoder) {
        self.is_consumer_protocol.put(out);
        match self.is_consumer_protocol {
            true => conversion::store_classic_members(&self.consumer).put(out),
            false => self.classic.put(out),
        }
        self.consumer.put(out);
        self.updated_ms.put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let mut group = Group {
            is_consumer_protocol: Wire::take(input)?,
            classic: Wire::take(input)?,
            consumer: Wire::take(input)?,
            updated_ms: Wire::take(input)?,
            offsets: Volatile::default(),
            join_times_ms: Volatile::default(),
        };
        if group.is_consumer_protocol {
            conversion::load_classic_members(
                &mut group.consumer,
                std::mem::take(&mut group.classic),
            );
        }
        Ok(group)
    }
}

pub(crate) enum Progress {
    Done(Bytes),
    /// Done, and it has committed or deleted these offsets.
    SetOffsets(Bytes, BTreeSet<PartitionId>),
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
                let settings = context.catalog()?.settings;
                let valid_ms =
                    settings.min_session_timeout_ms.max(0)..=settings.max_session_timeout_ms;
                ErrorCode::INVALID_SESSION_TIMEOUT
                    .unless(valid_ms.contains(&request.session_timeout_ms))?;
                if self.consumer.is_empty() {
                    let wait = self.classic.join(request, client, needs_member_id, context)?;
                    self.is_consumer_protocol = false;
                    return Ok(Progress::Waiting(wait));
                }
                reply(self.consumer.join(request, client, needs_member_id, context)?)
            }
            GroupCall::FindInstance(instance) => {
                reply(self.id_of_instance(Some(&instance)).cloned())
            }
            GroupCall::JoinInstance { request, client, replaces, received_ms } => {
                let instance = request.instance_id.clone();
                let current = self.id_of_instance(instance.as_ref());
                let is_late = current.is_some_and(|id| self.joined_after(id, received_ms, context));
                // Only a client that still waits for this join repeats it.
                ErrorCode::NOT_COORDINATOR.unless(current == replaces.as_ref() && !is_late)?;
                let join = GroupCall::Join { request, client, needs_member_id: false };
                let progress = self.dispatch(id, join, context)?;
                self.record_join_time(instance.as_ref(), received_ms);
                return Ok(progress);
            }
            GroupCall::Sync(request) if self.is_consumer_protocol => {
                reply(self.consumer.sync(request, context)?)
            }
            GroupCall::Heartbeat(request) if self.is_consumer_protocol => {
                self.consumer.classic_heartbeat(&request, context).and(reply(true))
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
            GroupCall::ConsumerHeartbeat(heartbeat)
                if heartbeat.request.member_epoch == 0 && !self.classic.is_empty() =>
            {
                reply(self.upgrade(heartbeat, context)?)
            }
            GroupCall::ConsumerHeartbeat(heartbeat) => {
                let response = self.consumer.heartbeat(heartbeat, context)?;
                self.is_consumer_protocol |= !self.consumer.is_empty();
                reply(response)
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
                self.check_committer(&committer, &offsets, false)?;
                self.classic.on_commit(&committer.member_id, context);
                let partitions = offsets.keys().copied().collect();
                self.commit(id, offsets, context);
                return Ok(Progress::SetOffsets(reply(true)?, partitions));
            }
            GroupCall::DeleteOffsets(partitions) => {
                let asked = BTreeSet::from_iter(partitions.iter().map(|(_, one)| *one));
                let in_use = self.delete_offsets(id, partitions, context)?;
                let deleted = &asked - &in_use;
                return Ok(Progress::SetOffsets(reply(in_use)?, deleted));
            }
            GroupCall::Delete => {
                ErrorCode::NON_EMPTY_GROUP.unless(self.is_empty()).and(reply(true))
            }
        };
        result.map(Progress::Done)
    }

    fn id_of_instance(&self, instance: Option<&String>) -> Option<&String> {
        self.classic.id_of_instance(instance).or_else(|| self.consumer.id_of_instance(instance))
    }

    /// Without the time of the member's join, the group's last change is an upper bound.
    fn joined_after(&self, member_id: &str, time_ms: u64, context: &Context) -> bool {
        let joined_ms = self.join_times_ms.0.get(member_id).copied().unwrap_or(self.updated_ms);
        // A time far ahead is from a wrong clock, and must not keep the instance from restarting.
        time_ms < joined_ms && joined_ms <= context.wall_clock_ms + MAX_CLOCK_SKEW_MS
    }

    fn record_join_time(&mut self, instance: Option<&String>, received_ms: u64) {
        let member_id = self.id_of_instance(instance).cloned();
        let (classic, consumer) = (&self.classic.members, &self.consumer.members);
        self.join_times_ms.0.retain(|id, _| classic.contains_key(id) || consumer.contains_key(id));
        self.join_times_ms.0.extend(member_id.map(|id| (id, received_ms)));
    }

    /// The first member that uses KIP-848 joins. The group stays classic unless it is admitted.
    fn upgrade(
        &mut self,
        heartbeat: ConsumerHeartbeat,
        context: &mut Context,
    ) -> Result<HeartbeatReply, ErrorCode> {
        // The catalog must have every owned topic. The repeated call has its latest revision.
        if heartbeat.topics.is_none() {
            let names = heartbeat.request.topic_names.unwrap_or_default();
            let regex = heartbeat.request.topic_regex.unwrap_or_default();
            return Ok(HeartbeatReply::NeedsTopics(Subscription::new(names, regex)));
        }
        let catalog = context.catalog()?;
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS.unless(catalog.revision >= heartbeat.revision)?;
        // The group may have been assigned a new topic while the call was under way.
        if catalog.read_ms < self.updated_ms
            && conversion::owns_unknown_topic(&self.classic, catalog)
        {
            return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        let mut upgraded = match conversion::upgrade(&self.classic, catalog) {
            Ok(upgraded) => upgraded,
            Err(why) => {
                return Ok(HeartbeatReply::Response(ConsumerGroupHeartbeatResponse {
                    error: ErrorCode::GROUP_ID_NOT_FOUND,
                    error_message: Some(format!("cannot convert the running classic group: {why}")),
                    ..Default::default()
                }));
            }
        };
        let response = upgraded.heartbeat(heartbeat, context)?;
        (self.classic, self.consumer) = (ClassicGroup::default(), upgraded);
        self.is_consumer_protocol = true;
        Ok(response)
    }

    pub fn check_committer(
        &self,
        who: &Committer,
        offsets: &Offsets,
        in_txn: bool,
    ) -> Result<(), ErrorCode> {
        // Old transactional producers do not name their consumer.
        let is_anonymous = who.member_id.is_empty() && who.instance_id.is_none();
        if who.generation < 0 && (self.is_empty() || (in_txn && is_anonymous)) {
            return Ok(());
        }
        match self.is_consumer_protocol {
            true => self.consumer.check_committer(who, offsets, in_txn),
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
        self.consumer.run_timers(id, context);
        self.note_changes(id, context);
        self.has_timers()
    }

    fn note_changes(&mut self, id: &str, context: &mut Context) {
        if self.consumer.is_changed.0
            && let Some(downgraded) = conversion::downgrade(&self.consumer, context)
        {
            (self.classic, self.is_consumer_protocol) = (downgraded, false);
            self.consumer.members.clear();
        }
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

    /// A group without members loses all its offsets together. One with members loses those of the topics
    /// that it no longer reads.
    pub fn expired_offsets(&self, before_ms: u64, catalog: &Catalog) -> Vec<PartitionId> {
        let old = self.offsets.0.iter().filter(|(_, offset)| offset.committed_ms < before_ms);
        let mut old = Vec::from_iter(old.map(|(partition, _)| *partition));
        old.retain(|one| !catalog.entries.is_deleted(one.topic));
        if !self.has_timers() {
            let is_unused = self.updated_ms < before_ms && old.len() == self.offsets.0.len();
            return if is_unused { old } else { Vec::new() };
        }
        let knows_topics = self.classic.is_stable() || !self.consumer.is_empty();
        let Some(names) = self.classic.subscribed_topics().filter(|_| knows_topics) else {
            return Vec::new();
        };
        let read =
            BTreeSet::from_iter(names.iter().filter_map(|own| Some(catalog.entries.topic(own)?.0)));
        old.retain(|one| !read.contains(&one.topic) && !self.consumer.subscribes_to(one.topic));
        old
    }

    pub fn classic(&self) -> &ClassicGroup {
        &self.classic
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

/// Each node is within a second of the cluster time.
const MAX_CLOCK_SKEW_MS: u64 = 2000;
