//! [`ConsumerGroup`]: the protocol of KIP-848. The coordinator computes a target assignment for each group
//! epoch, and every member moves toward it with its own heartbeats.
//!
//! A partition has at most one owner: a member gets it only after the last has given it up or left.

mod classic_members;

use std::collections::{BTreeMap, BTreeSet};

use synod_base::wire;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, DescribedAssignment,
    DescribedConsumer, DescribedConsumerGroup, LeavingMember, NamedTopicPartitions,
    TopicPartitions,
};

use crate::assignor::{self, Subscriber};
use crate::call::{
    Client, Committer, ConsumerHeartbeat, HeartbeatReply, Offsets, PartitionId, Subscription,
    TopicId,
};
use crate::catalog::Catalog;
use crate::context::Context;
use crate::records::Volatile;
pub(crate) use classic_members::ClassicMember;

pub(crate) type Partitions = BTreeSet<PartitionId>;

#[derive(Default)]
pub(crate) struct ConsumerGroup {
    pub epoch: i32,
    pub members: BTreeMap<String, Member>,
    pub is_changed: Volatile<bool>,
}

#[derive(Clone, PartialEq, Default)]
pub(crate) struct Member {
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client: Client,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<String>,
    pub subscription: Subscription,
    /// What matches the subscription, as of `revision`, with the partition counts.
    pub topics: BTreeMap<TopicId, i32>,
    pub revision: Volatile<i64>,
    pub epoch: i32,
    /// It has lost no partition since this epoch, so its commits from then on are valid.
    pub commit_epoch: i32,
    pub target: Partitions,
    /// It owns these two.
    pub assigned: Partitions,
    pub revoking: Partitions,
    /// The epoch in which it got each. A new leader knows only `commit_epoch`.
    pub owned_since: Volatile<BTreeMap<PartitionId, i32>>,
    pub revoking_since_ms: Volatile<u64>,
    pub last_seen_ms: Volatile<u64>,
    /// The group's setting at its last heartbeat.
    pub session_timeout_ms: Volatile<Option<i32>>,
    /// Stored in the other half of the group's record.
    pub classic: Volatile<Option<ClassicMember>>,
}

wire!(struct ConsumerGroup { epoch, members, is_changed });
wire!(struct Member {
    instance_id, rack_id, client, rebalance_timeout_ms, assignor, subscription, topics, revision,
    epoch, commit_epoch, target, assigned, revoking, owned_since, revoking_since_ms, last_seen_ms,
    session_timeout_ms, classic,
});

