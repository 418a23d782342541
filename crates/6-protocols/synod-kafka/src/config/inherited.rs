//! Copies of the cluster's defaults in the stored configs of topics, for nodes of release 761868b.
//!
//! Such a node knows only a topic's own configs, and would delete after 7 days. While a member may be one,
//! each default that keeps more is copied into every topic. A second entry marks it as a copy.

use synod_tables::TopicConfig;

use super::definition::Scope;
use super::member_flags::{DELETING_CONFIGS, keeping_more};
use super::settings::Settings;
use crate::topic_uuid::SALT;

/// The configs that a user has set.
#[must_use]
pub fn own_config(stored: &TopicConfig) -> TopicConfig {
    let mut own = stored.clone();
    own.retain(|name, value| {
        !name.starts_with(MARK) && stored.get(&format!("{MARK}{name}")) != Some(&*value)
    });
    own.remove(SALT);
    own
}

impl Settings {
    /// What to store for a topic with these configs.
    pub(crate) fn with_copies(&self, mut config: TopicConfig) -> TopicConfig {
        for definition in Scope::Topic.definitions().filter(|_| self.members.has_unknown()) {
            if let Some(source) =
                definition.broker_name.filter(|own| DELETING_CONFIGS.contains(own))
                && let value = keeping_more(self.text(source), definition.default)
                && value != definition.default
                && !config.contains_key(definition.name)
            {
                // The padding tells it from the same value that a user sets through an older node.
                let copy = value.parse::<i64>().map_or(format!("{value},"), |n| format!("{n:020}"));
                config.insert(format!("{MARK}{}", definition.name), copy.clone());
                config.insert(definition.name.into(), copy);
            }
        }
        config
    }

    /// The same for a topic that exists. It keeps its UUID.
    pub(crate) fn replacing(&self, stored: &TopicConfig, mut config: TopicConfig) -> TopicConfig {
        config.extend(stored.get(SALT).map(|salt| (SALT.into(), salt.clone())));
        self.with_copies(config)
    }

    /// Outdated copies do no harm once all members ignore them.
    pub(crate) fn needs_new_copies(&self, stored: &TopicConfig) -> bool {
        self.members.has_unknown() && self.replacing(stored, own_config(stored)) != *stored
    }
}

const MARK: &str = "inherited:";
