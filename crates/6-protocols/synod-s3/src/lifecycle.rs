//! A bucket's expiry rules, and when they make an object or a multipart upload due.
//!
//! Unknown, repeated and misplaced parts are refused, because an ignored filter would delete too much.

use std::collections::BTreeSet;

use synod_request::objects::{Multipart, Object};

use crate::encoding::encode_component;
use crate::xml::{Document, Element, malformed};
use crate::{Code, Result, S3Error, Tags, dates};

/// The length of a day outside of simulations.
pub const DAY_MS: u64 = 86_400_000;

/// The times by which rules are applied. Both must agree that something is due.
#[derive(Clone, Copy, Debug)]
pub struct ExpiryClock {
    /// The cluster time.
    pub now_ms: u64,
    /// The cluster time when the bucket got rules, plus the time that has certainly passed since.
    pub counted_ms: u64,
    pub day_ms: u64,
}

impl ExpiryClock {
    /// The time of day in `start_ms` may be wrong, so only one more whole day is sure to include a midnight.
    fn is_after_days(self, days: u32, start_ms: u64, age_ms: u64) -> bool {
        age_ms / self.day_ms > u64::from(days)
            && midnight_after(start_ms, days, self.day_ms) <= self.now_ms
    }

    /// The signature of the request that set the rules let the cluster time be up to 15 minutes ahead.
    fn is_after_date(self, date_ms: u64) -> bool {
        let skew_ms = self.day_ms / 24 / 4;
        date_ms <= self.now_ms.min(self.counted_ms.saturating_sub(skew_ms))
    }
}

/// A valid `LifecycleConfiguration`.
#[derive(Debug)]
pub struct Lifecycle {
    enabled: Vec<Rule>,
    xml: String,
}

#[derive(Debug, Default)]
struct Rule {
    id: String,
    prefix: String,
    tags: Tags,
    above_bytes: Option<u64>,
    below_bytes: Option<u64>,
    days: Option<u32>,
    date_ms: Option<u64>,
    abort_days: Option<u32>,
}

impl Lifecycle {
    /// Reads and validates the document.
    pub fn parse(xml: &[u8]) -> Result<Self> {
        let rules = Element::parse(xml, ROOT)?.children;
        if !(1..=MAX_RULES).contains(&rules.len()) || rules.iter().any(|own| own.name != "Rule") {
            return Err(malformed(format!("expected 1 to {MAX_RULES} rules")));
        }
        let mut ids = BTreeSet::new();
        for id in rules.iter().filter_map(|rule| rule.text_of("ID")).filter(|id| !id.is_empty()) {
            if id.chars().count() > 255 || !ids.insert(id) {
                return Err(invalid("the ID of a rule must be unique, and at most 255 characters"));
            }
        }
        let new_ids = (1..=2 * MAX_RULES).map(|number| format!("rule-{number}"));
        let mut new_ids = new_ids.filter(|id| !ids.contains(id.as_str()));
        let (mut enabled, mut xml) = (Vec::new(), Document::new(ROOT));
        for element in &rules {
            let mut rule = Rule::parse(element)?;
            if rule.id.is_empty() {
                rule.id = new_ids.next().unwrap_or_default();
            }
            xml.element("Rule", |xml| copy_children(element, xml.text("ID", &rule.id)));
            match element.text_of("Status").map(str::trim) {
                Some("Enabled") => enabled.push(rule),
                Some("Disabled") => {}
                _ => return Err(malformed("the Status of a rule must be Enabled or Disabled")),
            }
        }
        Ok(Lifecycle { enabled, xml: xml.finish() })
    }

    /// The document to store, in which every rule has an ID.
    pub fn into_xml(self) -> String {
        self.xml
    }

    /// The prefixes of all keys that can expire, sorted and without overlap.
    pub fn prefixes(&self) -> Vec<&str> {
        let mut sorted = BTreeSet::<&str>::new();
        let rules = self.enabled.iter().filter(|own| own.days.is_some() || own.date_ms.is_some());
        sorted.extend(rules.map(|rule| rule.prefix.as_str()));
        let mut prefixes = Vec::from_iter(sorted);
        prefixes.dedup_by(|later, earlier| later.starts_with(*earlier));
        prefixes
    }

    /// The earliest time at which the object can be due, in milliseconds since 1970, and the ID of the rule.
    pub fn expiry(&self, object: &Object, day_ms: u64) -> Option<(u64, &str)> {
        let times = self.matching(object).filter_map(|rule| {
            let by_age =
                rule.days.map(|days| midnight_after(object.file.modified_ms, days, day_ms));
            Some((rule.date_ms.or(by_age)?, rule.id.as_str()))
        });
        times.min()
    }

    /// Whether to delete an object that has had its path for at least `age_ms`.
    pub fn deletes(&self, object: &Object, age_ms: u64, clock: ExpiryClock) -> bool {
        let start_ms = object.file.modified_ms;
        self.matching(object).any(|rule| match rule.date_ms {
            Some(date_ms) => clock.is_after_date(date_ms),
            None => rule.days.is_some_and(|days| clock.is_after_days(days, start_ms, age_ms)),
        })
    }

    fn matching(&self, object: &Object) -> impl Iterator<Item = &Rule> {
        let file = &object.file;
        // Only the Rust client can store invalid tags. They match no filter.
        let tags = Tags::of(&object.attributes.properties).unwrap_or_default();
        self.enabled.iter().filter(move |rule| {
            rule.covers(&file.path)
                && tags.contains(&rule.tags)
                && rule.above_bytes.is_none_or(|limit| file.size_bytes > limit)
                && rule.below_bytes.is_none_or(|limit| file.size_bytes < limit)
        })
    }

