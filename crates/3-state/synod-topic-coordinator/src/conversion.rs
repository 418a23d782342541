//! Converts a group that has members to KIP-848 and back. Every member keeps its ID, its generation and its
//! partitions, so it goes on consuming and committing.

use std::collections::BTreeMap;

use synod_base::Wire;
use synod_kafka_wire::messages::ByTopic;

use crate::call::{PartitionId, Subscription};
use crate::catalog::Catalog;
use crate::classic::{self, ClassicGroup};
use crate::consumer::{ClassicMember, ConsumerGroup, Member, Partitions};
use crate::context::Context;
use crate::embedded::{EmbeddedAssignment, EmbeddedSubscription, PROTOCOL_TYPE};
use crate::records::Volatile;

/// The error says why the group must stay classic.
pub(crate) fn upgrade(
    old: &ClassicGroup,
    catalog: &Catalog,
) -> Result<ConsumerGroup, &'static str> {
    if !catalog.settings.allows_upgrade {
        return Err("group.consumer.migration.policy forbids it, or a node runs an older version");
    } else if old.protocol_type != PROTOCOL_TYPE {
        return Err("its members are not consumers");
    } else if old.members.len() > catalog.settings.max_consumer_members {
        return Err("it has more members than group.consumer.max.size");
    }
    let mut group = ConsumerGroup { epoch: old.generation, ..Default::default() };
    let mut owner_counts = BTreeMap::<PartitionId, usize>::new();
    for (id, member) in &old.members {
        let member = upgrade_member(old, member, catalog)?;
        member.owned().for_each(|one| *owner_counts.entry(*one).or_default() += 1);
        group.members.insert(id.clone(), member);
    }
    // During a rebalance, a cooperative member owns what it has reported, unless another claims it too.
    for Member { assigned, revoking, target, topics, .. } in group.members.values_mut() {
        assigned.extend(revoking.extract_if(.., |one| owner_counts[one] == 1));
        target.clone_from(assigned);
        target.retain(|one| topics.get(&one.topic).is_some_and(|count| one.index < *count));
    }
    group.start_epoch();
    if old.is_stable() && group.members.values().all(Member::has_its_target) {
        group.epoch = old.generation;
    }
    Ok(group)
}

/// Whether a member is assigned, or reports, a topic that is deleted or newer than the catalog.
pub(crate) fn owns_unknown_topic(group: &ClassicGroup, catalog: &Catalog) -> bool {
    group.members.values().any(|member| {
        let assigned = EmbeddedAssignment::decode(&member.assignment).unwrap_or_default().topics;
        let reported = subscription(group, member).unwrap_or_default().owned;
        assigned.iter().chain(&reported).any(|topic| catalog.entries.topic(&topic.name).is_none())
    })
}

fn subscription(group: &ClassicGroup, member: &classic::Member) -> Option<EmbeddedSubscription> {
    let preferred = member.protocols.first().map(|(_, metadata)| metadata);
    member.metadata(&group.protocol).or(preferred).and_then(EmbeddedSubscription::decode)
}

/// What it has reported beyond its assignment is left in `revoking`.
fn upgrade_member(
    group: &ClassicGroup,
    old: &classic::Member,
    catalog: &Catalog,
) -> Result<Member, &'static str> {
    let wanted = subscription(group, old).ok_or("a member's subscription is malformed")?;
    let assignment =
        EmbeddedAssignment::decode(&old.assignment).ok_or("a member's assignment is malformed")?;
    // librdkafka's assignors return each member's own data.
    if !assignment.user_data.is_empty() && assignment.user_data != wanted.user_data {
        return Err("its assignor gives the members data that would be lost");
    }
    let mut classic = to_classic_member(old);
    let [assigned, reported] = [&assignment.topics, &wanted.owned].map(|named| {
        Partitions::from_iter(ByTopic::flatten(named).into_iter().filter_map(|(name, &index)| {
            let (topic, _) = catalog.entries.topic(name)?;
            classic.topic_names.entry(topic).or_insert_with(|| name.into());
            // The group's leader may have seen partitions that the catalog does not have yet.
            (index >= 0).then_some(PartitionId { topic, index })
        }))
    });
    let mut member = Member {
        instance_id: old.instance_id.clone(),
        rack_id: wanted.rack_id,
        client: old.client.clone(),
        rebalance_timeout_ms: old.rebalance_timeout_ms,
        subscription: Subscription::new(wanted.topics, String::new()),
        epoch: group.generation,
        commit_epoch: group.generation,
        revoking: &reported - &assigned,
        assigned,
        last_seen_ms: old.last_seen_ms,
        classic: Volatile(Some(classic)),
        ..Member::default()
    };
    member.resolve_topics(catalog);
    Ok(member)
}

/// Possible when all members are classic and have the same epoch, which becomes the generation.
pub(crate) fn downgrade(old: &ConsumerGroup, context: &Context) -> Option<ClassicGroup> {
    let (settings, epoch) = (context.catalog().ok()?.settings, old.members.values().next()?.epoch);
    if !settings.allows_downgrade
        || old.members.len() > settings.max_classic_members
        || old.members.values().any(|member| !member.is_classic() || member.epoch != epoch)
    {
        return None;
    }
    let mut group = classic_half(old, |member, own| own.encode_assignment(&member.assigned));
    (group.generation, group.protocol_type) = (epoch, PROTOCOL_TYPE.into());
    // Only a member that knows that it leads watches for new partitions.
    group.start_rebalance(context);
    Some(group)
}

/// A mixed group stores its classic members in the classic half of its record, so older versions can
/// decode it. The names of a member's topics take the place of its assignment.
pub(crate) fn store_classic_members(group: &ConsumerGroup) -> ClassicGroup {
    classic_half(group, |_, own| own.topic_names.to_bytes())
}

pub(crate) fn load_classic_members(group: &mut ConsumerGroup, stored: ClassicGroup) {
    for (id, stored) in stored.members {
        if let Some(member) = group.members.get_mut(&id) {
            // A leader of an older version may have cleared them. The next heartbeat looks them up.
            let topic_names = Wire::from_bytes(stored.assignment.clone()).unwrap_or_default();
            member.classic.0 = Some(ClassicMember { topic_names, ..to_classic_member(&stored) });
        }
    }
}

fn to_classic_member(member: &classic::Member) -> ClassicMember {
    let (session_timeout_ms, protocols) = (member.session_timeout_ms, member.protocols.clone());
    ClassicMember { session_timeout_ms, protocols, ..Default::default() }
}

fn classic_half(
    group: &ConsumerGroup,
    assignment: fn(&Member, &ClassicMember) -> bytes::Bytes,
) -> ClassicGroup {
    let mut half = ClassicGroup::default();
    for (id, member) in &group.members {
        let Some(own) = &member.classic.0 else { continue };
        let converted = classic::Member {
            instance_id: member.instance_id.clone(),
            client: member.client.clone(),
            session_timeout_ms: own.session_timeout_ms,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            protocols: own.protocols.clone(),
            assignment: assignment(member, own),
            last_seen_ms: member.last_seen_ms,
            ..Default::default()
        };
        half.members.insert(id.clone(), converted);
    }
    half
}
