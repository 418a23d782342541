//! [`ClassicGroup`]: all members join, one of them computes the assignment, and all fetch it with a sync.
//!
//! A waiting join or sync is repeated by its broker every two seconds. That changes nothing, and keeps the
//! member's session alive.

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
use crate::records::Volatile;

#[derive(Default)]
pub(crate) struct ClassicGroup {
    state: State,
    pub generation: i32,
    pub protocol_type: String,
    protocol: String,
    leader: String,
    members: BTreeMap<String, Member>,
    /// The IDs of members that have yet to join with them, and when they got them.
    expected: Volatile<BTreeMap<String, u64>>,
    state_since_ms: Volatile<u64>,
    /// The first rebalance waits until then for further members.
    join_until_ms: Volatile<u64>,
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
struct Member {
    instance_id: Option<String>,
    client: Client,
    session_timeout_ms: i32,
    rebalance_timeout_ms: i32,
    /// Names with their metadata, the preferred first.
    protocols: Vec<(String, Bytes)>,
    assignment: Bytes,
    /// It waits for the next generation.
    has_joined: Volatile<bool>,
    last_seen_ms: Volatile<u64>,
}

/// A call of a member whose reply depends on the group's later state.
pub(crate) enum Wait {
    MemberIdRequired(String),
    Join(String),
    Sync(String, i32),
}

wire!(struct ClassicGroup {
    state, generation, protocol_type, protocol, leader, members, expected, state_since_ms,
    join_until_ms, is_changed,
});
wire!(enum State { 0 => Empty, 1 => PreparingRebalance, 2 => CompletingRebalance, 3 => Stable });
wire!(struct Member {
    instance_id, client, session_timeout_ms, rebalance_timeout_ms, protocols, assignment,
    has_joined, last_seen_ms,
});

impl ClassicGroup {
    pub fn join(
        &mut self,
        request: JoinGroupRequest,
        client: Client,
        needs_member_id: bool,
        context: &mut Context,
    ) -> Result<Wait, ErrorCode> {
        self.check_join(&request)?;
        let JoinGroupRequest { member_id: mut id, instance_id, session_timeout_ms, .. } = request;
        let mut has_restarted = false;
        if id.is_empty() {
            id = context.new_member_id(instance_id.as_ref().unwrap_or(&client.id));
            if let Some(old) = self.id_of_instance(instance_id.as_ref()).cloned() {
                has_restarted = true;
                self.rename_member(&old, &id);
            } else if self.members.len() + self.expected.0.len() >= MAX_MEMBERS {
                return Err(ErrorCode::GROUP_MAX_SIZE_REACHED);
            } else if needs_member_id && instance_id.is_none() {
                self.expected.0.insert(id.clone(), context.now_ms);
                return Ok(Wait::MemberIdRequired(id));
            }
        } else if self.expected.0.remove(&id).is_none() {
            self.check_member(&id, instance_id.as_ref())?;
        }
        let old = self.members.remove(&id).unwrap_or_default();
        let protocols = request.protocols.into_iter().map(|one| (one.name, copy(&one.metadata)));
        let mut new = Member {
            instance_id,
            client,
            session_timeout_ms,
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                ..=0 => session_timeout_ms,
                timeout_ms => timeout_ms,
            },
            protocols: protocols.collect(),
            assignment: old.assignment.clone(),
            has_joined: Volatile(false),
            last_seen_ms: Volatile(context.now_ms),
        };
        let needs_rebalance = match self.state {
            State::Empty | State::PreparingRebalance => true,
            State::CompletingRebalance => has_restarted || new.protocols != old.protocols,
            State::Stable if has_restarted => {
                new.metadata(&self.protocol).is_none() || self.topics(&new) != self.topics(&old)
            }
            State::Stable => id == self.leader || new.protocols != old.protocols,
        };
        (new.has_joined.0, self.protocol_type) = (needs_rebalance, request.protocol_type);
        self.members.insert(id.clone(), new);
        if needs_rebalance {
            self.rebalance(context);
        }
        Ok(Wait::Join(id))
    }

    fn check_join(&self, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        let is_valid = (MIN_SESSION_MS..=MAX_SESSION_MS).contains(&request.session_timeout_ms);
        ErrorCode::INVALID_SESSION_TIMEOUT.unless(is_valid)?;
        let own_id =
            self.id_of_instance(request.instance_id.as_ref()).unwrap_or(&request.member_id);
        let others = || self.members.iter().filter(|(id, _)| *id != own_id).map(|(_, other)| other);
        let is_common = |name| others().all(|other| other.metadata(name).is_some());
        ErrorCode::INCONSISTENT_GROUP_PROTOCOL.unless(
            !request.protocol_type.is_empty()
                && (self.is_empty() || request.protocol_type == self.protocol_type)
                && request.protocols.len() <= MAX_PROTOCOLS
                && request.protocols.iter().any(|protocol| is_common(&protocol.name)),
        )?;
        let largest = |other: &Member| other.protocols.iter().map(|own| own.1.len()).max();
        let own = request.protocols.iter().map(|protocol| protocol.metadata.len()).max();
        let total_bytes: usize = others().filter_map(largest).chain(own).sum();
        ErrorCode::GROUP_MAX_SIZE_REACHED.unless(total_bytes <= MAX_METADATA_BYTES)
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
        ErrorCode::INCONSISTENT_GROUP_PROTOCOL.unless(
            request.protocol_type.is_none_or(|theirs| theirs == self.protocol_type)
                && request.protocol_name.is_none_or(|theirs| theirs == self.protocol),
        )?;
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
        let is_current = self.id_of_instance(instance_id).is_none_or(|current| current == id);
        ErrorCode::FENCED_INSTANCE_ID.unless(is_current)?;
        ErrorCode::UNKNOWN_MEMBER_ID.unless(self.members.contains_key(id))
    }

