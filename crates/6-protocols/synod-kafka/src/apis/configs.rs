//! Describes and changes the configs of topics, groups and the cluster.

use std::collections::BTreeSet;

use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, KafkaError, RequestHeader};
use synod_tables::{ConfigEdit, MAX_PARTITIONS, TOPIC_PREFIX, TopicConfig};

use super::code_and_message;
use super::topics::{from_catalog_error, unavailable};
use crate::config::{self, CLUSTER_RECORD, GROUP_RECORD_PREFIX, Scope, Settings, own_config};
use crate::host::{Access, Resource};
use crate::session::Session;
use crate::topics::{Topics, broker_id};

type Change<'a> =
    &'a (dyn Fn(Scope, TopicConfig, &Settings) -> Result<TopicConfig, KafkaError> + Sync);

impl Session<'_> {
    pub async fn describe_configs(
        &self,
        request: DescribeConfigsRequest,
    ) -> DescribeConfigsResponse {
        let topics = self.broker.topics.latest().await;
        let is_too_long = request.resources.len() > MAX_PARTITIONS;
        let describe = |DescribeConfigsResource { resource_type, name, keys }| {
            let result = match &topics {
                _ if is_too_long => Err(ErrorCode::INVALID_REQUEST.because("too many resources")),
                Some(topics) => self.configs_of(topics, resource_type, &name),
                None => Err(unavailable()),
            };
            let (error, error_message) = code_and_message(&result);
            let (mut configs, keys) = (result.unwrap_or_default(), keys.unwrap_or_default());
            configs.retain(|config| keys.is_empty() || keys.contains(&config.name));
            for config in configs.iter_mut().filter(|_| !request.include_synonyms) {
                config.synonyms = Vec::new();
            }
            DescribedConfigs { error, error_message, resource_type, name, configs }
        };
        let resources = request.resources.into_iter().map(describe).collect();
        DescribeConfigsResponse { resources, ..Default::default() }
    }

    fn configs_of(
        &self,
        topics: &Topics,
        resource_type: i8,
        name: &str,
    ) -> Result<Vec<DescribedConfig>, KafkaError> {
        let settings = &topics.settings;
        match resource_type {
            TOPIC_RESOURCE => {
                self.check_topic(name, Access::DescribeConfigs)?;
                Ok(settings.describe(Scope::Topic, &topics.get(name)?.config))
            }
            GROUP_RESOURCE => {
                self.check_group(name, Access::DescribeConfigs)?;
                let own = settings.groups.get(name).cloned().unwrap_or_default();
                Ok(settings.describe(Scope::Group, &own))
            }
            BROKER_RESOURCE => {
                let mut configs = settings.describe(Scope::Cluster, &settings.cluster);
                configs.retain(|own| !name.is_empty() || own.source == CLUSTER_CONFIG_SOURCE);
                Ok(configs)
            }
            _ => Err(unsupported(resource_type)),
        }
    }

    pub async fn list_config_resources(
        &self,
        request: ListConfigResourcesRequest,
        header: &RequestHeader,
    ) -> ListConfigResourcesResponse {
        let mut response = ListConfigResourcesResponse::default();
        let Some(topics) = self.broker.topics.latest().await else {
            return ListConfigResourcesResponse { error: unavailable().code, ..response };
        };
        let (placement, wanted) =
            (self.broker.placement.latest_members().await, request.resource_types);
        let mut add = |resource_type, name: &str, is_permitted: bool| {
            // Version 0 lists only the subscriptions to client metrics.
            let is_wanted =
                wanted.contains(&resource_type) || (wanted.is_empty() && header.version > 0);
            if is_wanted && is_permitted {
                response.resources.push(ConfigResource { name: name.into(), resource_type });
            }
        };
        for name in topics.by_name.keys().filter(|name| !synod_tables::is_draft(name)) {
            add(
                TOPIC_RESOURCE,
                name,
                self.host.is_permitted(Resource::Topic, name, Access::DescribeConfigs),
            );
        }
        for name in topics.settings.groups.keys() {
            add(
                GROUP_RESOURCE,
                name,
                self.host.is_permitted(Resource::Group, name, Access::DescribeConfigs),
            );
        }
        for node in placement.members.keys() {
            add(BROKER_RESOURCE, &broker_id(*node).to_string(), true);
        }
        response
    }

    pub async fn alter_configs(&self, request: AlterConfigsRequest) -> AlterConfigsResponse {
        let mut resources = Vec::new();
        let repeated = repeated(request.resources.iter().map(|own| (own.resource_type, &own.name)));
        for AlterConfigsResource { resource_type, name, configs } in request.resources {
            let change: Change<'_> = &|scope, _, settings| {
                config::check_distinct(configs.iter().map(|own| &own.name))?;
                config::from_values(scope, &configs, settings)
            };
            let result = match repeated.contains(&(resource_type, name.clone())) {
                true => Err(ErrorCode::INVALID_REQUEST.because("the resource is named twice")),
                false => self.alter(resource_type, &name, change, request.validate_only).await,
            };
            let (error, error_message) = code_and_message(&result);
            resources.push(AlteredConfigs { error, error_message, resource_type, name });
        }
        AlterConfigsResponse { resources, ..Default::default() }
    }

    pub async fn alter_configs_incrementally(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> AlterConfigsResponse {
        let mut resources = Vec::new();
        let repeated = repeated(request.resources.iter().map(|own| (own.resource_type, &own.name)));
        for IncrementalAlterConfigsResource { resource_type, name, configs } in request.resources {
            let change: Change<'_> =
                &|scope, old, settings| config::changed(scope, old, &configs, settings);
            let result = match repeated.contains(&(resource_type, name.clone())) {
                true => Err(ErrorCode::INVALID_REQUEST.because("the resource is named twice")),
                false => self.alter(resource_type, &name, change, request.validate_only).await,
            };
            let (error, error_message) = code_and_message(&result);
            resources.push(AlteredConfigs { error, error_message, resource_type, name });
        }
        AlterConfigsResponse { resources, ..Default::default() }
    }

    async fn alter(
        &self,
        resource_type: i8,
        name: &str,
        change: Change<'_>,
        validate_only: bool,
    ) -> Result<(), KafkaError> {
        let (broker, (scope, record)) = (self.broker, self.record_to_alter(resource_type, name)?);
        if scope == Scope::Cluster && !name.is_empty() {
            // Deletions succeed, because the tool for reassignments clears throttles that it never set.
            let sets_nothing = change(scope, TopicConfig::new(), &broker.settings())?.is_empty();
            let why =
                "Synod stores no configs for one broker: set the cluster's, with --entity-default";
            return ErrorCode::INVALID_CONFIG
                .unless(sets_nothing)
                .map_err(|code| code.because(why));
        }
        broker.topics.latest().await.ok_or_else(unavailable)?;
        if scope != Scope::Topic {
            let checked = broker.router.check_versions("cannot use cluster and group configs");
            checked.await.map_err(from_catalog_error)?;
        }
        let edit = |ConfigEdit { configs, tables, .. }: ConfigEdit<'_>| -> Result<(), KafkaError> {
            let exists = scope != Scope::Topic || tables.iter().any(|table| table.name == record);
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.unless(exists)?;
            let settings = Settings::new(&broker.options.flags, configs);
            let stored = configs.get(&record).cloned().unwrap_or_default();
            let old = own_config(&stored);
            let is_full = old.is_empty() && settings.groups.len() >= MAX_CONFIGURED_GROUPS;
            let new = match change(scope, old, &settings)? {
                new if scope == Scope::Topic => settings.replacing(&stored, new),
                new if scope == Scope::Group && is_full && !new.is_empty() => {
                    let why = format!("at most {MAX_CONFIGURED_GROUPS} groups can have configs");
                    return Err(ErrorCode::POLICY_VIOLATION.because(why));
                }
                new => new,
            };
            if !validate_only {
                configs.remove(&record);
                configs.extend((!new.is_empty()).then(|| (record.clone(), new)));
            }
            Ok(())
        };
        let edited = broker.router.edit_configs(&edit).await;
        broker.topics.latest().await;
        edited.map_err(from_catalog_error)??;
        if scope == Scope::Cluster {
            // If this fails, maintenance completes it.
            let _tried = broker.publish_configs().await;
        }
        Ok(())
    }

    /// Checks the client's right, and returns the name under which the configs are stored.
    fn record_to_alter(
        &self,
        resource_type: i8,
        name: &str,
    ) -> Result<(Scope, String), KafkaError> {
        match resource_type {
            TOPIC_RESOURCE => {
                self.check_topic(name, Access::AlterConfigs)?;
                Ok((Scope::Topic, format!("{TOPIC_PREFIX}{name}")))
            }
            GROUP_RESOURCE => {
                self.check_group(name, Access::AlterConfigs)?;
                Ok((Scope::Group, format!("{GROUP_RECORD_PREFIX}{name}")))
            }
            BROKER_RESOURCE => {
                self.check_cluster(Access::AlterConfigs)?;
                Ok((Scope::Cluster, CLUSTER_RECORD.into()))
            }
            _ => Err(unsupported(resource_type)),
        }
    }
}

/// The resources that a request names more than once. The later change could undo the earlier one.
fn repeated<'a>(resources: impl Iterator<Item = (i8, &'a String)>) -> BTreeSet<(i8, String)> {
    let mut seen = BTreeSet::new();
    resources.filter(|own| !seen.insert(*own)).map(|(kind, name)| (kind, name.clone())).collect()
}

fn unsupported(resource_type: i8) -> KafkaError {
    ErrorCode::INVALID_REQUEST.because(match resource_type {
        BROKER_LOGGER_RESOURCE => "Synod has no log4j loggers: start the node with SYNOD_LOG=LEVEL",
        CLIENT_METRICS_RESOURCE => "Synod does not collect metrics from clients (KIP-714)",
        _ => "only topics, groups and brokers have configs",
    })
}

const BROKER_LOGGER_RESOURCE: i8 = 8;
const CLIENT_METRICS_RESOURCE: i8 = 16;
/// Every node reads all configs whenever the catalog changes.
const MAX_CONFIGURED_GROUPS: usize = 1000;
