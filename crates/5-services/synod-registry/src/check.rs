//! Checks: how to find out whether an instance is well, and what was found.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use synod_base::address;

use crate::error::{RegistryError, demand};

/// One way to find out whether an instance is well.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Check {
    /// Unique in its instance.
    pub id: String,
    /// How.
    pub probe: Probe,
    /// From one probe to the next.
    pub interval_ms: u64,
    /// A probe without an answer by then has failed.
    pub timeout_ms: u64,
    /// What counts until something is known.
    pub initial: Status,
    /// In a row; 0 is as 1.
    pub successes_before_passing: u32,
    /// In a row; 0: no warning comes before it is critical.
    pub failures_before_warning: u32,
    /// In a row; 0 is as 1.
    pub failures_before_critical: u32,
    /// The instance is removed when this has been critical for so long; 0: never.
    pub deregister_after_ms: u64,
}

/// What is done to find out.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Probe {
    /// A request: 2xx passes, 429 warns.
    Http {
        /// `http://` or `https://`.
        url: String,
        /// `GET`, mostly.
        method: String,
        /// Sent with it.
        headers: BTreeMap<String, Vec<String>>,
        /// Sent with it.
        body: String,
        /// Any certificate will do.
        skip_verify: bool,
    },
    /// A connection is taken.
    Tcp {
        /// `host:port`.
        address: String,
    },
    /// `grpc.health.v1.Health` says that it serves.
    Grpc {
        /// `host:port`.
        address: String,
        /// Empty: the whole server.
        service: String,
        /// Within TLS.
        tls: bool,
        /// Any certificate will do.
        skip_verify: bool,
    },
    /// A program: exit code 0 passes, 1 warns. Critical where programs are not switched on.
    Exec {
        /// It, and its arguments; no shell reads them.
        command: Vec<String>,
    },
    /// Nothing: the instance [reports](crate::Registry::report), and is critical when it stops that.
    Ttl {
        /// A report holds for so long.
        seconds: i64,
    },
    /// Nothing: what was last reported holds.
    Told,
}

/// How something is; the worst comes last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Well.
    Passing,
    /// It still gets calls.
    Warning,
    /// It gets none.
    Critical,
}

/// What a check has found.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Verdict {
    /// In a word.
    pub status: Status,
    /// For people.
    pub output: String,
}

impl Check {
    /// Every ten seconds; critical until it has passed.
    #[must_use]
    pub fn new(id: impl Into<String>, probe: Probe) -> Check {
        Check {
            id: id.into(),
            probe,
            interval_ms: 10_000,
            timeout_ms: 10_000,
            initial: Status::Critical,
            successes_before_passing: 0,
            failures_before_warning: 0,
            failures_before_critical: 0,
            deregister_after_ms: 0,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), RegistryError> {
        let (holds, wanted) = match &self.probe {
            Probe::Http { url, .. } => (
                url.starts_with("http://") || url.starts_with("https://"),
                "a URL that starts with http:// or https://",
            ),
            Probe::Tcp { address } | Probe::Grpc { address, .. } => {
                (address::check(address) == Ok(address), "an address in the form host:port")
            }
            Probe::Exec { command } => (!command.is_empty(), "a command"),
            Probe::Ttl { seconds } => {
                ((1..=366 * 86_400).contains(seconds), "a TTL between 1 second and 1 year")
            }
            Probe::Told => (true, ""),
        };
        demand(holds, || format!("check `{}` requires {wanted}", self.id))?;
        let are_times = [self.interval_ms, self.timeout_ms].iter().all(|ms| TIMES_MS.contains(ms));
        demand(are_times || self.probe.is_reported(), || {
            format!(
                "check `{}` requires an interval and a timeout between 100 ms and 24 hours",
                self.id
            )
        })
    }
}

impl Probe {
    /// A plain GET.
    #[must_use]
    pub fn get(url: impl Into<String>) -> Probe {
        let (headers, body) = Default::default();
        Probe::Http { url: url.into(), method: "GET".into(), headers, body, skip_verify: false }
    }

    /// Whether somebody says how it is, and nobody looks.
    #[must_use]
    pub fn is_reported(&self) -> bool {
        matches!(self, Probe::Ttl { .. } | Probe::Told)
    }
}

impl Status {
    /// `passing`, `warning` or `critical`.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Status::Passing => "passing",
            Status::Warning => "warning",
            Status::Critical => "critical",
        }
    }
}

impl Verdict {
    /// With the first 4 KiB of this output.
    #[must_use]
    pub fn new(status: Status, output: &str) -> Verdict {
        Verdict { status, output: shortened(output) }
    }
}

pub(crate) fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(4 * 1024)].to_owned()
}

const TIMES_MS: std::ops::RangeInclusive<u64> = 100..=86_400_000;
