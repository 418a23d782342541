//! [`Definition`]: a config's name, type, default and valid values.

use synod_base::readable::cut;
use synod_kafka_wire::{ErrorCode, KafkaError};

use super::broker_table::{BROKER_CONFIGS, GROUP_CONFIGS};
use super::topic_table::TOPIC_CONFIGS;

#[derive(Clone, Copy)]
pub(crate) struct Definition {
    pub name: &'static str,
    pub default: &'static str,
    pub values: Values,
    /// The broker config that applies if this one is not set.
    pub broker_name: Option<&'static str>,
    /// Whether DescribeConfigs lists it even if it is not set.
    pub is_listed: bool,
}

#[derive(Clone, Copy)]
pub(crate) enum Values {
    Boolean,
    /// A boolean that must be false, for this reason.
    Disabled(&'static str),
    /// From the first to the second, inclusive.
    Int(i32, i32),
    /// At least this.
    Long(i64),
    GzipLevel,
    Ratio,
    Text,
    OneOf(&'static [&'static str]),
    /// In any case. It is stored in lower case.
    Keyword(&'static [&'static str]),
    ListOf(&'static [&'static str]),
    Replicas,
}

/// What a config is set on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Scope {
    Topic,
    Group,
    Cluster,
}

pub(super) const fn config(
    name: &'static str,
    default: &'static str,
    values: Values,
) -> Definition {
    Definition { name, default, values, broker_name: None, is_listed: true }
}

impl Definition {
    pub(super) const fn inherits(self, broker_name: &'static str) -> Self {
        Definition { broker_name: Some(broker_name), ..self }
    }

    pub(super) const fn unlisted(self) -> Self {
        Definition { is_listed: false, ..self }
    }

    /// Returns the value as Kafka prints it.
    pub fn validate(&self, value: &str) -> Result<String, KafkaError> {
        let valid = self.values.parse(value.trim()).filter(|own| own.len() <= MAX_VALUE_BYTES);
        valid.ok_or_else(|| {
            let expected = self.values.expected();
            invalid(format!("{} must be {expected}, not {:?}", self.name, cut(value, 100)))
        })
    }
}

impl Values {
    /// Its number in DescribeConfigs.
    pub fn config_type(self) -> i8 {
        match self {
            Values::Boolean | Values::Disabled(_) => 1,
            Values::Text | Values::OneOf(_) | Values::Keyword(_) => 2,
            Values::Int(..) | Values::GzipLevel => 3,
            Values::Long(_) => 5,
            Values::Ratio => 6,
            Values::ListOf(_) | Values::Replicas => 7,
        }
    }

    fn parse(self, text: &str) -> Option<String> {
        let number = |min: i64, max: i64| {
            text.parse::<i64>().ok().filter(|own| (min..=max).contains(own)).map(|n| n.to_string())
        };
        let list = |is_valid: &dyn Fn(&str) -> bool| {
            items(text).into_iter().all(is_valid).then(|| items(text).join(","))
        };
        let is_digits = |own: &str| !own.is_empty() && own.bytes().all(|b| b.is_ascii_digit());
        match self {
            Values::Boolean => Values::Keyword(&["true", "false"]).parse(text),
            Values::Disabled(_) => Values::Keyword(&["false"]).parse(text),
            Values::Int(min, max) => number(min.into(), max.into()),
            Values::Long(min) => number(min, i64::MAX),
            Values::GzipLevel => number(1, 9).or_else(|| number(-1, -1)),
            Values::Ratio => {
                let ratio = text.parse::<f64>().ok().filter(|own| (0.0..=1.0).contains(own))?;
                Some(format!("{ratio:?}"))
            }
            Values::Text => Some(text.into()),
            Values::OneOf(words) => words.contains(&text).then(|| text.into()),
            Values::Keyword(words) => Values::OneOf(words).parse(&text.to_ascii_lowercase()),
            Values::ListOf(words) => list(&|item| words.contains(&item)),
            Values::Replicas => list(&|item| {
                text == "*"
                    || item.split_once(':').is_some_and(|(a, b)| is_digits(a) && is_digits(b))
            }),
        }
    }

