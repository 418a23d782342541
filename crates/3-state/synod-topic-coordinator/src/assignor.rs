//! The server-side assignors of KIP-848. Each gives every subscribed partition to exactly one subscriber.

use std::collections::{BTreeMap, BTreeSet};

use crate::call::{PartitionId, TopicId};

pub(crate) struct Subscriber<'a> {
    /// With their partition counts. Members learn of a higher count at different times.
    pub topics: &'a BTreeMap<TopicId, i32>,
    /// The last assignment, which is replaced.
    pub target: &'a mut BTreeSet<PartitionId>,
}

/// Gives consecutive partitions of each topic to each member, so equal topics are divided equally.
pub(crate) fn range(members: &mut [Subscriber<'_>]) {
    members.iter_mut().for_each(|member| member.target.clear());
    for (topic, (count, subscribers)) in by_topic(members) {
        for index in 0..count {
            let member = subscribers[index as usize * subscribers.len() / count as usize];
            members[member].target.insert(PartitionId { topic, index });
        }
    }
}

/// Balances the number of partitions, and moves as few as it can.
pub(crate) fn uniform(members: &mut [Subscriber<'_>]) {
    let (topics, mut assigned) = (by_topic(members), BTreeSet::new());
    for Subscriber { topics, target } in members.iter_mut() {
        target.retain(|one| topics.contains_key(&one.topic) && assigned.insert(*one));
    }
    for (&topic, (count, subscribers)) in &topics {
        let partitions = (0..*count).map(|index| PartitionId { topic, index });
        for partition in partitions.filter(|one| !assigned.contains(one)) {
            members[least_loaded(members, subscribers)].target.insert(partition);
        }
    }
    // Each move makes the loads more even, so this ends.
    while topics.iter().filter(|(topic, own)| move_one(members, **topic, &own.1)).count() > 0 {}
}

/// Moves a partition of the topic from its most loaded owner, if that improves the balance.
fn move_one(members: &mut [Subscriber<'_>], topic: TopicId, subscribers: &[usize]) -> bool {
    let load = |member: usize| members[member].target.len();
    let to = least_loaded(members, subscribers);
    let partitions = PartitionId { topic, index: 0 }..PartitionId { topic, index: i32::MAX };
    let overloaded = subscribers.iter().filter(|from| load(**from) > load(to) + 1);
    let owners = overloaded.filter_map(|&from| {
        Some((from, *members[from].target.range(partitions.clone()).next_back()?))
    });
    let Some((from, partition)) = owners.max_by_key(|(from, _)| load(*from)) else { return false };
    members[from].target.remove(&partition);
    members[to].target.insert(partition)
}

fn least_loaded(members: &[Subscriber<'_>], among: &[usize]) -> usize {
    *among.iter().min_by_key(|own| members[**own].target.len()).expect("a topic has a subscriber")
}

/// The partition count and the subscribers of each topic.
fn by_topic(members: &[Subscriber<'_>]) -> BTreeMap<TopicId, (i32, Vec<usize>)> {
    let mut topics: BTreeMap<_, (i32, Vec<usize>)> = BTreeMap::new();
    for (member, subscriber) in members.iter().enumerate() {
        for (topic, &count) in subscriber.topics {
            let (highest, subscribers) = topics.entry(*topic).or_default();
            *highest = count.max(*highest);
            subscribers.push(member);
        }
    }
    topics
}
