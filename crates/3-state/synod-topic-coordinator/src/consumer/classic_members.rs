//! Members that speak the classic protocol in a [`ConsumerGroup`], while a service changes its protocol.
//!
//! Their generation is their member epoch, and none is the leader. A heartbeat tells such a member to join
//! when it has a step to take. The join reports what it owns, and the sync returns what it may own.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::{
    ByTopic, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest,
    SyncGroupResponse,
};

use super::{ConsumerGroup, Member, Partitions};
use crate::call::{Client, Subscription, TopicId};
use crate::catalog::Catalog;
use crate::classic::{self, Protocols};
use crate::context::Context;
use crate::embedded::{EmbeddedAssignment, EmbeddedSubscription, PROTOCOL_TYPE};

#[derive(Clone, PartialEq, Default)]
pub(crate) struct ClassicMember {
    pub session_timeout_ms: i32,
    pub protocols: Protocols,
    /// Of the topics that it wants or owns, even if they are deleted.
    pub topic_names: BTreeMap<TopicId, String>,
    /// It must join or sync within its rebalance timeout from then.
    pub awaited_since_ms: Option<u64>,
}

impl ConsumerGroup {
    pub fn join(
        &mut self,
        request: JoinGroupRequest,
        client: Client,
        needs_member_id: bool,
        context: &mut Context,
    ) -> Result<JoinGroupResponse, ErrorCode> {
        let (old_id, wanted) = self.check_join(&request, context)?;
        let mut id = request.member_id.clone();
        if id.is_empty() {
            id = context.new_member_id(request.instance_id.as_ref().unwrap_or(&client.id));
            if needs_member_id && request.instance_id.is_none() {
                let error = ErrorCode::MEMBER_ID_REQUIRED;
                return Ok(JoinGroupResponse { error, member_id: id, ..Default::default() });
            }
        }
        let catalog = context.catalog()?;
        let old = old_id.and_then(|id| self.members.remove(&id));
        let mut member = Member {
            client,
            rack_id: wanted.rack_id,
            rebalance_timeout_ms: classic::rebalance_timeout_ms(&request),
            subscription: Subscription::new(wanted.topics, String::new()),
            ..old.clone().unwrap_or_default()
        };
        member.instance_id = request.instance_id.clone().or(member.instance_id);
        member.last_seen_ms.0 = context.now_ms;
        member.classic.0 = Some(ClassicMember {
            session_timeout_ms: request.session_timeout_ms,
            protocols: classic::protocols(&request),
            awaited_since_ms: Some(context.now_ms),
            ..member.classic.0.take().unwrap_or_default()
        });
        member.resolve_topics(catalog);
        let needs_target = old.is_none_or(|old| !member.wants_the_same(&old));
        let owned = member.still_owned(&wanted.owned);
        self.members.insert(id.clone(), member);
        if needs_target {
            self.start_epoch();
        }
        // What it has given up already needs no further round.
        let Member { assigned, target, commit_epoch, .. } =
            self.members.get_mut(&id).expect("it was inserted");
        let is_given_up = |one: &_| !owned.contains(one) && !target.contains(one);
        if assigned.extract_if(.., is_given_up).count() > 0 {
            *commit_epoch = 0;
        }
        self.reconcile(&id, Some(&owned), context);
        self.is_changed.0 = true;
        Ok(JoinGroupResponse {
            generation: self.members[&id].epoch,
            protocol_type: Some(request.protocol_type),
            protocol_name: request.protocols[0].name.clone(),
            member_id: id,
            ..Default::default()
        })
    }

