//! Lists and describes consumer groups of both protocols, with their lag.
//!
//! Committed offsets are read before end offsets, so lag is never understated.

use std::collections::BTreeMap;

use synod_kafka_wire::messages::{
    ByTopic, ConsumerAssignment, ConsumerGroupDescribeRequest, DescribeGroupsRequest,
    ListGroupsRequest, OffsetFetchGroup, OffsetFetchRequest,
};
use synod_kafka_wire::{ErrorCode, Field, Reader};

use crate::{TopicClient, TopicError};

/// A consumer group.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct GroupDescription {
    pub name: String,
    /// `classic`, or `consumer` for KIP-848.
    pub protocol: String,
    /// Kafka's name for it, such as `Stable` or `Empty`.
    pub state: String,
    pub members: Vec<GroupMember>,
    /// Those that are assigned or have a committed offset, by topic and index.
    pub partitions: BTreeMap<(String, i32), GroupPartition>,
}

/// A consumer in a group.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct GroupMember {
    pub id: String,
    /// Only a static member has one.
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
}

/// The two group protocols describe a member with the same fields, in different types.
macro_rules! group_member {
    ($member:ident) => {
        GroupMember {
            id: $member.member_id,
            instance_id: $member.instance_id,
            client_id: $member.client_id,
            client_host: $member.client_host,
        }
    };
}

/// A group's progress in one partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct GroupPartition {
    pub committed_offset: Option<i64>,
    /// The high watermark; `None` if the partition is unavailable.
    pub end_offset: Option<i64>,
    pub member_id: Option<String>,
}

impl GroupPartition {
    /// The distance from the committed offset to the end, if both are known.
    #[must_use]
    pub fn lag(&self) -> Option<u64> {
        Some(self.end_offset?.saturating_sub(self.committed_offset?).try_into().unwrap_or(0))
    }
}

impl GroupDescription {
    /// The sum over the partitions with a committed offset; `None` if there are none, or one is unavailable.
    #[must_use]
    pub fn lag(&self) -> Option<u64> {
        let committed = self.partitions.values().filter(|one| one.committed_offset.is_some());
        committed.map(GroupPartition::lag).reduce(|sum, lag| Some(sum? + lag?))?
    }

    /// The topics of its partitions, sorted.
    #[must_use]
    pub fn topics(&self) -> Vec<&str> {
        let mut topics = Vec::from_iter(self.partitions.keys().map(|(topic, _)| &**topic));
        topics.dedup();
        topics
    }

    fn assign(&mut self, member_id: &str, topic: &str, indexes: &[i32]) {
        for index in indexes {
            let partition = self.partitions.entry((topic.to_owned(), *index)).or_default();
            partition.member_id = Some(member_id.to_owned());
        }
    }
}

impl TopicClient {
    /// The groups that the user may see, sorted by name and without members or partitions.
    pub async fn list_groups(&self) -> Result<Vec<GroupDescription>, TopicError> {
        let request = ListGroupsRequest::default();
        let listed = self.call_with_retries(&request, |response| {
            response.error.into_result()?;
            Ok(response.groups)
        });
        let mut groups = Vec::from_iter(listed.await?.into_iter().map(|group| GroupDescription {
            name: group.group_id,
            protocol: group.group_type,
            state: group.state,
            ..GroupDescription::default()
        }));
        synod_base::sort::by(&mut groups, |a, b| a.name.cmp(&b.name));
        Ok(groups)
    }

    /// One group, with its members and the lag of each partition.
    pub async fn describe_group(&self, name: &str) -> Result<GroupDescription, TopicError> {
        let mut groups = self.list_groups().await?;
        groups.retain(|group| group.name == name);
        self.load_groups(&mut groups).await?;
        let message = || format!("group {name:?} not found, or the user may not read it");
        Ok(groups.pop().ok_or_else(|| ErrorCode::GROUP_ID_NOT_FOUND.because(message()))?)
    }