    fn id_of_instance(&self, instance_id: Option<&String>) -> Option<&String> {
        let wanted = Some(instance_id?);
        Some(self.members.iter().find(|(_, member)| member.instance_id.as_ref() == wanted)?.0)
    }

    pub fn run_timers(&mut self, context: &Context) {
        self.expected.0.retain(|_, since_ms| !context.has_passed(*since_ms, MIN_SESSION_MS));
        let timeout_ms = self.members.values().map(|member| member.rebalance_timeout_ms).max();
        let is_overdue = context.has_passed(self.state_since_ms.0, timeout_ms.unwrap_or(0));
        let count = self.members.len();
        self.members.retain(|id, member| {
            let is_awaited = match self.state {
                State::PreparingRebalance => !member.has_joined.0,
                State::CompletingRebalance => *id == self.leader,
                State::Empty | State::Stable => false,
            };
            let is_silent = context.has_passed(member.last_seen_ms.0, member.session_timeout_ms);
            !(is_silent || (is_awaited && is_overdue))
        });
        if self.members.len() < count || self.state == State::PreparingRebalance {
            self.rebalance(context);
        }
    }

    /// Starts a rebalance unless one is running, and starts the next generation if all have joined.
    fn rebalance(&mut self, context: &Context) {
        if self.state == State::Empty {
            self.join_until_ms.0 = context.now_ms + INITIAL_DELAY_MS;
        }
        if self.state != State::PreparingRebalance {
            self.set_state(State::PreparingRebalance, context);
        }
        let is_delayed = context.now_ms < self.join_until_ms.0;
        if self.members.values().any(|member| is_delayed || !member.has_joined.0) {
            return;
        }
        (self.generation, self.protocol) = (self.generation + 1, self.choose_protocol());
        if !self.members.contains_key(&self.leader) {
            self.leader = self.members.keys().next().cloned().unwrap_or_default();
        }
        for member in self.members.values_mut() {
            (member.has_joined.0, member.last_seen_ms.0) = (false, context.now_ms);
            member.assignment = Bytes::new();
        }
        let state = if self.is_empty() { State::Empty } else { State::CompletingRebalance };
        self.set_state(state, context);
    }

    /// Each member votes for the first of its protocols that all support.
    fn choose_protocol(&self) -> String {
        let first = self.members.values().take(1).flat_map(|member| &member.protocols);
        let mut votes = BTreeMap::from_iter(first.map(|(name, _)| (name, 0)));
        votes.retain(|name, _| self.members.values().all(|own| own.metadata(name).is_some()));
        for member in self.members.values() {
            if let Some((name, _)) = member.protocols.iter().find(|own| votes.contains_key(&own.0))
            {
                *votes.entry(name).or_default() += 1;
            }
        }
        let winner = votes.into_iter().max_by_key(|(_, count)| *count);
        winner.map(|(name, _)| name.clone()).unwrap_or_default()
    }

    fn set_state(&mut self, state: State, context: &Context) {
        let has_leader = self.members.contains_key(&self.leader);
        assert!(match state {
            State::Empty => self.state == State::PreparingRebalance && self.is_empty(),
            State::PreparingRebalance => self.state != state,
            State::CompletingRebalance => self.state == State::PreparingRebalance && has_leader,
            State::Stable => self.state == State::CompletingRebalance && has_leader,
        });
        (self.state, self.state_since_ms.0, self.is_changed.0) = (state, context.now_ms, true);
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
                // The repeated call finds out whether a missing member was removed or fenced.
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

    pub fn describe(&self) -> DescribedGroup {
        let members = self.members.iter().map(|(id, member)| DescribedMember {
            member_id: id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client.id.clone(),
            client_host: member.client.host.clone(),
            metadata: member.metadata(&self.protocol).cloned().unwrap_or_default(),
            assignment: member.assignment.clone(),
        });
        DescribedGroup {
            state: self.state().into(),
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            members: members.collect(),
            ..Default::default()
        }
    }

    pub fn state(&self) -> &'static str {
        ["Empty", "PreparingRebalance", "CompletingRebalance", "Stable"][self.state as usize]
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
            member.protocols.first().filter(|_| self.protocol_type == "consumer")?;
        let subscription = ConsumerSubscription::read(&mut Reader::new(metadata.clone(), 0, false));
        Some(subscription.ok()?.topics.into_iter().collect())
    }
}

impl Member {
    fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        Some(&self.protocols.iter().find(|(name, _)| name == protocol)?.1)
    }
}

/// A slice would keep the whole frame of its call in memory.
fn copy(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

const MIN_SESSION_MS: i32 = 6000;
const MAX_SESSION_MS: i32 = 30 * 60 * 1000;
const INITIAL_DELAY_MS: u64 = 500;
const MAX_MEMBERS: usize = 10_000;
const MAX_PROTOCOLS: usize = 64;
/// The leader gets the metadata of all members in one reply.
const MAX_METADATA_BYTES: usize = 8 * 1024 * 1024;