impl ConsumerGroup {
    pub fn heartbeat(
        &mut self,
        ConsumerHeartbeat { request, client, revision, topics }: ConsumerHeartbeat,
        context: &mut Context,
    ) -> Result<HeartbeatReply, ErrorCode> {
        let owned = request.owned.as_deref().map(from_topics);
        let Catalog { settings, entries, .. } = context.catalog()?;
        let session_timeout_ms = Volatile(Some(entries.session_timeout_ms(&request.group_id)));
        let interval_ms = entries.heartbeat_interval_ms(&request.group_id);
        let old_id =
            self.check_heartbeat(&request, owned.as_ref(), settings.max_consumer_members)?;
        if request.member_epoch < 0 {
            self.leave(&request.member_id, request.member_epoch, context);
            return Ok(respond(request.member_id, request.member_epoch, 0, None));
        }
        let old = old_id.as_ref().map(|id| self.members[id].clone()).unwrap_or_default();
        // A client sends all fields after an error, and then needs the assignment again.
        let is_complete = request.rebalance_timeout_ms >= 0
            && (request.topic_names.is_some() || request.topic_regex.is_some())
            && owned.is_some();
        let subscription = Subscription::new(
            request.topic_names.unwrap_or_else(|| old.subscription.names.clone()),
            request.topic_regex.unwrap_or_else(|| old.subscription.regex.clone()),
        );
        let (topics, revision) = match topics {
            _ if subscription == old.subscription && revision <= old.revision.0 => {
                (old.topics.clone(), old.revision)
            }
            Some(topics) => (topics, Volatile(revision)),
            None => return Ok(HeartbeatReply::NeedsTopics(subscription)),
        };
        let id = Some(request.member_id).filter(|id| !id.is_empty());
        let id = id.unwrap_or_else(|| context.new_member_id(&client.id));
        let old =
            Member { revision, session_timeout_ms, last_seen_ms: Volatile(context.now_ms), ..old };
        let mut new =
            Member { client, subscription, topics, classic: Volatile(None), ..old.clone() };
        new.instance_id = request.instance_id.or(new.instance_id);
        new.rack_id = request.rack_id.or(new.rack_id);
        new.assignor = request.assignor.or(new.assignor);
        if request.rebalance_timeout_ms >= 0 {
            new.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        if request.member_epoch == 0 {
            (new.assigned, new.revoking, new.commit_epoch) = Default::default();
        }
        let needs_target = !new.wants_the_same(&old);
        let is_new = old_id.and_then(|id| self.members.remove(&id)).is_none();
        self.members.insert(id.clone(), new);
        if is_new || needs_target {
            self.start_epoch();
        }
        self.reconcile(&id, owned.as_ref(), context);

        let new = &self.members[&id];
        debug_assert!(new.assigned.is_disjoint(&new.revoking));
        self.is_changed.0 |= *new != old;
        let knows_assignment = request.member_epoch > 0
            && (old.epoch, &new.assigned) == (request.member_epoch, &old.assigned)
            && owned.is_none_or(|owned| owned == new.assigned)
            && !is_complete;
        let interval_ms = if new.assigned == new.target {
            interval_ms
        } else {
            interval_ms.min(WAITING_INTERVAL_MS)
        };
        Ok(respond(id, new.epoch, interval_ms, (!knows_assignment).then_some(&new.assigned)))
    }

    /// Returns the ID under which the member is known.
    fn check_heartbeat(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        owned: Option<&Partitions>,
        max_members: usize,
    ) -> Result<Option<String>, ErrorCode> {
        let (id, epoch) = (&request.member_id, request.member_epoch);
        let is_known = |name: &String| [UNIFORM, RANGE].contains(&&**name);
        ErrorCode::UNSUPPORTED_ASSIGNOR.unless(request.assignor.as_ref().is_none_or(is_known))?;
        let instance_id = request.instance_id.as_ref();
        if epoch != 0 {
            ErrorCode::UNKNOWN_MEMBER_ID
                .unless(!self.find_member(id, instance_id)?.is_classic())?;
        } else if let Some(other) = self.id_of_instance(instance_id).filter(|other| *other != id) {
            // A classic static member stops without a word.
            let old = &self.members[other];
            ErrorCode::UNRELEASED_INSTANCE_ID
                .unless(old.epoch == RESTARTING || old.is_classic())?;
            ErrorCode::FENCED_INSTANCE_ID.unless(!self.members.contains_key(id))?;
            return Ok(Some(other.clone()));
        }
        let Some(member) = self.members.get(id) else {
            ErrorCode::GROUP_MAX_SIZE_REACHED.unless(self.members.len() < max_members)?;
            return Ok(None);
        };
        let has_lost_response = epoch < member.epoch
            && owned.is_some_and(|owned| owned.iter().all(|one| member.owns(one)));
        let is_current = epoch <= 0 || epoch == member.epoch || has_lost_response;
        ErrorCode::FENCED_MEMBER_EPOCH.unless(is_current).map(|()| Some(id.clone()))
    }

    fn reconcile(&mut self, id: &str, owned: Option<&Partitions>, context: &Context) {
        let (id, mut member) = self.members.remove_entry(id).expect("it has just been inserted");
        if !member.revoking.is_empty() && owned.is_some_and(|own| own.is_disjoint(&member.revoking))
        {
            (member.revoking, member.commit_epoch) = Default::default();
        }
        if member.revoking.is_empty() && !member.assigned.is_subset(&member.target) {
            member.revoking = &member.assigned - &member.target;
            member.assigned = &member.assigned & &member.target;
            member.revoking_since_ms.0 = context.now_ms;
        }
        if member.revoking.is_empty() {
            let mut free = &member.target - &member.assigned;
            for other in self.members.values().take_while(|_| member.assigned != member.target) {
                other.assigned.iter().chain(&other.revoking).for_each(|one| _ = free.remove(one));
            }
            member.owned_since.0.retain(|one, _| member.assigned.contains(one));
            free.retain(|one| !self.is_read_under_other_id(one.topic, &member, context));
            member.owned_since.0.extend(free.iter().map(|one| (*one, self.epoch)));
            member.assigned.append(&mut free);
            member.epoch = self.epoch;
            if member.commit_epoch == 0 {
                member.commit_epoch = self.epoch;
            }
        }
        self.members.insert(id, member);
    }

    fn leave(&mut self, id: &str, epoch: i32, context: &Context) {
        match self
            .members
            .get_mut(id)
            .filter(|own| epoch == RESTARTING && own.instance_id.is_some())
        {
            Some(member) => {
                // Its target stays reserved for it.
                (member.assigned, member.revoking) = Default::default();
                (member.epoch, member.last_seen_ms.0) = (RESTARTING, context.now_ms);
                self.is_changed.0 = true;
            }
            None => {
                self.members.remove(id);
                self.start_epoch();
            }
        }
    }

    /// A classic member leaves, or an administrator removes any member.
    pub fn remove(&mut self, who: &LeavingMember) -> Result<(), ErrorCode> {
        let instance_id = who.instance_id.as_ref();
        let by_instance = self.id_of_instance(instance_id).filter(|_| who.member_id.is_empty());
        let id = by_instance.unwrap_or(&who.member_id).clone();
        self.find_member(&id, instance_id)?;
        self.members.remove(&id);
        self.start_epoch();
        Ok(())
    }

    pub fn run_timers(&mut self, group_id: &str, context: &Context) {
        let Some(Catalog { entries, .. }) = &context.catalog else { return };
        let configured = || entries.session_timeout_ms(group_id);
        let expired = self.members.extract_if(.., |_, own| {
            let (session_timeout_ms, awaited_since_ms) = match &own.classic.0 {
                Some(classic) => (classic.session_timeout_ms, classic.awaited_since_ms),
                None => (
                    *own.session_timeout_ms.0.get_or_insert_with(configured),
                    (!own.revoking.is_empty()).then_some(own.revoking_since_ms.0),
                ),
            };
            context.has_passed(own.last_seen_ms.0, session_timeout_ms)
                || awaited_since_ms
                    .is_some_and(|ms| context.has_passed(ms, own.rebalance_timeout_ms))
        });
        if expired.count() > 0 {
            self.start_epoch();
        }
    }

    pub fn start_epoch(&mut self) {
        (self.epoch, self.is_changed.0) = (self.epoch + 1, true);
        let assign = if self.assignor() == RANGE { assignor::range } else { assignor::uniform };
        let mut members = Vec::from_iter(self.members.values_mut());
        // So static members keep their ranges when their member IDs change.
        synod_base::sort::by(&mut members, |a, b| a.instance_id.cmp(&b.instance_id));
        let members = members.into_iter();
        assign(&mut Vec::from_iter(
            members.map(|m| Subscriber { topics: &m.topics, target: &mut m.target }),
        ));
    }

    /// The one that most members ask for.
    fn assignor(&self) -> &'static str {
        let wishes = || self.members.values().filter_map(|member| member.assignor.as_ref());
        let for_range = wishes().filter(|name| *name == RANGE).count();
        if 2 * for_range > wishes().count() { RANGE } else { UNIFORM }
    }

