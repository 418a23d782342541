//! [`ClassicGroup`]: all members join, one of them computes the assignment, and all fetch it with a sync.
//!
//! A waiting join or sync is repeated by its broker every two seconds. That changes nothing, and keeps the
//! member's session alive.

mod rebalance;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::wire;
use synod_kafka_wire::messages::{
    ConsumerSubscription, DescribedGroup, DescribedMember, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, JoinedMember, LeavingMember, SyncGroupRequest, SyncGroupResponse,
};
use synod_kafka_wire::{ErrorCode, Field, Reader};

use crate::call::{Client, Committer};
use crate::context::{Context, reply};
use crate::embedded::PROTOCOL_TYPE;
use crate::records::Volatile;
use rebalance::InitialDelay;

/// Names with their metadata, the preferred first.
pub(crate) type Protocols = Vec<(String, Bytes)>;

#[derive(Default)]
pub(crate) struct ClassicGroup {
    state: State,
    pub generation: i32,
    pub protocol_type: String,
    pub protocol: String,
    leader: String,
    pub members: BTreeMap<String, Member>,
    /// The IDs of members that have yet to join with them, and when they expire.
    expected: Volatile<BTreeMap<String, u64>>,
    /// The members have the rebalance timeout from then to join, or to sync.
    phase_since_ms: Volatile<u64>,
    initial_delay: Volatile<InitialDelay>,
    pub is_changed: Volatile<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum State {
    #[default]
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
}

#[derive(Default)]
pub(crate) struct Member {
    pub instance_id: Option<String>,
    pub client: Client,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub protocols: Protocols,
    pub assignment: Bytes,
    /// It waits for the next generation.
    pub has_joined: Volatile<bool>,
    /// It has not asked for its assignment in this generation.
    pub must_sync: Volatile<bool>,
    pub last_seen_ms: Volatile<u64>,
}

/// A call of a member whose reply depends on the group's later state.
pub(crate) enum Wait {
    MemberIdRequired(String),
    Join(String),
    Sync(String, i32),
}

wire!(struct ClassicGroup {
    state, generation, protocol_type, protocol, leader, members, expected, phase_since_ms,
    initial_delay, is_changed,
});
wire!(enum State { 0 => Empty, 1 => PreparingRebalance, 2 => CompletingRebalance, 3 => Stable });
wire!(struct Member {
    instance_id, client, session_timeout_ms, rebalance_timeout_ms, protocols, assignment,
    has_joined, must_sync, last_seen_ms,
});

impl ClassicGroup {
    pub fn join(
        &mut self,
        request: JoinGroupRequest,
        client: Client,
        needs_member_id: bool,
        context: &mut Context,
    ) -> Result<Wait, ErrorCode> {
        let settings = context.catalog()?.settings;
        self.check_join(&request, settings.max_classic_members)?;
        let (protocols, rebalance_timeout_ms) =
            (protocols(&request), rebalance_timeout_ms(&request));
        let JoinGroupRequest { member_id: mut id, instance_id, session_timeout_ms, .. } = request;
        let mut has_restarted = false;
        if id.is_empty() {
            id = context.new_member_id(instance_id.as_ref().unwrap_or(&client.id));
            if let Some(old) = self.id_of_instance(instance_id.as_ref()).cloned() {
                has_restarted = true;
                self.rename_member(&old, &id);
            } else if needs_member_id && instance_id.is_none() {
                ErrorCode::GROUP_MAX_SIZE_REACHED.unless(self.expected.0.len() < MAX_EXPECTED)?;
                self.expected.0.insert(id.clone(), context.now_ms + session_timeout_ms as u64);
                return Ok(Wait::MemberIdRequired(id));
            }
        } else if instance_id.is_some() || self.expected.0.remove(&id).is_none() {
            self.check_member(&id, instance_id.as_ref())?;
        }
        if self.is_empty() {
            let delay_ms = settings.initial_rebalance_delay_ms;
            self.initial_delay.0 = InitialDelay::new(delay_ms, rebalance_timeout_ms, context);
            self.leader.clone_from(&id);
        } else if !self.members.contains_key(&id) {
            self.initial_delay.0.on_new_member(context);
        }
        let old = self.members.remove(&id).unwrap_or_default();
        let new = Member {
            instance_id: instance_id.or_else(|| old.instance_id.clone()),
            client,
            session_timeout_ms,
            rebalance_timeout_ms,
            protocols,
            assignment: old.assignment.clone(),
            last_seen_ms: Volatile(context.now_ms),
            ..old
        };
        self.protocol_type = request.protocol_type;
        self.members.insert(id.clone(), new);
        let new = &self.members[&id];
        let needs_rebalance = match self.state {
            State::Empty | State::PreparingRebalance => true,
            State::CompletingRebalance => has_restarted || new.protocols != old.protocols,
            State::Stable if has_restarted => {
                self.choose_protocol() != self.protocol || self.topics(new) != self.topics(&old)
            }
            State::Stable => id == self.leader || new.protocols != old.protocols,
        };
        if needs_rebalance {
            self.members.entry(id.clone()).and_modify(|member| member.has_joined.0 = true);
            self.rebalance(context);
        }
        Ok(Wait::Join(id))
    }