    /// Returns the ID under which the member is known, and its subscription.
    fn check_join(
        &self,
        request: &JoinGroupRequest,
        context: &Context,
    ) -> Result<(Option<String>, EmbeddedSubscription), ErrorCode> {
        let (id, instance_id) = (&request.member_id, request.instance_id.as_ref());
        let old_id = self.id_of_instance(instance_id).unwrap_or(id);
        let (old, settings) = (self.members.get(old_id), context.catalog()?.settings);
        let has_room = old.is_some() || self.members.len() < settings.max_consumer_members;
        ErrorCode::GROUP_MAX_SIZE_REACHED.unless(has_room)?;
        let may_mix = settings.allows_upgrade
            || settings.allows_downgrade
            || old.is_some_and(Member::is_classic);
        ErrorCode::INCONSISTENT_GROUP_PROTOCOL
            .unless(may_mix && request.protocol_type == PROTOCOL_TYPE)?;
        let others = self.members.iter().filter(|(other, _)| *other != old_id);
        let others = others.filter_map(|(_, other)| Some(&other.classic.0.as_ref()?.protocols));
        classic::check_protocols(request, &Vec::from_iter(others))?;
        let wanted = EmbeddedSubscription::decode(&request.protocols[0].metadata);
        let wanted = wanted.ok_or(ErrorCode::INCONSISTENT_GROUP_PROTOCOL)?;
        // A new dynamic member brings the ID that it has just got. One that was removed must learn that its
        // partitions are lost.
        if !id.is_empty() && (instance_id.is_some() || !wanted.owned.is_empty()) {
            self.find_member(id, instance_id)?;
        }
        Ok((old.map(|_| old_id.clone()), wanted))
    }

    pub fn sync(
        &mut self,
        request: SyncGroupRequest,
        context: &Context,
    ) -> Result<SyncGroupResponse, ErrorCode> {
        let SyncGroupRequest { member_id, instance_id, protocol_type, protocol_name, .. } = request;
        let group_epoch = self.epoch;
        let member =
            self.renew_session(&member_id, instance_id.as_ref(), request.generation, context)?;
        let classic = member.classic.0.as_mut().ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        let supports = |name| classic::metadata(&classic.protocols, name).is_some();
        ErrorCode::INCONSISTENT_GROUP_PROTOCOL.unless(
            protocol_type.as_deref().is_none_or(|theirs| theirs == PROTOCOL_TYPE)
                && protocol_name.as_deref().is_none_or(supports),
        )?;
        if member.epoch < group_epoch && member.revoking.is_empty() {
            classic.awaited_since_ms.get_or_insert(context.now_ms);
            return Err(ErrorCode::REBALANCE_IN_PROGRESS);
        }
        classic.awaited_since_ms = None;
        let assignment = classic.encode_assignment(&member.assigned);
        Ok(SyncGroupResponse { protocol_type, protocol_name, assignment, ..Default::default() })
    }

