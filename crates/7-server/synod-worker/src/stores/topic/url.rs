//! The URLs of topics. They have no commas, because those separate the inputs of a streaming job.
//!
//! ```text
//! topic://orders                      all committed records
//! topic://orders?from=10&to=20        offsets 10 to 19 of every partition
//! topic://orders?from=0:10+2:7        partition 0 from offset 10, 2 from 7, and all of the others
//! topic://orders?from=2:7&to=2:9      only partition 2; this is also how a split is named
//! ```

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use synod_jobs::JobError;
use synod_state::kv::KeyRange;
use synod_topics::topic_permission_key;

pub(crate) const SCHEME: &str = "topic";

/// Partitions, each with a range of its offsets.
pub(super) type Ranges = Vec<(i32, Range<i64>)>;

/// The parameters of an input.
#[derive(Default)]
pub(super) struct Selection {
    from: Offsets,
    to: Offsets,
    /// The topic has gaps, although it may not be configured for compaction any more.
    pub is_compacted: bool,
}

/// One offset for all partitions, or one each for some.
#[derive(Default)]
struct Offsets {
    all: Option<i64>,
    listed: BTreeMap<i32, i64>,
}

/// The key whose permissions apply to the topic. `None` for other and for invalid URLs.
pub(crate) fn permission_range(url: &Path) -> Option<KeyRange> {
    split(url).ok().map(|(name, _)| KeyRange::one(topic_permission_key(name)))
}

pub(super) fn parse_input(url: &Path) -> Result<(&str, Selection), JobError> {
    let (name, query) = split(url)?;
    let offsets = |text| {
        Offsets::parse(text).ok_or_else(|| {
            invalid(url, "expected an offset, or PARTITION:OFFSET pairs such as 0:17+1:40")
        })
    };
    let mut selection = Selection::default();
    for parameter in query.split_terminator('&') {
        match parameter.split_once('=') {
            Some(("from", text)) => selection.from = offsets(text)?,
            Some(("to", text)) => selection.to = offsets(text)?,
            Some(("compacted", "true")) => selection.is_compacted = true,
            _ => return Err(invalid(url, "the parameters are from, to and compacted=true")),
        }
    }
    Ok((name, selection))
}

pub(super) fn parse_output(url: &Path) -> Result<&str, JobError> {
    match split(url)? {
        (name, "") => Ok(name),
        _ => Err(invalid(url, "an output takes no parameters")),
    }
}

/// The URL of exactly these offsets.
pub(super) fn format(name: &str, ranges: &[(i32, Range<i64>)]) -> PathBuf {
    let list = |bound: fn(&Range<i64>) -> i64| {
        let pairs = ranges.iter().map(|(index, range)| format!("{index}:{}", bound(range)));
        Vec::from_iter(pairs).join("+")
    };
    format!("topic://{name}?from={}&to={}", list(|one| one.start), list(|one| one.end)).into()
}

pub(super) fn invalid(url: &Path, what: &str) -> JobError {
    JobError::BadSpec { what: format!("{}: {what}", url.display()) }
}

fn split(url: &Path) -> Result<(&str, &str), JobError> {
    let rest = url.to_str().and_then(|url| url.strip_prefix("topic://")).unwrap_or_default();
    let (name, query) = rest.split_once('?').unwrap_or((rest, ""));
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    match !name.is_empty() && name.bytes().all(is_allowed) {
        true => Ok((name, query)),
        false => Err(invalid(url, "a topic's name consists of letters, digits, `.`, `_` and `-`")),
    }
}

impl Selection {
    /// Fills in the missing bounds from what each partition holds. Fails if it lacks a selected offset.
    pub(super) fn resolve(&self, available: Vec<Range<i64>>) -> Result<Ranges, String> {
        let mut listed = self.from.listed.keys().chain(self.to.listed.keys());
        if let Some(index) = listed.find(|index| **index as usize >= available.len()) {
            return Err(format!("the topic has no partition {index}"));
        }
        let is_selected = |index| self.to.listed.is_empty() || self.to.of(index).is_some();
        let resolve = |(index, Range { start, end })| {
            let (from, to) =
                (self.from.of(index).unwrap_or(start), self.to.of(index).unwrap_or(end));
            let problem = match () {
                () if from.min(to) < start => {
                    format!("the records before offset {start} were deleted")
                }
                () if from.max(to) > end => format!("the committed records end at offset {end}"),
                () if from > to => "from is greater than to".to_owned(),
                () => return Ok((index, from..to)),
            };
            Err(format!("partition {index}: {problem}; specify other offsets"))
        };
        (0..).zip(available).filter(|(index, _)| is_selected(*index)).map(resolve).collect()
    }

    /// The partition and the offsets in the URL of a split.
    pub(super) fn as_split(&self) -> Option<(i32, Range<i64>)> {
        let (index, to) = self.to.listed.first_key_value()?;
        Some((*index, self.from.of(*index)?..*to))
    }
}

impl Offsets {
    fn parse(text: &str) -> Option<Self> {
        let offset = |text: &str| text.parse().ok().filter(|offset: &i64| *offset >= 0);
        let mut offsets = Offsets { all: offset(text), listed: BTreeMap::new() };
        for pair in text.split('+').filter(|_| offsets.all.is_none()) {
            let (index, text) = pair.split_once(':')?;
            if offsets.listed.insert(index.parse().ok()?, offset(text)?).is_some() {
                return None;
            }
        }
        Some(offsets)
    }

    fn of(&self, partition: i32) -> Option<i64> {
        self.listed.get(&partition).copied().or(self.all)
    }
}
