//! The syntax of alerting rules: a condition and an optional `for` duration.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use synod_base::units::{binary_size_f64 as bytes, seconds_f64 as seconds};

use serde::{Deserialize, Serialize};

use crate::error::{AlertError, invalid};
use crate::scrape::Selector;

/// An alerting rule: `"instance critical for 1m".parse()`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Rule {
    /// The source text, with whitespace normalized.
    pub(crate) text: String,
    pub(crate) condition: Condition,
    pub(crate) hold: Duration,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Condition {
    NoLeader,
    MemberDown,
    InstanceCritical { service: Option<String> },
    Lag { group: Option<String>, topic: Option<String>, max_records: u64 },
    Node(NodeCondition),
}

/// A condition that each node evaluates on its own metrics.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum NodeCondition {
    DiskFull,
    DiskUnderPercent(f64),
    DiskUnderBytes(f64),
    Over(Expression, f64),
    Under(Expression, f64),
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Expression {
    Value(Selector),
    Rate(Selector),
    /// Without a selector: the latency of key-value reads and writes.
    Percentile(f64, Option<Selector>),
}

impl Rule {
    /// The default name, derived from the text: `disk-under-10-percent`.
    #[must_use]
    pub fn name(&self) -> String {
        let text = self.text.replace('%', " percent");
        let words = text.split(|c| !is_name_char(c)).filter(|word| !word.is_empty());
        let mut name = words.collect::<Vec<_>>().join("-");
        if name.len() > MAX_NAME_BYTES || !text.is_ascii() {
            // The dropped characters may be the only difference from another rule.
            let hash = format!("-{:08x}", xxhash_rust::xxh3::xxh3_64(text.as_bytes()) as u32);
            name.truncate(MAX_NAME_BYTES - hash.len());
            name.push_str(&hash);
        }
        name
    }
}

impl FromStr for Rule {
    type Err = AlertError;

    fn from_str(text: &str) -> Result<Rule, AlertError> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let text = words.join(" ");
        if text.len() > MAX_RULE_BYTES || text.contains(char::is_control) {
            let reason = format!(
                "a rule must not exceed {MAX_RULE_BYTES} bytes or contain control characters"
            );
            return Err(invalid(reason));
        }
        let (words, hold) = match &words[..] {
            [words @ .., "for", time] => (words, hold(time)?),
            words => (words, Duration::ZERO),
        };
        Ok(Rule { condition: condition(words)?, hold, text })
    }
}

fn hold(time: &str) -> Result<Duration, AlertError> {
    let held = seconds(time).filter(|held| *held <= MAX_HOLD_SECONDS);
    held.map(Duration::from_secs_f64).ok_or_else(|| {
        invalid(format!("invalid duration `{time}`; use a value such as 30s, 5m or 1h, up to 30d"))
    })
}

fn condition(words: &[&str]) -> Result<Condition, AlertError> {
    Ok(match words {
        ["no", "leader"] => Condition::NoLeader,
        ["member", "down"] => Condition::MemberDown,
        ["instance", "critical"] => Condition::InstanceCritical { service: None },
        ["instance", "of", service @ .., "critical"] if !service.is_empty() => {
            Condition::InstanceCritical { service: Some(service.join(" ")) }
        }
        ["backup", "older", "than", time] => {
            let age = Expression::Value(Selector::all("synod_backup_age_seconds"));
            let limit = seconds(time).ok_or_else(|| {
                invalid(format!("invalid duration `{time}`; use a value such as 12h or 2d"))
            })?;
            Condition::Node(NodeCondition::Over(age, limit))
        }
        ["lag", scope @ .., "over", bound] => lag(scope, bound)?,
        ["disk", "full"] => Condition::Node(NodeCondition::DiskFull),
        ["disk", "under", amount] => Condition::Node(disk_under(amount)?),
        [first, .., side @ ("over" | "under"), bound] if *first != "disk" => {
            let expression = expression(&words[..words.len() - 2])?;
            let (read, wanted) = match expression {
                Expression::Percentile(_, None) => (seconds(bound), "50ms or 1s"),
                _ => (number(bound).or(seconds(bound)).or(bytes(bound)), "100, 50ms or 2G"),
            };
            let bound = read.ok_or_else(|| {
                invalid(format!("invalid threshold `{bound}`; use a value such as {wanted}"))
            })?;
            let side = if *side == "over" { NodeCondition::Over } else { NodeCondition::Under };
            Condition::Node(side(expression, bound))
        }
        _ => return Err(invalid(format!("invalid rule `{}`; use {FORMS}", words.join(" ")))),
    })
}

