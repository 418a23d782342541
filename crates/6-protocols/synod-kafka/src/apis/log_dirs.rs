//! A broker's only log directory, and the replicas in it.

use std::collections::BTreeSet;

use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::*;

use crate::host::{Access, Resource};
use crate::session::Session;

impl Session<'_> {
    /// Lists this node's replicas, or for Synod's own client all partitions with their leaders' sizes.
    pub async fn describe_log_dirs(
        &self,
        request: DescribeLogDirsRequest,
    ) -> DescribeLogDirsResponse {
        let Some(topics) = self.broker.topics.latest().await else {
            return DescribeLogDirsResponse {
                error: ErrorCode::REQUEST_TIMED_OUT,
                ..Default::default()
            };
        };
        let listed = match &request.topics {
            Some(asked) => {
                let names = BTreeSet::from_iter(asked.iter().map(|topic| topic.name.as_str()));
                let visible =
                    names.into_iter().filter(|name| self.may_describe(Resource::Topic, name));
                Vec::from_iter(visible.flat_map(|name| topics.get(name)))
            }
            None => Vec::from_iter(self.visible(&topics)),
        };
        let groups = listed.iter().flat_map(|topic| topic.groups()).collect();
        let placement = self.broker.placement.latest(&groups).await;
        let lists_all = self.host.addresses().await.is_none();
        if !placement.is_known() {
            let error = ErrorCode::KAFKA_STORAGE_ERROR;
            return DescribeLogDirsResponse { error, ..Default::default() };
        }
        let asked = request.topics.as_deref().map(|all| BTreeSet::from_iter(ByTopic::flatten(all)));
        let size_of = |group| match lists_all {
            true => placement.groups.get(&group).map(|own| own.size_bytes),
            false => placement.replica(group, self.broker.options.node).map(|own| own.size_bytes),
        };
        let mut sizes = Vec::new();
        for topic in listed {
            for (index, partition) in (0..).zip(&topic.partitions) {
                if asked.as_ref().is_none_or(|asked| asked.contains(&(&*topic.name, &index)))
                    && let Some(size_bytes) = size_of(partition.group)
                {
                    let size_bytes = size_bytes as i64;
                    sizes.push((
                        &*topic.name,
                        PartitionSize { index, size_bytes, ..Default::default() },
                    ));
                }
            }
        }
        let (path, topics) = (LOG_DIR.into(), ByTopic::collect(sizes));
        let log_dirs = vec![LogDir { path, topics, ..Default::default() }];
        DescribeLogDirsResponse { log_dirs, ..Default::default() }
    }

    /// A plan that Kafka's tool has printed names the directory. The tool repeats the request until the
    /// replica is assigned to this broker.
    pub async fn alter_log_dirs(
        &self,
        request: AlterReplicaLogDirsRequest,
    ) -> PartitionErrorsResponse {
        let topics = self.broker.topics.latest().await;
        let check = |path: &str, name: &str, index: i32| {
            self.check_cluster(Access::Alter)?;
            ErrorCode::LOG_DIR_NOT_FOUND.unless(path == LOG_DIR)?;
            let topics = topics.as_ref().ok_or(ErrorCode::REPLICA_NOT_AVAILABLE)?;
            let nodes = &topics.partition(name, index)?.0.assignments[index as usize].nodes;
            ErrorCode::REPLICA_NOT_AVAILABLE.unless(nodes.contains(&self.broker.options.node))
        };
        let mut response = PartitionErrorsResponse::default();
        for TargetLogDir { path, topics } in &request.dirs {
            response.topics.extend(ByTopic::map(topics, |name, &index| PartitionError {
                index,
                error: ErrorCode::of(&check(path, name, index)),
            }));
        }
        response
    }
}

/// Relative to the node's data directory.
const LOG_DIR: &str = "segments";
