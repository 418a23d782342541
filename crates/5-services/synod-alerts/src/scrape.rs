//! Queries on metrics in Prometheus' text format. Rules and the doctor parse the output of `/metrics`, so
//! they can use every metric without it being listed here.

use std::fmt;
use std::str::FromStr;

use crate::error::{AlertError, invalid};
use crate::overview::Labels;

/// One node's `/metrics` output at one moment.
#[derive(Clone, Debug, Default)]
pub struct Scrape(pub String);

/// The series of one name that have certain labels: `synod_requests_failed_total{kind="put"}`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Selector {
    pub name: String,
    pub labels: Labels,
}

/// Histogram buckets: ascending upper bounds with cumulative counts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Buckets(Vec<(f64, f64)>);

impl Scrape {
    /// The sum of all series of this name.
    pub(crate) fn value(&self, name: &str) -> Option<f64> {
        self.sum(&Selector::all(name))
    }

    /// `None` if no series matches.
    pub(crate) fn sum(&self, selector: &Selector) -> Option<f64> {
        self.series(selector, "").map(|(_, value)| value).reduce(|sum, value| sum + value)
    }

    /// The sum of all matching histograms.
    pub(crate) fn buckets(&self, selectors: &[Selector]) -> Option<Buckets> {
        let mut buckets: Vec<(f64, f64)> = Vec::new();
        for (labels, count) in selectors.iter().flat_map(|one| self.series(one, "_bucket")) {
            let bound: f64 = labels.get("le")?.parse().ok()?;
            match buckets.binary_search_by(|(other, _)| other.total_cmp(&bound)) {
                Ok(index) => buckets[index].1 += count,
                Err(index) => buckets.insert(index, (bound, count)),
            }
        }
        (!buckets.is_empty()).then_some(Buckets(buckets))
    }

    /// The free and total bytes of the node's disk.
    pub(crate) fn disk(&self) -> Option<(f64, f64)> {
        let size = self.value("synod_disk_size_bytes").filter(|size| *size > 0.0)?;
        Some((self.value("synod_disk_free_bytes")?, size))
    }

    /// The stored bytes and the quota.
    pub(crate) fn quota(&self) -> Option<(f64, f64)> {
        let stored = self.value("etcd_mvcc_db_total_size_in_bytes");
        stored.zip(self.value("etcd_server_quota_backend_bytes"))
    }

    /// Whether a boolean gauge is 1.
    pub(crate) fn is_set(&self, name: &str) -> bool {
        self.value(name) == Some(1.0)
    }

    pub(crate) fn series(
        &self,
        selector: &Selector,
        suffix: &str,
    ) -> impl Iterator<Item = (Labels, f64)> {
        // A leader has series for every peer, and splitting all lines is slower than this search.
        let starts = memchr::memmem::find_iter(self.0.as_bytes(), &selector.name);
        starts.filter(|at| *at == 0 || self.0.as_bytes()[at - 1] == b'\n').filter_map(move |at| {
            let line = self.0[at..].lines().next()?;
            let (labels, rest) = labels(line.strip_prefix(&selector.name)?.strip_prefix(suffix)?)?;
            let value = rest.strip_prefix(' ')?.split(' ').next()?.parse().ok()?;
            let fits = selector.labels.iter().all(|(name, value)| labels.get(name) == Some(value));
            fits.then_some((labels, value))
        })
    }
}

impl Buckets {
    /// What was observed after `earlier`.
    pub fn since(&self, earlier: &Buckets) -> Buckets {
        let before = earlier.0.iter().map(|(_, count)| *count).chain(std::iter::repeat(0.0));
        let pairs = self.0.iter().zip(before);
        Buckets(pairs.map(|((bound, count), before)| (*bound, count - before)).collect())
    }

    pub fn count(&self) -> f64 {
        self.0.last().map_or(0.0, |(_, count)| *count)
    }

    /// Interpolates linearly within a bucket. The result is infinite beyond the last bound, so that a rule
    /// with a higher threshold can fire.
    pub fn percentile(&self, percent: f64) -> Option<f64> {
        synod_base::histogram::quantile(&self.0, percent / 100.0)
    }
}

impl Selector {
    pub fn all(name: &str) -> Selector {
        Selector { name: name.to_owned(), labels: Labels::new() }
    }
}

impl FromStr for Selector {
    type Err = AlertError;

    fn from_str(text: &str) -> Result<Selector, AlertError> {
        let (name, rest) = text.split_at(text.find('{').unwrap_or(text.len()));
        match labels(rest) {
            Some((labels, "")) if is_name(name) => Ok(Selector { name: name.to_owned(), labels }),
            _ => Err(invalid(format!(
                "invalid metric `{text}`; use NAME or NAME{{LABEL=\"VALUE\"}} as shown on \
                 /metrics, with `rate of` before a counter or `p99 of` before a histogram"
            ))),
        }
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        if self.labels.is_empty() { Ok(()) } else { f.write_str(&format_labels(&self.labels)) }
    }
}

pub(crate) fn format_labels(labels: &Labels) -> String {
    let pairs: Vec<_> = labels.iter().map(|(name, value)| format!("{name}={value:?}")).collect();
    format!("{{{}}}", pairs.join(", "))
}

/// Parses the label set at the start of `text`, and returns the rest.
fn labels(text: &str) -> Option<(Labels, &str)> {
    let mut labels = Labels::new();
    let Some(mut rest) = text.strip_prefix('{') else { return Some((labels, text)) };
    loop {
        rest = rest.trim_start_matches([',', ' ']);
        if let Some(rest) = rest.strip_prefix('}') {
            return Some((labels, rest));
        }
        let (name, behind) = rest.split_once('=').filter(|(name, _)| is_name(name.trim()))?;
        let (value, behind) = label_value(behind.trim_start())?;
        if labels.insert(name.trim().to_owned(), value.to_owned()).is_some() {
            return None;
        }
        rest = behind;
    }
}

/// Escapes are kept verbatim, in both rules and scrapes. A single word needs no quotes, because shells
/// remove them.
fn label_value(text: &str) -> Option<(&str, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let end = text.find(|c: char| !c.is_ascii_alphanumeric() && !"_-.".contains(c))?;
        return (end > 0).then(|| text.split_at(end));
    };
    let mut is_escaped = false;
    quoted.split_once(|c| {
        let is_end = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| !c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}
