//! [`Settings`]: the value of each config, and where it comes from.
//!
//! The order is Kafka's: the topic or group, the cluster's stored defaults, the flags, the built-in default.

use std::collections::BTreeMap;

use synod_kafka_wire::messages::*;
use synod_tables::{StoredConfigs, TopicConfig};

use super::definition::{Definition, Scope};
use super::flags::ConfigFlags;
use super::member_flags::{DELETING_CONFIGS, MemberFlags};

/// The configs of the cluster and its groups at one revision of the catalog, as one node applies them.
#[derive(Debug, Default)]
pub struct Settings {
    /// Set by requests.
    pub(crate) cluster: TopicConfig,
    pub(crate) groups: BTreeMap<String, TopicConfig>,
    pub(super) members: MemberFlags,
    /// This node's, merged with those of the other members.
    flags: TopicConfig,
}

/// The name under which a value is set, the value, and Kafka's number for its source.
type Layer<'a> = (&'static str, &'a str, i8);

impl Settings {
    /// For a node with these flags.
    #[must_use]
    pub fn new(flags: &ConfigFlags, stored: &StoredConfigs) -> Self {
        let record = |name: &str| stored.get(name).cloned().unwrap_or_default();
        let groups = stored.iter().filter_map(|(name, config)| {
            Some((name.strip_prefix(GROUP_RECORD_PREFIX)?.to_owned(), config.clone()))
        });
        let members = MemberFlags(record(FLAGS_RECORD));
        let flags = members.merged_with(flags);
        Settings { cluster: record(CLUSTER_RECORD), groups: groups.collect(), members, flags }
    }

    /// Of a broker config. It panics if the tables lack the name.
    #[must_use]
    pub fn text(&self, name: &str) -> &str {
        self.value(Scope::Cluster, &self.cluster, name)
    }

    /// Of a numeric broker config.
    #[must_use]
    pub fn number(&self, name: &str) -> i64 {
        self.number_in(Scope::Cluster, &self.cluster, name)
    }

    /// Of a boolean broker config.
    #[must_use]
    pub fn is_true(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    /// Of a group config, or else of the cluster's default for it.
    #[must_use]
    pub fn group_number(&self, group: &str, name: &str) -> i64 {
        self.number_in(Scope::Group, self.groups.get(group).unwrap_or(&TopicConfig::new()), name)
    }

    /// By member, the flags that decide when data is deleted, or `unknown`. Empty if none were ever set.
    #[must_use]
    pub fn member_flags(&self) -> &BTreeMap<String, String> {
        &self.members.0
    }

    /// Without what the members have published: a restored cluster may start with other flags.
    #[must_use]
    pub fn without_flags(self) -> Self {
        Settings { flags: TopicConfig::new(), members: MemberFlags::default(), ..self }
    }

    /// The configs of something on which `own` is set, each with its synonyms.
    pub(crate) fn describe(&self, scope: Scope, own: &TopicConfig) -> Vec<DescribedConfig> {
        let listed = scope.definitions().filter(|one| one.is_listed || own.contains_key(one.name));
        let describe = |definition: Definition| {
            let layers = self.layers(scope, own, definition).into_iter().flatten();
            let synonyms = Vec::from_iter(layers.map(|(name, value, source)| ConfigSynonym {
                name: name.into(),
                value: value.into(),
                source,
            }));
            DescribedConfig {
                name: definition.name.into(),
                value: synonyms[0].value.clone(),
                source: synonyms[0].source,
                config_type: definition.values.config_type(),
                synonyms,
                ..Default::default()
            }
        };
        listed.map(describe).collect()
    }

    pub(super) fn needs_member_flags(&self) -> bool {
        let is_set = |name: &str| self.flags.contains_key(name) || self.cluster.contains_key(name);
        !self.members.0.is_empty() || DELETING_CONFIGS.into_iter().any(is_set)
    }

    pub(super) fn value<'a>(&'a self, scope: Scope, own: &'a TopicConfig, name: &str) -> &'a str {
        let layers = self.layers(scope, own, scope.known(name));
        layers.into_iter().flatten().next().expect("the last layer is always present").1
    }

    pub(super) fn number_in(&self, scope: Scope, own: &TopicConfig, name: &str) -> i64 {
        self.value(scope, own, name).parse().unwrap_or(i64::MAX)
    }

    fn layers<'a>(
        &'a self,
        scope: Scope,
        own: &'a TopicConfig,
        definition: Definition,
    ) -> [Option<Layer<'a>>; 4] {
        let Definition { name, broker_name, default, .. } = definition;
        let (own_source, flag_name) = match scope {
            Scope::Topic => (TOPIC_CONFIG_SOURCE, broker_name),
            Scope::Group => (GROUP_CONFIG_SOURCE, broker_name),
            Scope::Cluster => (CLUSTER_CONFIG_SOURCE, Some(name)),
        };
        let layer = |config: &'a TopicConfig, name: Option<&'static str>, source| {
            Some((name?, config.get(name?)?.as_str(), source))
        };
        [
            // Earlier releases stored any text for the configs that they ignored.
            layer(own, Some(name), own_source).filter(|own| definition.validate(own.1).is_ok()),
            layer(&self.cluster, broker_name, CLUSTER_CONFIG_SOURCE),
            layer(&self.flags, flag_name, STATIC_CONFIG_SOURCE),
            Some((broker_name.unwrap_or(name), default, DEFAULT_CONFIG_SOURCE)),
        ]
    }
}

// Names in `StoredConfigs`. No table's name starts with a dot.
pub(crate) const CLUSTER_RECORD: &str = ".cluster";
pub(crate) const GROUP_RECORD_PREFIX: &str = synod_tables::GROUP_CONFIG_PREFIX;
pub(super) const FLAGS_RECORD: &str = ".flags";
