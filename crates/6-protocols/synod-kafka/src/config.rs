//! The configs of topics: their names, defaults and valid values.

use synod_kafka_wire::batch::MAX_BATCH_BYTES;
use synod_kafka_wire::messages::{ConfigChange, ConfigValue};
use synod_kafka_wire::{ErrorCode, KafkaError};
use synod_tables::TopicConfig;

/// The configs that have an effect. A negative limit means that there is none.
#[derive(Clone, Copy)]
pub(crate) struct Policy {
    pub deletes: bool,
    pub compacts: bool,
    pub retention_ms: i64,
    pub retention_bytes: i64,
    pub segment_ms: i64,
    pub segment_bytes: u64,
    pub delete_retention_ms: i64,
    pub min_compaction_lag_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub min_dirty_ratio: f64,
    pub max_batch_bytes: usize,
    pub min_in_sync_replicas: usize,
    pub uses_log_append_time: bool,
    pub timestamp_before_max_ms: i64,
    pub timestamp_after_max_ms: i64,
}

#[derive(Clone, Copy)]
pub(crate) enum Values {
    Between(i64, i64),
    Ratio,
    OneOf(&'static [&'static str]),
    ListOf(&'static [&'static str]),
    /// Accepted because tools set it.
    Ignored,
}

use Values::{Between, Ignored, ListOf, OneOf, Ratio};

const MAX: i64 = i64::MAX;
const UNLIMITED: &str = "9223372036854775807";

/// Name, default, and valid values.
pub(crate) const CONFIGS: &[(&str, &str, Values)] = &[
    ("cleanup.policy", "delete", ListOf(&["delete", "compact"])),
    ("delete.retention.ms", "86400000", Between(0, MAX)),
    ("max.compaction.lag.ms", UNLIMITED, Between(1, MAX)),
    ("max.message.bytes", "1048588", Between(0, MAX_BATCH_BYTES as i64)),
    ("message.timestamp.after.max.ms", "3600000", Between(0, MAX)),
    ("message.timestamp.before.max.ms", UNLIMITED, Between(0, MAX)),
    ("message.timestamp.difference.max.ms", UNLIMITED, Between(0, MAX)),
    ("message.timestamp.type", "CreateTime", OneOf(&["CreateTime", "LogAppendTime"])),
    ("min.cleanable.dirty.ratio", "0.5", Ratio),
    ("min.compaction.lag.ms", "0", Between(0, MAX)),
    ("min.insync.replicas", "1", Between(1, i32::MAX as i64)),
    ("retention.bytes", "-1", Between(-1, MAX)),
    ("retention.ms", "604800000", Between(-1, MAX)),
    ("segment.bytes", "1073741824", Between(1024, i32::MAX as i64)),
    ("segment.ms", "604800000", Between(1, MAX)),
    ("remote.storage.enable", "false", OneOf(&["false"])),
    ("compression.gzip.level", "-1", Ignored),
    ("compression.lz4.level", "9", Ignored),
    ("compression.type", "producer", Ignored),
    ("compression.zstd.level", "3", Ignored),
    ("file.delete.delay.ms", "0", Ignored),
    ("flush.messages", "1", Ignored),
    ("flush.ms", "0", Ignored),
    ("follower.replication.throttled.replicas", "", Ignored),
    ("index.interval.bytes", "65536", Ignored),
    ("leader.replication.throttled.replicas", "", Ignored),
    ("local.retention.bytes", "-2", Ignored),
    ("local.retention.ms", "-2", Ignored),
    ("message.downconversion.enable", "false", Ignored),
    ("message.format.version", "3.0-IV1", Ignored),
    ("preallocate", "false", Ignored),
    ("remote.log.copy.disable", "false", Ignored),
    ("remote.log.delete.on.disable", "false", Ignored),
    ("segment.index.bytes", "10485760", Ignored),
    ("segment.jitter.ms", "0", Ignored),
    ("unclean.leader.election.enable", "false", Ignored),
];

impl Policy {
    /// The config has been validated.
    pub fn new(config: &TopicConfig) -> Self {
        let text = |name| value_of(config, name);
        let number = |name| text(name).parse().unwrap_or(MAX);
        // The older config limits each direction that has no limit of its own.
        let time_limit = |name: &'static str| {
            let both = "message.timestamp.difference.max.ms";
            number(if config.contains_key(both) && !config.contains_key(name) {
                both
            } else {
                name
            })
        };
        Policy {
            deletes: text("cleanup.policy").contains("delete"),
            compacts: text("cleanup.policy").contains("compact"),
            retention_ms: number("retention.ms"),
            retention_bytes: number("retention.bytes"),
            segment_ms: number("segment.ms"),
            segment_bytes: number("segment.bytes") as u64,
            delete_retention_ms: number("delete.retention.ms"),
            min_compaction_lag_ms: number("min.compaction.lag.ms"),
            max_compaction_lag_ms: number("max.compaction.lag.ms"),
            min_dirty_ratio: text("min.cleanable.dirty.ratio").parse().unwrap_or(1.0),
            max_batch_bytes: number("max.message.bytes") as usize,
            // Earlier releases stored any text.
            min_in_sync_replicas: text("min.insync.replicas").parse().unwrap_or(1),
            uses_log_append_time: text("message.timestamp.type") == "LogAppendTime",
            timestamp_before_max_ms: time_limit("message.timestamp.before.max.ms"),
            timestamp_after_max_ms: time_limit("message.timestamp.after.max.ms"),
        }
    }
}