    pub fn classic_heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        context: &Context,
    ) -> Result<(), ErrorCode> {
        let HeartbeatRequest { member_id: id, instance_id, generation, .. } = request;
        let member = self.renew_session(id, instance_id.as_ref(), *generation, context)?;
        if let Some(catalog) = &context.catalog
            && catalog.revision > member.revision.0
            && member.resolve_topics(catalog)
        {
            self.start_epoch();
        }
        let must_join = self.has_step_for(&self.members[id], context);
        if must_join && let Some(own) = self.members.get_mut(id).and_then(|m| m.classic.0.as_mut())
        {
            own.awaited_since_ms.get_or_insert(context.now_ms);
        }
        ErrorCode::REBALANCE_IN_PROGRESS.unless(!must_join)
    }

    /// A join interrupts an eager member, so it waits until all its new partitions are free.
    fn has_step_for(&self, member: &Member, context: &Context) -> bool {
        let missing = &member.target - &member.assigned;
        let has_none = |other: &Member| !other.owned().any(|one| missing.contains(one));
        member.epoch < self.epoch
            || !member.revoking.is_empty()
            || (!missing.is_empty()
                && self.members.values().all(has_none)
                && !missing
                    .iter()
                    .any(|one| self.is_read_under_other_id(one.topic, member, context)))
    }

    /// Whether `taker` must wait for `topic`, because it may have been deleted and created again.
    pub(super) fn is_read_under_other_id(
        &self,
        topic: TopicId,
        taker: &Member,
        context: &Context,
    ) -> bool {
        self.is_read_under_old_id(topic, taker, context)
            || (taker.is_classic() && self.is_read_under_new_id(topic, context))
    }

    /// Whether a member may own a topic that has replaced `topic` since the catalog was read. A classic
    /// member would fetch that one by its name. This ends when the catalog has the unknown topic, or when
    /// its owner learns that it is deleted.
    fn is_read_under_new_id(&self, topic: TopicId, context: &Context) -> bool {
        let is_known = |id| context.catalog.as_ref().is_some_and(|own| own.entries.has_topic(id));
        self.members.values().any(|other| {
            !other.topics.contains_key(&topic) && other.owned().any(|one| !is_known(one.topic))
        })
    }

    /// Whether a classic member may want or own a deleted topic with the name of `topic`, which `taker`
    /// wants. It fetches by name, so it reads the new topic until it gives up the old one.
    fn is_read_under_old_id(&self, topic: TopicId, taker: &Member, context: &Context) -> bool {
        let catalog = context.catalog.as_ref().filter(|own| own.revision >= taker.revision.0);
        let Subscription { names, regex } = &taker.subscription;
        let may_be_named = |name: &String| match catalog {
            Some(catalog) => catalog.entries.topic(name).is_some_and(|(id, _)| id == topic),
            None => names.contains(name) || !regex.is_empty(),
        };
        self.members.values().any(|other| {
            other.classic.0.iter().flat_map(|own| &own.topic_names).any(|(old, name)| {
                !taker.topics.contains_key(old)
                    && may_be_named(name)
                    && (other.topics.contains_key(old)
                        || other.owned().any(|one| one.topic == *old))
            })
        })
    }

    fn renew_session(
        &mut self,
        id: &str,
        instance_id: Option<&String>,
        generation: i32,
        context: &Context,
    ) -> Result<&mut Member, ErrorCode> {
        ErrorCode::UNKNOWN_MEMBER_ID.unless(self.find_member(id, instance_id)?.is_classic())?;
        let member = self.members.get_mut(id).expect("it was found");
        ErrorCode::ILLEGAL_GENERATION.unless(generation == member.epoch)?;
        member.last_seen_ms.0 = context.now_ms;
        Ok(member)
    }
}

impl Member {
    /// Looks up a classic member's subscription. Returns whether the result has changed.
    pub fn resolve_topics(&mut self, catalog: &Catalog) -> bool {
        let owned = BTreeSet::from_iter(self.owned().map(|one| one.topic));
        let Some(ClassicMember { topic_names, .. }) = &mut self.classic.0 else { return false };
        topic_names.retain(|topic, _| owned.contains(topic));
        let old = std::mem::take(&mut self.topics);
        for name in &self.subscription.names {
            if let Some((topic, count)) = catalog.entries.topic(name) {
                self.topics.insert(topic, count);
                topic_names.insert(topic, name.clone());
            }
        }
        self.revision.0 = catalog.revision;
        self.topics != old
    }

    /// Those of its partitions that a classic member reports.
    fn still_owned(&self, reported: &[ByTopic<i32>]) -> Partitions {
        let reported = BTreeSet::from_iter(ByTopic::flatten(reported));
        let owned = self.owned().filter(|one| {
            let name = self.classic.0.as_ref().and_then(|own| own.topic_names.get(&one.topic));
            name.is_some_and(|name| reported.contains(&(name.as_str(), &one.index)))
        });
        owned.copied().collect()
    }
}

impl ClassicMember {
    /// In the version of its subscription.
    pub fn encode_assignment(&self, assigned: &Partitions) -> Bytes {
        let wanted = self.protocols.first().and_then(|own| EmbeddedSubscription::decode(&own.1));
        let names = &self.topic_names;
        let named = assigned.iter().filter_map(|one| Some((&**names.get(&one.topic)?, one.index)));
        let assignment =
            EmbeddedAssignment { topics: ByTopic::collect(named), ..Default::default() };
        assignment.encode(wanted.unwrap_or_default().version)
    }
}