fn lag(scope: &[&str], bound: &str) -> Result<Condition, AlertError> {
    let (scope, topic) = match scope {
        [scope @ .., "on", topic] => (scope, Some((*topic).to_owned())),
        _ => (scope, None),
    };
    let group = match scope {
        [] => None,
        ["of", group] => Some((*group).to_owned()),
        _ => return Err(invalid("invalid rule; use `lag [of GROUP] [on TOPIC] over 1000`")),
    };
    let max_records = bound.parse().map_err(|_| {
        invalid(format!("invalid threshold `{bound}`; use a number of records such as 1000"))
    })?;
    Ok(Condition::Lag { group, topic, max_records })
}

/// A finite number without a unit.
fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

fn disk_under(amount: &str) -> Result<NodeCondition, AlertError> {
    let percent = amount.strip_suffix('%').and_then(number).filter(|n| *n > 0.0 && *n <= 100.0);
    let size = bytes(amount).filter(|size| *size > 0.0);
    (percent.map(NodeCondition::DiskUnderPercent).or(size.map(NodeCondition::DiskUnderBytes)))
        .ok_or_else(|| {
            invalid(format!(
                "invalid amount of disk space `{amount}`; use a value such as 10% or 5G"
            ))
        })
}

fn expression(words: &[&str]) -> Result<Expression, AlertError> {
    let percent = words.first().and_then(|word| word.strip_prefix('p')).and_then(number);
    Ok(match (percent, words) {
        (Some(percent), _) if percent <= 0.0 || percent >= 100.0 => {
            return Err(invalid(
                "a percentile must be between 0 and 100, such as p50, p99 or p99.9",
            ));
        }
        (Some(percent), [_]) => Expression::Percentile(percent, None),
        (Some(percent), [_, "of", metric @ ..]) => {
            Expression::Percentile(percent, Some(metric.join(" ").parse()?))
        }
        (_, ["rate", "of", metric @ ..]) => Expression::Rate(metric.join(" ").parse()?),
        (_, metric) => Expression::Value(metric.join(" ").parse()?),
    })
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl TryFrom<String> for Rule {
    type Error = AlertError;

    fn try_from(text: String) -> Result<Rule, AlertError> {
        text.parse()
    }
}

impl From<Rule> for String {
    fn from(rule: Rule) -> String {
        rule.text
    }
}

pub(crate) fn validate_name(name: &str) -> Result<(), AlertError> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.chars().all(is_name_char) {
        return Ok(());
    }
    Err(invalid(format!(
        "a rule name must be 1 to {MAX_NAME_BYTES} characters from a-z, A-Z, 0-9, `-`, `_` and \
         `.`"
    )))
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-_.".contains(c)
}

const FORMS: &str = "`no leader`, `member down`, `instance critical`, `instance of SERVICE \
    critical`, `disk full`, `disk under 10%`, `backup older than 1d`, `lag over 1000`, `p99 over \
    50ms`, `METRIC over 5` or `rate of METRIC over 5`, optionally followed by a minimum duration \
    such as `for 1m`";
const MAX_RULE_BYTES: usize = 640;
const MAX_NAME_BYTES: usize = 100;
const MAX_HOLD_SECONDS: f64 = 30.0 * 86_400.0;