    fn expected(self) -> String {
        match self {
            Values::Boolean => "true or false".into(),
            Values::Disabled(reason) => format!("false ({reason})"),
            Values::Int(min, max) => format!("a whole number from {min} to {max}"),
            Values::Long(min) => format!("a whole number from {min} to {}", i64::MAX),
            Values::GzipLevel => "from 1 to 9, or -1".into(),
            Values::Ratio => "from 0 to 1".into(),
            Values::Text => format!("at most {MAX_VALUE_BYTES} bytes"),
            Values::OneOf(words) | Values::Keyword(words) => words.join(" or "),
            Values::ListOf(words) => words.join(" and/or "),
            Values::Replicas => format!("* or PARTITION:BROKER,.. within {MAX_VALUE_BYTES} bytes"),
        }
    }
}

impl Scope {
    /// The cluster has its own configs, and the defaults of those of topics and groups.
    pub fn definitions(self) -> impl Iterator<Item = Definition> {
        let (own, inheriting): (_, &[&[Definition]]) = match self {
            Scope::Topic => (TOPIC_CONFIGS, &[]),
            Scope::Group => (GROUP_CONFIGS, &[]),
            Scope::Cluster => (BROKER_CONFIGS, &[GROUP_CONFIGS, TOPIC_CONFIGS]),
        };
        let as_default = |of: &Definition| Some(config(of.broker_name?, of.default, of.values));
        own.iter().copied().chain(inheriting.iter().copied().flatten().filter_map(as_default))
    }

    /// For a name in the code.
    pub fn known(self, name: &str) -> Definition {
        self.find(name).expect("the tables have every config that the broker reads")
    }

    pub fn find(self, name: &str) -> Result<Definition, KafkaError> {
        let found = self.definitions().find(|known| known.name == name);
        found.ok_or_else(|| invalid(self.why_unknown(&cut(name, 100))))
    }

    fn why_unknown(self, name: &str) -> String {
        let of_topic = TOPIC_CONFIGS.iter().find(|own| own.name == name);
        match (self, of_topic.and_then(|own| own.broker_name)) {
            (Scope::Topic, _) => format!("unknown topic config {name:?}"),
            (Scope::Group, _) => {
                let known = Vec::from_iter(GROUP_CONFIGS.iter().map(|own| own.name)).join(" and ");
                format!("Synod has no group config {name:?}, only {known}")
            }
            (_, Some(default)) => format!("{name} is a topic config; its default is {default}"),
            _ if name.ends_with(".throttled.rate") || name.starts_with("replica.alter.log") => {
                format!("Synod cannot throttle replication by {name}: reassign without a throttle")
            }
            _ => match COARSE_UNITS.iter().find(|own| own.0 == name) {
                Some((_, in_ms, _)) => format!("{name} can only be set by flag; set {in_ms}"),
                None => format!(
                    "Synod has no broker config {name:?}; `synod topics defaults --all` lists them"
                ),
            },
        }
    }
}

pub(super) fn items(list: &str) -> Vec<&str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty()).collect()
}

pub(super) fn invalid(message: String) -> KafkaError {
    ErrorCode::INVALID_CONFIG.because(message)
}

/// A name that only flags take, the config that it sets, and its unit in milliseconds. The first one wins.
pub(super) const COARSE_UNITS: [(&str, &str, i64); 4] = [
    ("log.retention.minutes", "log.retention.ms", 60_000),
    ("log.retention.hours", "log.retention.ms", 3_600_000),
    ("log.roll.hours", "log.roll.ms", 3_600_000),
    ("log.roll.jitter.hours", "log.roll.jitter.ms", 3_600_000),
];
/// The longest string of the protocol.
const MAX_VALUE_BYTES: usize = i16::MAX as usize;
