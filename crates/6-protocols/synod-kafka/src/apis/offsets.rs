//! The committed offsets of groups. They are stored by topic ID, so they end with their topic.
//!
//! "No offset" makes a consumer start over. So a broker that cannot confirm its list of topics fails the
//! request instead.

use std::collections::BTreeSet;

use synod_kafka_wire::batch::Producer;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, Request, RequestHeader, topic_id};
use synod_tables::MAX_PARTITIONS;
use synod_topic_coordinator::{Call, Committer, GroupCall, Offset, Offsets, PartitionId, TxnCall};

use super::respond;
use super::transactions::for_old_version;
use crate::broker::{NO_COORDINATOR, for_all, or_empty};
use crate::group_catalog::offsets_retention_ms;
use crate::host::{Access, Resource};
use crate::session::Session;
use crate::topics::Topics;

/// The partitions of a commit.
struct Commit {
    asked: Vec<ByTopic<i32>>,
    checks: Vec<Result<(), ErrorCode>>,
}

impl Session<'_> {
    pub async fn commit_offsets(
        &self,
        request: OffsetCommitRequest,
        header: &RequestHeader,
    ) -> OffsetCommitResponse {
        let OffsetCommitRequest { group_id, generation, member_id, instance_id, topics, .. } =
            request;
        let (commit, mut offsets) = self.check_offsets(&topics).await;
        let retention_ms = offsets_retention_ms(&self.broker.settings());
        let extension_ms = (request.retention_time_ms.max(0) as u64).saturating_sub(retention_ms);
        offsets.values_mut().for_each(|offset| offset.committed_ms = extension_ms);
        let committer = Committer { generation, member_id, instance_id };
        let result =
            self.call_group::<bool>(&group_id, GroupCall::Commit { committer, offsets }).await;
        let result = result.map_err(|code| match code {
            ErrorCode::GROUP_ID_NOT_FOUND if header.version < 9 => ErrorCode::ILLEGAL_GENERATION,
            code => code,
        });
        OffsetCommitResponse { topics: commit.respond(result.map(drop)), ..Default::default() }
    }

    pub async fn commit_txn_offsets(
        &self,
        request: TxnOffsetCommitRequest,
        header: &RequestHeader,
    ) -> PartitionErrorsResponse {
        let TxnOffsetCommitRequest { group_id, generation, member_id, instance_id, .. } = request;
        let topics = ByTopic::map(&request.topics, |_, own| {
            let TxnOffsetCommitPartition { index, offset, leader_epoch, metadata } = own.clone();
            OffsetCommitPartition { index, offset, leader_epoch, metadata }
        });
        let (commit, offsets) = self.check_offsets(&topics).await;
        let send = async {
            self.check_group(&group_id, Access::Read)?;
            ErrorCode::INVALID_GROUP_ID.unless(!group_id.is_empty())?;
            let committer = Committer { generation, member_id, instance_id };
            let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
            let call = TxnCall::CommitOffsets { group: group_id, committer, offsets };
            self.send_txn_offsets(&request.transactional_id, producer, call, header.version).await
        };
        let result = send.await.map(drop).map_err(for_old_version);
        PartitionErrorsResponse { topics: commit.respond(result), ..Default::default() }
    }

    /// Also returns the valid offsets.
    async fn check_offsets(&self, asked: &[ByTopic<OffsetCommitPartition>]) -> (Commit, Offsets) {
        let (topics, mut offsets) = (self.broker.topics.latest().await, Offsets::new());
        // Kafka compares it with the length of a Java string.
        let max_length = self.broker.settings().number("offset.metadata.max.bytes") as usize;
        let checks = Vec::from_iter(ByTopic::flatten(asked).into_iter().map(|(name, own)| {
            let OffsetCommitPartition { index, offset, leader_epoch, metadata } = own.clone();
            let id = self.partition_id(topics.as_deref(), name, index, Access::Read)?;
            ErrorCode::OFFSET_METADATA_TOO_LARGE
                .unless(metadata.encode_utf16().count() <= max_length)?;
            offsets.insert(id, Offset { offset, leader_epoch, metadata, committed_ms: 0 });
            Ok(())
        }));
        (Commit { asked: ByTopic::map(asked, |_, own| own.index), checks }, offsets)
    }

    pub(super) fn partition_id(
        &self,
        latest: Option<&Topics>,
        name: &str,
        index: i32,
        access: Access,
    ) -> Result<PartitionId, ErrorCode> {
        let topics = latest.ok_or(NO_COORDINATOR)?;
        let name = topics.resolve(name)?;
        self.check_topic(name, access)?;
        topics.partition_id(name, index)
    }

    pub async fn fetch_offsets(
        &self,
        request: OffsetFetchRequest,
        header: &RequestHeader,
    ) -> OffsetFetchResponse {
        let OffsetFetchRequest { group_id, topics, mut groups, require_stable } = request;
        let (has_list, mut seen) = (header.version >= 8, BTreeSet::new());
        if !has_list {
            groups.push(OffsetFetchGroup { group_id, topics, ..Default::default() });
        }
        groups.retain(|group| seen.insert(group.group_id.clone()));
        let latest = &self.broker.topics.latest().await;
        let mut groups = for_all(&groups, |group| {
            Box::pin(async move {
                let result =
                    self.offsets_of(group, latest.as_deref(), require_stable, header.version).await;
                let error = ErrorCode::of(&result);
                // Versions 0 and 1 have errors only for partitions.
                let asked =
                    group.topics.as_deref().filter(|_| header.version <= 1).unwrap_or_default();
                let failed = ByTopic::map(asked, |_, &index| FetchedOffset {
                    index,
                    error,
                    ..Default::default()
                });
                GroupOffsets {
                    group_id: group.group_id.clone(),
                    topics: result.unwrap_or(failed),
                    error,
                }
            })
        })
        .await;
        let GroupOffsets { topics, error, .. } = groups.pop_if(|_| !has_list).unwrap_or_default();
        OffsetFetchResponse { topics, error, groups, ..Default::default() }
    }

    async fn offsets_of(
        &self,
        OffsetFetchGroup { group_id, topics: asked, member_id, member_epoch }: &OffsetFetchGroup,
        latest: Option<&Topics>,
        require_stable: bool,
        version: i16,
    ) -> Result<Vec<ByTopic<FetchedOffset>>, ErrorCode> {
        self.check_group(group_id, Access::Describe)?;
        let member_id = member_id.as_deref().unwrap_or_default();
        if !member_id.is_empty() || *member_epoch >= 0 {
            self.check_member(group_id, member_id, *member_epoch).await?;
        }
        let topics = latest.ok_or(NO_COORDINATOR)?;
        let count = asked.as_deref().map_or(0, |asked| ByTopic::flatten(asked).len());
        ErrorCode::INVALID_REQUEST.unless(count <= MAX_PARTITIONS)?;
        let id_of = |name: &str, index| topics.partition_id(topics.resolve(name).ok()?, index).ok();
        let only = asked.as_deref().map(|asked| {
            let asked = ByTopic::flatten(asked).into_iter();
            asked.filter_map(|(name, index)| id_of(name, *index)).collect()
        });
        let call = Call::FetchOffsets { group: group_id.clone(), only };
        let (offsets, mut unstable): (Offsets, BTreeSet<PartitionId>) =
            or_empty(self.broker.coordinate(call).await)?;
        unstable.retain(|_| require_stable);
        let all = || {
            let mut all = self.by_name(topics, &offsets.keys().chain(&unstable).copied().collect());
            for own in all.iter_mut().filter(|_| OffsetFetchRequest::API.has_topic_ids(version)) {
                own.name = topic_id::to_name(topics.by_name[&*own.name].uuid);
            }
            all
        };
        Ok(ByTopic::map(&asked.clone().unwrap_or_else(all), |name, &index| {
            let id = id_of(name, index);
            let is_stable = id.is_none_or(|id| !unstable.contains(&id));
            let checked =
                topics.resolve(name).and_then(|name| self.check_topic(name, Access::Describe));
            let error =
                ErrorCode::of(&checked.and(ErrorCode::UNSTABLE_OFFSET_COMMIT.unless(is_stable)));
            match id.and_then(|id| offsets.get(&id)).filter(|_| error == ErrorCode::NONE).cloned() {
                Some(Offset { offset, leader_epoch, metadata, .. }) => {
                    FetchedOffset { index, offset, leader_epoch, metadata, error }
                }
                None => FetchedOffset { index, error, ..Default::default() },
            }
        }))
    }

    /// As in Kafka, only a group of KIP-848 checks the member that fetches offsets.
    async fn check_member(
        &self,
        group_id: &str,
        member_id: &str,
        epoch: i32,
    ) -> Result<(), ErrorCode> {
        let described =
            self.call_group::<DescribedConsumerGroup>(group_id, GroupCall::DescribeConsumer).await;
        let members = match described {
            Ok(group) => group.members,
            Err(code) => return code.unless(code == ErrorCode::GROUP_ID_NOT_FOUND),
        };
        let member = members.iter().find(|member| member.member_id == member_id);
        let member = member.ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        let is_classic = member.member_type == 0;
        let stale =
            if is_classic { ErrorCode::ILLEGAL_GENERATION } else { ErrorCode::STALE_MEMBER_EPOCH };
        stale.unless(member.member_epoch == epoch)
    }

    /// Leaves out the topics that were deleted, or that the client may not see.
    pub(super) fn by_name(
        &self,
        topics: &Topics,
        ids: &BTreeSet<PartitionId>,
    ) -> Vec<ByTopic<i32>> {
        let named = ids.iter().filter_map(|id| Some((topics.name_of(id.topic)?, id.index)));
        ByTopic::collect(named.filter(|(name, _)| self.may_describe(Resource::Topic, name)))
    }

    pub async fn delete_offsets(&self, request: OffsetDeleteRequest) -> OffsetDeleteResponse {
        let latest = self.broker.topics.latest().await;
        let ids =
            Vec::from_iter(ByTopic::flatten(&request.topics).into_iter().map(|(name, index)| {
                Ok((
                    name.to_owned(),
                    self.partition_id(latest.as_deref(), name, *index, Access::Read)?,
                ))
            }));
        let call = GroupCall::DeleteOffsets(ids.iter().flatten().cloned().collect());
        let in_use: BTreeSet<PartitionId> = match self.call_group(&request.group_id, call).await {
            Ok(in_use) => in_use,
            Err(error) => return OffsetDeleteResponse { error, ..Default::default() },
        };
        let check = |(_, id)| ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC.unless(!in_use.contains(&id));
        let topics = respond(&request.topics, ids, |&index, id| PartitionError {
            index,
            error: ErrorCode::of(&id.and_then(check)),
        });
        OffsetDeleteResponse { topics, ..Default::default() }
    }
}

impl Commit {
    fn respond(self, result: Result<(), ErrorCode>) -> Vec<ByTopic<PartitionError>> {
        respond(&self.asked, self.checks, |&index, check| PartitionError {
            index,
            error: ErrorCode::of(&check.and(result)),
        })
    }
}