    fn check_join(&self, request: &JoinGroupRequest, max_members: usize) -> Result<(), ErrorCode> {
        let own_id =
            self.id_of_instance(request.instance_id.as_ref()).unwrap_or(&request.member_id);
        let has_room = self.members.contains_key(own_id) || self.members.len() < max_members;
        ErrorCode::GROUP_MAX_SIZE_REACHED.unless(has_room)?;
        ErrorCode::INCONSISTENT_GROUP_PROTOCOL.unless(
            !request.protocol_type.is_empty()
                && (self.is_empty() || request.protocol_type == self.protocol_type),
        )?;
        let others = self.members.iter().filter(|(id, _)| *id != own_id);
        check_protocols(request, &Vec::from_iter(others.map(|(_, other)| &other.protocols)))
    }

    /// A static member has restarted. Its old ID is fenced.
    fn rename_member(&mut self, old: &str, new: &str) {
        let member = self.members.remove(old).unwrap_or_default();
        self.members.insert(new.into(), member);
        if self.leader == old {
            self.leader = new.into();
        }
        self.is_changed.0 = true;
    }

    pub fn sync(
        &mut self,
        request: SyncGroupRequest,
        context: &Context,
    ) -> Result<Wait, ErrorCode> {
        let SyncGroupRequest { member_id, generation, instance_id, .. } = request;
        self.renew_session(&member_id, instance_id.as_ref(), generation, context)?;
        // Until the first generation after a conversion, each member has a protocol of its own.
        let is_current = |name: String| match self.state {
            State::PreparingRebalance => self.members[&member_id].metadata(&name).is_some(),
            _ => name == self.protocol,
        };
        ErrorCode::INCONSISTENT_GROUP_PROTOCOL.unless(
            request.protocol_type.is_none_or(|theirs| theirs == self.protocol_type)
                && request.protocol_name.is_none_or(is_current),
        )?;
        self.members.entry(member_id.clone()).and_modify(|member| member.must_sync.0 = false);
        if self.state == State::CompletingRebalance && member_id == self.leader {
            for one in request.assignments {
                self.members
                    .entry(one.member_id)
                    .and_modify(|m| m.assignment = copy(&one.assignment));
            }
            self.set_state(State::Stable, context);
        }
        Ok(Wait::Sync(member_id, generation))
    }

    pub fn heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        context: &Context,
    ) -> Result<(), ErrorCode> {
        let HeartbeatRequest { member_id, instance_id, generation, .. } = request;
        self.renew_session(member_id, instance_id.as_ref(), *generation, context)?;
        ErrorCode::REBALANCE_IN_PROGRESS.unless(self.state != State::PreparingRebalance)
    }