    /// The value of `x-amz-expiration`.
    pub fn header(&self, object: &Object) -> Option<String> {
        let (due_ms, id) = self.expiry(object, DAY_MS)?;
        let (date, id) = (dates::http(due_ms), encode_component(id));
        Some(format!("expiry-date=\"{date}\", rule-id=\"{id}\""))
    }

    /// Whether to abort an upload that has been open for at least `age_ms`.
    pub fn aborts(&self, multipart: &Multipart, age_ms: u64, clock: ExpiryClock) -> bool {
        let matching = self.enabled.iter().filter(|rule| rule.covers(&multipart.upload.path));
        let days = matching.filter_map(|rule| rule.abort_days).min();
        days.is_some_and(|days| clock.is_after_days(days, multipart.created_ms, age_ms))
    }
}

impl Rule {
    fn parse(element: &Element) -> Result<Rule> {
        let mut rule = Rule::default();
        rule.read(element, &mut BTreeSet::new())?;
        let filters_objects =
            rule.tags.stored().is_some() || rule.above_bytes.or(rule.below_bytes).is_some();
        let is_action =
            |own: &Element| [EXPIRATION, ABORT, NONCURRENT].contains(&own.name.as_str());
        if !element.children.iter().any(|own| is_action(own) && !own.children.is_empty()) {
            Err(Code::InvalidRequest.because("a rule needs an action"))
        } else if rule.days.is_some() && rule.date_ms.is_some() {
            Err(malformed("an Expiration has either Days or a Date"))
        } else if rule.abort_days.is_some() && filters_objects {
            Err(Code::InvalidRequest.because("a rule for multipart uploads can only have a prefix"))
        } else if rule.above_bytes.zip(rule.below_bytes).is_some_and(|(low, high)| low >= high) {
            Err(invalid("ObjectSizeGreaterThan must be below ObjectSizeLessThan"))
        } else {
            Ok(rule)
        }
    }

    /// `seen` has the names of the values that the rule has so far.
    fn read<'a>(&mut self, parent: &'a Element, seen: &mut BTreeSet<&'a str>) -> Result<()> {
        if !parent.text.trim().is_empty() {
            return Err(malformed(format!("{} cannot have text", parent.name)));
        }
        for child in &parent.children {
            let (name, text) = (child.name.as_str(), child.text.trim());
            let size = || text.parse::<u64>().map_err(|_| invalid("a size must be a number"));
            match (parent.name.as_str(), name) {
                ("Rule", "Filter" | EXPIRATION | ABORT | NONCURRENT) | ("Filter", "And") => {
                    self.read(child, seen)?
                }
                ("Filter" | "And", "Tag") => self.tags.add_element(child, Tags::MAX_OF_OBJECT)?,
                ("Rule", "Transition" | "NoncurrentVersionTransition") => {
                    return Err(Code::NotImplemented
                        .because("Synod does not support transitions: it has one storage class"));
                }
                _ if !child.children.is_empty() => return Err(unexpected(name)),
                (_, "Prefix") if child.text.is_empty() => {}
                _ if !seen.insert(name) => return Err(unexpected(name)),
                ("Rule", "ID") => self.id.clone_from(&child.text),
                ("Rule" | "Filter" | "And", "Prefix") => self.prefix.clone_from(&child.text),
                ("Filter" | "And", "ObjectSizeGreaterThan") => self.above_bytes = Some(size()?),
                ("Filter" | "And", "ObjectSizeLessThan") => self.below_bytes = Some(size()?),
                (EXPIRATION, "Days") => self.days = Some(parse_days(text)?),
                (EXPIRATION, "Date") => {
                    let date = dates::parse_iso(text).filter(|ms| ms.is_multiple_of(DAY_MS));
                    self.date_ms =
                        Some(date.ok_or_else(|| invalid("a Date must be midnight UTC"))?);
                }
                (ABORT, "DaysAfterInitiation") => self.abort_days = Some(parse_days(text)?),
                ("Rule", "Status") => {}
                // As in any bucket without versioning, these have nothing to delete.
                (EXPIRATION, "ExpiredObjectDeleteMarker")
                | (NONCURRENT, "NoncurrentDays" | "NewerNoncurrentVersions") => {}
                _ => return Err(unexpected(name)),
            }
        }
        Ok(())
    }

    fn covers(&self, path: &str) -> bool {
        path.split_once('/').is_some_and(|(_, key)| key.starts_with(&self.prefix))
    }
}

/// Leaves out the ID.
fn copy_children(parent: &Element, xml: &mut Document) {
    for child in parent.children.iter().filter(|child| child.name != "ID") {
        match child.children.is_empty() {
            true => xml.text(&child.name, &child.text),
            false => xml.element(&child.name, |xml| copy_children(child, xml)),
        };
    }
}

fn midnight_after(start_ms: u64, days: u32, day_ms: u64) -> u64 {
    (start_ms / day_ms + u64::from(days) + 1).saturating_mul(day_ms)
}

fn parse_days(text: &str) -> Result<u32> {
    let days = text.parse::<u32>().ok().filter(|days| *days > 0);
    days.ok_or_else(|| invalid("the days of a rule must be a positive integer"))
}

fn unexpected(name: &str) -> S3Error {
    malformed(format!("{name} is unknown, repeated or misplaced in a rule"))
}

fn invalid(why: &str) -> S3Error {
    Code::InvalidArgument.because(why)
}

const ROOT: &str = "LifecycleConfiguration";
const EXPIRATION: &str = "Expiration";
const ABORT: &str = "AbortIncompleteMultipartUpload";
const NONCURRENT: &str = "NoncurrentVersionExpiration";
const MAX_RULES: usize = 1000;