    /// Fills in the members and partitions of listed groups.
    pub async fn load_groups(&self, groups: &mut [GroupDescription]) -> Result<(), TopicError> {
        self.load_committed_offsets(groups).await?;
        self.load_members(groups).await?;
        let partitions = Vec::from_iter(groups.iter().flat_map(|group| group.partitions.keys()));
        let ends = self.high_watermarks(partitions).await?;
        for (key, partition) in groups.iter_mut().flat_map(|group| &mut group.partitions) {
            partition.end_offset = ends.get(key).copied();
        }
        Ok(())
    }

    /// Fills in only the members of listed groups, and the partitions that are assigned to them.
    #[doc(hidden)]
    pub async fn load_members(&self, groups: &mut [GroupDescription]) -> Result<(), TopicError> {
        for group in groups {
            group.members.clear();
            match (&*group.state, &*group.protocol) {
                ("Empty", _) => {}
                (_, "consumer") => self.load_consumers(group).await?,
                _ => self.load_classic_members(group).await?,
            }
        }
        Ok(())
    }

    /// Fills in only the committed offsets of listed groups, which wakes no partition of a topic.
    pub async fn load_committed_offsets(
        &self,
        groups: &mut [GroupDescription],
    ) -> Result<(), TopicError> {
        for chunk in groups.chunks_mut(MAX_GROUPS_PER_REQUEST) {
            let groups = Vec::from_iter(chunk.iter().map(|group| OffsetFetchGroup {
                group_id: group.name.clone(),
                ..Default::default()
            }));
            let request = OffsetFetchRequest { groups, ..Default::default() };
            let fetched = self.call_with_retries(&request, |response| {
                response.groups.iter().try_for_each(|group| check(group.error))?;
                Ok(response.groups)
            });
            for (fetched, group) in fetched.await?.iter().zip(chunk) {
                group.partitions.clear();
                for (topic, one) in ByTopic::flatten(&fetched.topics) {
                    if one.offset >= 0 {
                        let partition = group.partitions.entry((topic.to_owned(), one.index));
                        partition.or_default().committed_offset = Some(one.offset);
                    }
                }
            }
        }
        Ok(())
    }

    async fn load_classic_members(&self, group: &mut GroupDescription) -> Result<(), TopicError> {
        let group_ids = vec![group.name.clone()];
        let request = DescribeGroupsRequest { group_ids, ..Default::default() };
        let described = self.call_with_retries(&request, |mut response| {
            let group = response.groups.pop().unwrap_or_default();
            check(group.error).map(|()| group)
        });
        let described = described.await?;
        for member in described.members {
            // The assignment is opaque for other protocol types, and empty during a rebalance.
            let assignment =
                ConsumerAssignment::read(&mut Reader::new(member.assignment, 0, false));
            let assignment = assignment.ok().filter(|_| described.protocol_type == "consumer");
            for topic in assignment.unwrap_or_default().topics {
                group.assign(&member.member_id, &topic.name, &topic.partitions);
            }
            group.members.push(group_member!(member));
        }
        Ok(())
    }

    async fn load_consumers(&self, group: &mut GroupDescription) -> Result<(), TopicError> {
        let group_ids = vec![group.name.clone()];
        let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
        let members = self.call_with_retries(&request, |mut response| {
            let group = response.groups.pop().unwrap_or_default();
            check(group.error).map(|()| group.members)
        });
        for member in members.await? {
            for topic in member.assignment.topics {
                group.assign(&member.member_id, &topic.name, &topic.partitions);
            }
            group.members.push(group_member!(member));
        }
        Ok(())
    }
}

/// The role permissions on this key are the permissions on the consumer group.
#[must_use]
pub fn group_permission_key(group: &str) -> String {
    format!("synod/topic-groups/{group}")
}

/// A group that was deleted after it was listed counts as empty.
fn check(code: ErrorCode) -> Result<(), TopicError> {
    Ok(code.unless([ErrorCode::NONE, ErrorCode::GROUP_ID_NOT_FOUND].contains(&code))?)
}

/// Keeps a response decodable even if every group reads 10,000 partitions.
const MAX_GROUPS_PER_REQUEST: usize = 16;