    pub fn leave(&mut self, who: &LeavingMember, context: &Context) -> Result<(), ErrorCode> {
        let instance_id = who.instance_id.as_ref();
        let by_instance = self.id_of_instance(instance_id).filter(|_| who.member_id.is_empty());
        let id = by_instance.unwrap_or(&who.member_id).clone();
        if self.expected.0.remove(&id).is_none() {
            self.check_member(&id, instance_id)?;
            self.members.remove(&id);
            self.is_changed.0 = true;
            self.rebalance(context);
        }
        Ok(())
    }

    pub fn check_committer(&self, who: &Committer, in_txn: bool) -> Result<(), ErrorCode> {
        self.check_member(&who.member_id, who.instance_id.as_ref())?;
        ErrorCode::ILLEGAL_GENERATION.unless(who.generation == self.generation)?;
        ErrorCode::REBALANCE_IN_PROGRESS.unless(in_txn || self.state != State::CompletingRebalance)
    }

    /// A commit counts as a heartbeat.
    pub fn on_commit(&mut self, id: &str, context: &Context) {
        if let Some(member) = self.members.get_mut(id) {
            member.last_seen_ms.0 = context.now_ms;
        }
    }

    fn renew_session(
        &mut self,
        id: &str,
        instance_id: Option<&String>,
        generation: i32,
        context: &Context,
    ) -> Result<(), ErrorCode> {
        self.check_member(id, instance_id)?;
        ErrorCode::ILLEGAL_GENERATION.unless(generation == self.generation)?;
        self.members.get_mut(id).expect("it was checked").last_seen_ms.0 = context.now_ms;
        Ok(())
    }

    fn check_member(&self, id: &str, instance_id: Option<&String>) -> Result<(), ErrorCode> {
        if instance_id.is_some() {
            let current = self.id_of_instance(instance_id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
            ErrorCode::FENCED_INSTANCE_ID.unless(current == id)?;
        }
        ErrorCode::UNKNOWN_MEMBER_ID.unless(self.members.contains_key(id))
    }

    pub fn id_of_instance(&self, instance_id: Option<&String>) -> Option<&String> {
        let wanted = Some(instance_id?);
        Some(self.members.iter().find(|(_, member)| member.instance_id.as_ref() == wanted)?.0)
    }

    /// The reply, or `None` while it has to wait.
    pub fn poll(&self, wait: &Wait, is_overdue: bool) -> Result<Option<Bytes>, ErrorCode> {
        let join_again = |error, id: &String| {
            reply(JoinGroupResponse { error, member_id: id.clone(), ..Default::default() })
        };
        let result = match wait {
            Wait::MemberIdRequired(id) => join_again(ErrorCode::MEMBER_ID_REQUIRED, id),
            Wait::Join(id) => match self.members.get(id) {
                Some(member) if member.has_joined.0 && !is_overdue => return Ok(None),
                Some(_) if self.state != State::PreparingRebalance => reply(self.joined(id)),
                // The repeated call finds out whether a missing member was removed, fenced or converted.
                _ => join_again(ErrorCode::REQUEST_TIMED_OUT, id),
            },
            Wait::Sync(id, generation) => match (self.members.get(id), self.state) {
                (None, _) => Err(ErrorCode::REQUEST_TIMED_OUT),
                _ if *generation != self.generation => Err(ErrorCode::REBALANCE_IN_PROGRESS),
                (Some(member), State::Stable) => reply(SyncGroupResponse {
                    protocol_type: Some(self.protocol_type.clone()),
                    protocol_name: Some(self.protocol.clone()),
                    assignment: member.assignment.clone(),
                    ..Default::default()
                }),
                (_, State::CompletingRebalance) if is_overdue => Err(ErrorCode::REQUEST_TIMED_OUT),
                (_, State::CompletingRebalance) => return Ok(None),
                _ => Err(ErrorCode::REBALANCE_IN_PROGRESS),
            },
        };
        result.map(Some)
    }

    fn joined(&self, id: &str) -> JoinGroupResponse {
        let is_leader = self.leader == id;
        let members = self.members.iter().take_while(|_| is_leader).map(|(id, own)| JoinedMember {
            member_id: id.clone(),
            instance_id: own.instance_id.clone(),
            metadata: own.metadata(&self.protocol).cloned().unwrap_or_default(),
        });
        JoinGroupResponse {
            generation: self.generation,
            protocol_type: Some(self.protocol_type.clone()),
            protocol_name: self.protocol.clone(),
            leader: self.leader.clone(),
            skip_assignment: is_leader && self.state == State::Stable,
            member_id: id.into(),
            members: members.collect(),
            ..Default::default()
        }
    }

    /// As in Kafka, only a stable group shows its protocol and the members' metadata.
    pub fn describe(&self) -> DescribedGroup {
        let shown =
            |own: Option<&Bytes>| own.filter(|_| self.is_stable()).cloned().unwrap_or_default();
        let members = self.members.iter().map(|(id, member)| DescribedMember {
            member_id: id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client.id.clone(),
            client_host: member.client.host.clone(),
            metadata: shown(member.metadata(&self.protocol)),
            assignment: member.assignment.clone(),
        });
        DescribedGroup {
            state: self.state().into(),
            protocol_type: self.protocol_type.clone(),
            protocol_name: if self.is_stable() { self.protocol.clone() } else { String::new() },
            members: members.collect(),
            ..Default::default()
        }
    }

    pub fn state(&self) -> &'static str {
        ["Empty", "PreparingRebalance", "CompletingRebalance", "Stable"][self.state as usize]
    }

