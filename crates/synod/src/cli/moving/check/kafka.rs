//! Checks a Kafka cluster's configs, ACLs and groups for the differences in docs/reference/topics.md.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use synod::client::Access;
use synod_client::remote::{Connection, connect};
use synod_topics::kafka::messages::{
    ApiVersion, ApiVersionsRequest, BROKER_RESOURCE, ByTopic, DescribeAclsRequest,
    DescribeConfigsRequest, DescribeConfigsResource, DescribeLogDirsRequest, ListGroupsRequest,
    MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest, TOPIC_RESOURCE,
};
use synod_topics::kafka::{ErrorCode, Request, decode_response, encode_request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::{MAX_RESPONSE_BYTES, Report, TIMEOUT};
use crate::cli::moving::Source;
use crate::cli::moving::url::Url;
use crate::cli::{Failure, Outcome, output};

pub(super) async fn check(source: &Source, report: &mut Report) -> Outcome {
    let url = Url::parse(source, 9092)?;
    let mut first = Broker::open(&url.endpoints[0], &url.access).await?;
    let all = MetadataRequest { allow_auto_topic_creation: false, ..Default::default() };
    let mut cluster = first.call(&all).await?;
    cluster.topics.retain(|topic| !topic.is_internal);
    let partitions: usize = cluster.topics.iter().map(|topic| topic.partitions.len()).sum();
    if partitions > MAX_PARTITIONS {
        report.lacks("more than 16,000 partitions", "");
    }
    for topics in cluster.topics.chunks(TOPICS_PER_REQUEST) {
        let names = topics.iter().map(|topic| topic.name.clone()).collect();
        check_configs(&mut first, TOPIC_RESOURCE, names, report).await?;
    }
    check_acls(&mut first, report).await?;
    let mut sizes: BTreeMap<(String, i32), i64> = BTreeMap::new();
    for own in &cluster.brokers {
        let host =
            if own.host.contains(':') { format!("[{}]", own.host) } else { own.host.clone() };
        let mut broker = Broker::open(&format!("{host}:{}", own.port), &url.access).await?;
        check_configs(&mut broker, BROKER_RESOURCE, vec![own.node_id.to_string()], report).await?;
        let listed = broker.call(&ListGroupsRequest::default()).await?;
        skip_if_failed("groups", listed.error, report);
        for group in listed.groups {
            if matches!(&*group.group_type.to_lowercase(), "share" | "streams") {
                report.lacks("share groups and streams groups", &group.group_id);
            }
        }
        let directories = broker.call(&DescribeLogDirsRequest::default()).await?.log_dirs;
        if directories.is_empty() {
            report.skip("the size of the data, which needs Describe on the cluster", "");
        }
        for directory in &directories {
            skip_if_failed("the size of a log directory", directory.error, report);
            for (topic, partition) in ByTopic::flatten(&directory.topics) {
                let size = sizes.entry((topic.to_owned(), partition.index)).or_default();
                *size = partition.size_bytes.max(*size);
            }
        }
    }
    report.disk_bytes = sizes.values().fold(0, |sum, size| sum.saturating_add(*size as u64));
    report.index_bytes = partitions as u64 * PARTITION_BYTES;
    let [topics, partitions] = [cluster.topics.len() as u64, partitions as u64].map(output::count);
    report.source = format!("Kafka with {topics} topics and {partitions} partitions");
    report.skip("clients from before Kafka 0.11, and what this user may not describe", "");
    Ok(())
}

async fn check_configs(
    broker: &mut Broker,
    resource_type: i8,
    names: Vec<String>,
    report: &mut Report,
) -> Outcome {
    let resource = |name| DescribeConfigsResource { resource_type, name, keys: None };
    let resources = names.into_iter().map(resource).collect();
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    for own in broker.call(&request).await?.resources {
        skip_if_failed("configs", own.error, report);
        for config in own.configs.iter().filter(|config| config.source != DEFAULT_CONFIG) {
            let (name, value) = (config.name.as_str(), config.value.as_str());
            if name == "remote.storage.enable" && value == "true" {
                report.lacks("tiered storage", &own.name);
            } else if name == "max.message.bytes" && value.parse().unwrap_or(0) > MAX_BATCH_BYTES {
                report.lacks("a max.message.bytes above 10 MiB", &own.name);
            } else if name.ends_with("sasl.enabled.mechanisms") {
                let used = ["GSSAPI", "OAUTHBEARER"].into_iter().filter(|own| value.contains(own));
                used.for_each(|mechanism| report.lacks("SASL mechanisms", mechanism));
            } else if CARRIED_CONFIGS.iter().any(|prefix| name.starts_with(prefix)) {
                report.note("give Synod the same defaults", &format!("{name}={value}"));
            }
        }
    }
    Ok(())
}

async fn check_acls(broker: &mut Broker, report: &mut Report) -> Outcome {
    let all = broker.call(&DescribeAclsRequest { pattern_type: ANY, ..Default::default() }).await?;
    if all.error != ErrorCode::SECURITY_DISABLED {
        skip_if_failed("ACLs", all.error, report);
    }
    for resource in &all.resources {
        for acl in &resource.acls {
            let what = match acl.principal.as_str() {
                _ if acl.permission_type == DENY => "ACLs that deny",
                _ if acl.host != "*" => "ACLs for one host",
                "User:*" | "User:ANONYMOUS" => "ACLs for all or anonymous users",
                _ if resource.resource_type >= DELEGATION_TOKEN => "ACLs on tokens or users",
                _ => continue,
            };
            report.lacks(what, &format!("{} on {}", acl.principal, resource.name));
        }
    }
    Ok(())
}

fn skip_if_failed(what: &'static str, error: ErrorCode, report: &mut Report) {
    if error != ErrorCode::NONE {
        report.skip(what, &error.to_string());
    }
}

struct Broker {
    address: String,
    stream: Box<dyn Connection>,
    versions: Vec<ApiVersion>,
}

impl Broker {
    async fn open(address: &str, access: &Access) -> Result<Broker, Failure> {
        let stream = timeout(TIMEOUT, Box::pin(connect(address, access))).await;
        let stream = stream.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let address = output::plain(address);
        let stream =
            stream.map_err(|why| Failure::Failed(format!("cannot reach {address}: {why}")))?;
        let mut broker = Broker { address, stream, versions: Vec::new() };
        broker.versions = broker.call(&ApiVersionsRequest::default()).await?.apis;
        let Some(login) = &access.credentials else { return Ok(broker) };
        let handshake = SaslHandshakeRequest { mechanism: "PLAIN".into() };
        if broker.call(&handshake).await?.error != ErrorCode::NONE {
            return Err(
                broker.failure("the check needs a listener with SASL PLAIN or without SASL")
            );
        }
        let auth_bytes = format!("\0{}\0{}", login.user, login.password).into();
        if broker.call(&SaslAuthenticateRequest { auth_bytes }).await?.error != ErrorCode::NONE {
            return Err(broker.failure("wrong user name or password"));
        }
        Ok(broker)
    }

    async fn call<R: Request>(&mut self, request: &R) -> Result<R::Response, Failure> {
        let offered = self.versions.iter().find(|api| api.key == R::KEY);
        let version = offered.map_or(0, |api| api.max_version.min(R::API.max_version));
        let response = timeout(TIMEOUT, self.exchange(encode_request(request, version, 0))).await;
        let response = response.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|why| {
            self.failure(&format!("{why}; check whether the listener needs TLS or a login"))
        })?;
        decode_response::<R>(response, version).map_err(|_| self.failure("malformed response"))
    }

    async fn exchange(&mut self, request: Bytes) -> io::Result<Bytes> {
        let frame = [&(request.len() as u32).to_be_bytes()[..], &request[..]].concat();
        self.stream.write_all(&frame).await?;
        self.stream.flush().await?;
        let length = self.stream.read_u32().await? as usize;
        if length > MAX_RESPONSE_BYTES {
            return Err(io::Error::other("the response is not Kafka's"));
        }
        let mut response = vec![0; length];
        self.stream.read_exact(&mut response).await?;
        Ok(response.into())
    }

    fn failure(&self, what: &str) -> Failure {
        Failure::Failed(format!("{}: {what}", self.address))
    }
}

// Kafka's numbers for a source of configs, a pattern type, a permission type and a resource type.
const DEFAULT_CONFIG: i8 = 5;
const ANY: i8 = 1;
const DENY: i8 = 2;
const DELEGATION_TOKEN: i8 = 6;

/// Without these, Synod could delete or refuse records that Kafka keeps.
const CARRIED_CONFIGS: [&str; 4] =
    ["log.retention.", "log.cleanup.policy", "message.max.bytes", "offsets.retention.minutes"];
const MAX_PARTITIONS: usize = 16_000;
const MAX_BATCH_BYTES: u64 = 10_551_296;
/// An estimate for the memory of an idle replica.
const PARTITION_BYTES: u64 = 32 * 1024;
const TOPICS_PER_REQUEST: usize = 500;