/// The age at which a topic deletes records. `None` if it deletes none for their age.
#[must_use]
pub fn retention_time(config: &TopicConfig) -> Option<std::time::Duration> {
    let Policy { deletes, retention_ms, .. } = Policy::new(config);
    u64::try_from(retention_ms).ok().filter(|_| deletes).map(std::time::Duration::from_millis)
}

/// The value that is set, or the default.
pub(crate) fn value_of<'a>(config: &'a TopicConfig, name: &str) -> &'a str {
    let default = || CONFIGS.iter().find(|known| known.0 == name).map_or("", |known| known.1);
    config.get(name).map_or_else(default, String::as_str)
}

pub(crate) fn from_values(values: &[ConfigValue]) -> Result<TopicConfig, KafkaError> {
    let entry =
        |own: &ConfigValue| Ok((own.name.clone(), validate(&own.name, own.value.as_deref())?));
    values.iter().map(entry).collect()
}

pub(crate) fn changed(
    mut config: TopicConfig,
    changes: &[ConfigChange],
) -> Result<TopicConfig, KafkaError> {
    for ConfigChange { name, operation, value } in changes {
        let value = match (*operation, values_of(name)?) {
            (SET, _) => value.clone(),
            (DELETE, _) => {
                config.remove(name);
                continue;
            }
            (APPEND | SUBTRACT, ListOf(_)) => {
                let (mut list, named) =
                    (items(value_of(&config, name)), items(value.as_deref().unwrap_or("")));
                list.retain(|item| !named.contains(item));
                list.extend(named.into_iter().filter(|_| *operation == APPEND));
                Some(list.join(","))
            }
            _ => return Err(invalid(format!("{name} can only be set or deleted"))),
        };
        config.insert(name.clone(), validate(name, value.as_deref())?);
    }
    Ok(config)
}

fn validate(name: &str, value: Option<&str>) -> Result<String, KafkaError> {
    let values = values_of(name)?;
    let value = value.map(str::trim).filter(|value| value.len() <= MAX_VALUE_BYTES);
    let value = value.ok_or_else(|| {
        invalid(format!("{name} needs a value of at most {MAX_VALUE_BYTES} bytes"))
    })?;
    let (is_valid, expected) = match values {
        Between(min, max) => (
            value.parse().is_ok_and(|number| (min..=max).contains(&number)),
            format!("a whole number from {min} to {max}"),
        ),
        Ratio => (value.parse().is_ok_and(|own| (0.0..=1.0).contains(&own)), "from 0 to 1".into()),
        OneOf(words) => (words.contains(&value), words.join(" or ")),
        ListOf(words) => {
            (items(value).iter().all(|own| words.contains(own)), words.join(" and/or "))
        }
        Ignored => return Ok(value.into()),
    };
    let error = || invalid(format!("{name} must be {expected}, not {value:?}"));
    is_valid.then(|| value.into()).ok_or_else(error)
}

fn values_of(name: &str) -> Result<Values, KafkaError> {
    let known = CONFIGS.iter().find(|known| known.0 == name);
    Ok(known.ok_or_else(|| invalid(format!("unknown topic config {name:?}")))?.2)
}

fn items(list: &str) -> Vec<&str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

fn invalid(message: String) -> KafkaError {
    ErrorCode::INVALID_CONFIG.because(message)
}

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
const MAX_VALUE_BYTES: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    impl Policy {
        /// That of a topic with these configs.
        pub(crate) fn with(configs: &[(&str, &str)]) -> Policy {
            let set = |config, (name, value): &(&str, &str)| change(config, name, SET, value);
            Policy::new(&configs.iter().try_fold(TopicConfig::new(), set).unwrap())
        }
    }

    fn change(
        config: TopicConfig,
        name: &str,
        operation: i8,
        value: &str,
    ) -> Result<TopicConfig, ErrorCode> {
        let change = ConfigChange { name: name.into(), operation, value: Some(value.into()) };
        changed(config, &[change]).map_err(|error| error.code)
    }

    #[test]
    fn every_default_can_be_set_and_invalid_changes_are_rejected() {
        for (name, default, _) in CONFIGS {
            assert!(change(TopicConfig::new(), name, SET, default).is_ok(), "{name}");
        }
        for (name, operation, value) in [
            ("retention.ms", SET, "-2"),
            ("retention.ms", APPEND, "1"),
            ("retention.msec", DELETE, ""),
            ("min.cleanable.dirty.ratio", SET, "NaN"),
            ("cleanup.policy", APPEND, "shred"),
            ("remote.storage.enable", SET, "true"),
        ] {
            let result = change(TopicConfig::new(), name, operation, value);
            assert_eq!(result, Err(ErrorCode::INVALID_CONFIG), "{name} {value}");
        }
    }

    #[test]
    fn a_list_is_changed_starting_from_its_default() {
        let mut config = TopicConfig::new();
        for (operation, value, expected) in [
            (APPEND, "compact", "delete,compact"),
            (APPEND, "compact", "delete,compact"),
            (SUBTRACT, "delete", "compact"),
            (DELETE, "", "delete"),
        ] {
            config = change(config, "cleanup.policy", operation, value).unwrap();
            assert_eq!(value_of(&config, "cleanup.policy"), expected);
            assert_eq!(retention_time(&config).is_none(), expected == "compact");
        }
    }
}