    pub fn is_stable(&self) -> bool {
        self.state == State::Stable
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn expects_members(&self) -> bool {
        !self.expected.0.is_empty()
    }

    /// `None` if a member is not a consumer.
    pub fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        let lists: Option<Vec<_>> = self.members.values().map(|own| self.topics(own)).collect();
        Some(lists?.into_iter().flatten().collect())
    }

    fn topics(&self, member: &Member) -> Option<BTreeSet<String>> {
        let (_, metadata) =
            member.protocols.first().filter(|_| self.protocol_type == PROTOCOL_TYPE)?;
        let subscription = ConsumerSubscription::read(&mut Reader::new(metadata.clone(), 0, false));
        Some(subscription.ok()?.topics.into_iter().collect())
    }
}

impl Member {
    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        metadata(&self.protocols, protocol)
    }
}

pub(crate) fn metadata<'a>(protocols: &'a Protocols, name: &str) -> Option<&'a Bytes> {
    Some(&protocols.iter().find(|own| own.0 == name)?.1)
}

/// A member must share a protocol with all others.
pub(crate) fn check_protocols(
    request: &JoinGroupRequest,
    others: &[&Protocols],
) -> Result<(), ErrorCode> {
    let is_common = |name| others.iter().all(|other| metadata(other, name).is_some());
    ErrorCode::INCONSISTENT_GROUP_PROTOCOL.unless(
        request.protocols.len() <= MAX_PROTOCOLS
            && request.protocols.iter().any(|protocol| is_common(&protocol.name)),
    )?;
    let largest = others.iter().filter_map(|other| other.iter().map(|own| own.1.len()).max());
    let own = request.protocols.iter().map(|protocol| protocol.metadata.len()).max();
    ErrorCode::GROUP_MAX_SIZE_REACHED
        .unless(largest.chain(own).sum::<usize>() <= MAX_METADATA_BYTES)
}

pub(crate) fn protocols(request: &JoinGroupRequest) -> Protocols {
    request.protocols.iter().map(|one| (one.name.clone(), copy(&one.metadata))).collect()
}

/// Version 0 of the request has none.
pub(crate) fn rebalance_timeout_ms(request: &JoinGroupRequest) -> i32 {
    match request.rebalance_timeout_ms {
        ..=0 => request.session_timeout_ms,
        timeout_ms => timeout_ms,
    }
}

/// A slice would keep the whole frame of its call in memory.
fn copy(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

const MAX_EXPECTED: usize = 10_000;
const MAX_PROTOCOLS: usize = 64;
/// The leader gets the metadata of all members in one reply.
const MAX_METADATA_BYTES: usize = 8 * 1024 * 1024;