    /// A commit may cross a heartbeat, so an older epoch is valid for partitions that are owned since then.
    pub fn check_committer(
        &self,
        who: &Committer,
        offsets: &Offsets,
        in_txn: bool,
    ) -> Result<(), ErrorCode> {
        let member = self.members.get(&who.member_id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        let has_kept = |one: &PartitionId| {
            let since = *member.owned_since.0.get(one).unwrap_or(&member.commit_epoch);
            member.owns(one) && (1..=who.generation).contains(&since)
        };
        let stale = match in_txn || member.is_classic() {
            true => ErrorCode::ILLEGAL_GENERATION,
            false => ErrorCode::STALE_MEMBER_EPOCH,
        };
        let is_older = who.generation < member.epoch;
        stale.unless(who.generation == member.epoch || (is_older && offsets.keys().all(has_kept)))
    }

    fn find_member(&self, id: &str, instance_id: Option<&String>) -> Result<&Member, ErrorCode> {
        if instance_id.is_some() {
            let current = self.id_of_instance(instance_id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
            ErrorCode::FENCED_INSTANCE_ID.unless(current == id)?;
        }
        self.members.get(id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)
    }

    pub fn id_of_instance(&self, instance_id: Option<&String>) -> Option<&String> {
        let wanted = Some(instance_id?);
        Some(self.members.iter().find(|(_, member)| member.instance_id.as_ref() == wanted)?.0)
    }

    pub fn describe(&self) -> DescribedConsumerGroup {
        let described = |partitions: &Partitions| {
            let unnamed = |TopicPartitions { topic_id, partitions }| NamedTopicPartitions {
                topic_id,
                name: String::new(),
                partitions,
            };
            DescribedAssignment { topics: to_topics(partitions).into_iter().map(unnamed).collect() }
        };
        let members = self.members.iter().map(|(id, member)| DescribedConsumer {
            member_id: id.clone(),
            instance_id: member.instance_id.clone(),
            rack_id: member.rack_id.clone(),
            member_epoch: member.epoch,
            client_id: member.client.id.clone(),
            client_host: member.client.host.clone(),
            topic_names: member.subscription.names.clone(),
            topic_regex: Some(member.subscription.regex.clone()).filter(|own| !own.is_empty()),
            assignment: match member.epoch {
                RESTARTING => described(&member.target),
                _ => described(&(&member.assigned | &member.revoking)),
            },
            target_assignment: described(&member.target),
            member_type: i8::from(!member.is_classic()),
        });
        DescribedConsumerGroup {
            state: self.state().into(),
            group_epoch: self.epoch,
            assignment_epoch: self.epoch,
            assignor: self.assignor().into(),
            members: members.collect(),
            ..Default::default()
        }
    }

    pub fn state(&self) -> &'static str {
        let is_done = |own: &Member| own.epoch == self.epoch && own.has_its_target();
        match self.members.values().all(is_done) {
            _ if self.is_empty() => "Empty",
            true => "Stable",
            false => "Reconciling",
        }
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn subscribes_to(&self, topic: TopicId) -> bool {
        self.members.values().any(|member| member.topics.contains_key(&topic))
    }
}

impl Member {
    pub fn is_classic(&self) -> bool {
        self.classic.0.is_some()
    }

    pub fn owned(&self) -> impl Iterator<Item = &PartitionId> {
        self.assigned.iter().chain(&self.revoking)
    }

    fn owns(&self, partition: &PartitionId) -> bool {
        self.assigned.contains(partition) || self.revoking.contains(partition)
    }

    pub fn has_its_target(&self) -> bool {
        self.assigned == self.target && self.revoking.is_empty()
    }

    fn wants_the_same(&self, other: &Member) -> bool {
        (&self.subscription, &self.topics, &self.assignor)
            == (&other.subscription, &other.topics, &other.assignor)
    }
}

fn respond(
    id: String,
    epoch: i32,
    interval_ms: i32,
    assigned: Option<&Partitions>,
) -> HeartbeatReply {
    HeartbeatReply::Response(ConsumerGroupHeartbeatResponse {
        member_id: Some(id),
        member_epoch: epoch,
        heartbeat_interval_ms: interval_ms,
        assignment: assigned.map(|assigned| Assignment { topics: to_topics(assigned) }),
        ..Default::default()
    })
}

fn from_topics(topics: &[TopicPartitions]) -> Partitions {
    let partitions = topics.iter().flat_map(|own| {
        let topic = TopicId::from_uuid(own.topic_id);
        own.partitions.iter().map(move |&index| PartitionId { topic, index })
    });
    partitions.collect()
}

fn to_topics(partitions: &Partitions) -> Vec<TopicPartitions> {
    let topic = |same: &[&PartitionId]| TopicPartitions {
        topic_id: same[0].topic.to_uuid(),
        partitions: same.iter().map(|one| one.index).collect(),
    };
    Vec::from_iter(partitions).chunk_by(|a, b| a.topic == b.topic).map(topic).collect()
}

const UNIFORM: &str = "uniform";
const RANGE: &str = "range";
/// The epoch of a static member that has stopped and will return.
const RESTARTING: i32 = -2;
/// The heartbeat interval of a member that waits for partitions.
const WAITING_INTERVAL_MS: i32 = 250;
