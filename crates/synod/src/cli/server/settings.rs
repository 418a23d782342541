//! The settings file of `synod server`: plain data, unknown keys refused, the unit in the key.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use synod::ConsensusProtocol;
use synod::jobs::size::{InvalidMemory, memory_bytes};
use synod::server::protocol::{self, SettingKind};
use toml::de::{DeTable, ValueDeserializer};

use super::protocol_flags::declared;
use super::{ClusterState, TlsFlags, parse_partition_threads};
use crate::cli::parse::{self, duration};

/// What the file may say; the flags of the same names explain it.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    pub name: Option<String>,
    pub data: Option<PathBuf>,
    pub wal_dir: Option<PathBuf>,
    pub listen_client: Option<Vec<String>>,
    pub listen_peer: Option<Vec<String>>,
    pub listen_metrics: Option<Vec<String>>,
    /// The keys that protocols declare.
    #[serde(skip)]
    pub protocols: protocol::Settings,
    #[serde(default, deserialize_with = "partition_threads")]
    pub partition_threads: Option<NonZeroUsize>,
    pub network_threads: Option<u8>,
    #[serde(default, deserialize_with = "memory_budget")]
    pub memory_budget: Option<u64>,
    pub advertise_client: Option<Vec<String>>,
    pub advertise_peer: Option<Vec<String>>,
    pub initial_cluster: Option<String>,
    pub initial_cluster_state: Option<ClusterState>,
    pub initial_cluster_token: Option<String>,
    pub auto_join: Option<bool>,
    #[serde(default, deserialize_with = "consensus")]
    pub consensus: Option<ConsensusProtocol>,
    #[serde(default, deserialize_with = "size")]
    pub disk_reserve_bytes: Option<u64>,
    #[serde(default, deserialize_with = "size")]
    pub quota_bytes: Option<u64>,
    pub keep_history: Option<Time>,
    pub backup_to: Option<String>,
    pub backup_every: Option<Time>,
    pub backup_keep: Option<NonZeroUsize>,
    #[serde(default, deserialize_with = "size")]
    pub max_request_bytes: Option<u64>,
    pub max_client_connections: Option<usize>,
    #[serde(default, deserialize_with = "milliseconds")]
    pub join_timeout_ms: Option<u64>,
    pub jobs: Option<bool>,
    pub job_slots: Option<u32>,
    pub job_memory: Option<JobMemory>,
    pub job_commands: Option<bool>,
    pub job_ahead_percent: Option<u8>,
    pub check_commands: Option<bool>,
    pub cert: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub client_ca: Option<PathBuf>,
    pub auto_tls: Option<bool>,
    pub peer_cert: Option<PathBuf>,
    pub peer_key: Option<PathBuf>,
    pub peer_ca: Option<PathBuf>,
    pub peer_auto_tls: Option<bool>,
    pub insecure: Option<bool>,
}

/// A time; in the file it has its unit, as in the flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Time(pub Duration);

impl TryFrom<String> for Time {
    type Error = String;

    fn try_from(text: String) -> Result<Time, String> {
        duration(&text).map(Time)
    }
}

/// Memory for the tasks of jobs, bytes; in the file it is a size with its unit, as in the flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct JobMemory(pub u64);

impl TryFrom<String> for JobMemory {
    type Error = InvalidMemory;

    fn try_from(text: String) -> Result<JobMemory, InvalidMemory> {
        memory_bytes(&text).map(JobMemory)
    }
}

fn partition_threads<'de, D: Deserializer<'de>>(
    value: D,
) -> Result<Option<NonZeroUsize>, D::Error> {
    parse_partition_threads(&i64::deserialize(value)?.to_string())
        .map(Some)
        .map_err(D::Error::custom)
}

fn consensus<'de, D: Deserializer<'de>>(value: D) -> Result<Option<ConsensusProtocol>, D::Error> {
    String::deserialize(value)?.parse().map(Some).map_err(D::Error::custom)
}

fn size<'de, D: Deserializer<'de>>(value: D) -> Result<Option<u64>, D::Error> {
    integer_or_string(value, parse::size)
}

fn memory_budget<'de, D: Deserializer<'de>>(value: D) -> Result<Option<u64>, D::Error> {
    let checked = size(value)?.map(|bytes| parse::memory_budget(&bytes.to_string()));
    checked.transpose().map_err(D::Error::custom)
}

fn milliseconds<'de, D: Deserializer<'de>>(value: D) -> Result<Option<u64>, D::Error> {
    integer_or_string(value, parse::milliseconds)
}

/// Reads a bare integer, or a string with a unit, with the parser of the matching flag.
fn integer_or_string<'de, D: Deserializer<'de>>(
    value: D,
    parse: fn(&str) -> Result<u64, String>,
) -> Result<Option<u64>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a non-negative integer, or a string with a unit")]
    enum Written {
        Integer(u64),
        String(String),
    }
    match Written::deserialize(value)? {
        Written::Integer(number) => Ok(Some(number)),
        Written::String(text) => parse(&text).map(Some).map_err(D::Error::custom),
    }
}

impl Settings {
    /// What it says of certificates.
    pub fn tls(&self) -> TlsFlags {
        TlsFlags {
            cert: self.cert.clone(),
            key: self.key.clone(),
            client_ca: self.client_ca.clone(),
            auto_tls: self.auto_tls.unwrap_or(false),
            peer_cert: self.peer_cert.clone(),
            peer_key: self.peer_key.clone(),
            peer_ca: self.peer_ca.clone(),
            peer_auto_tls: self.peer_auto_tls.unwrap_or(false),
        }
    }

    /// Reads a file; an error names it and the line.
    pub fn read(path: &Path) -> Result<Settings, String> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        Settings::parse(&text).map_err(|why| format!("{}: {why}", path.display()))
    }

    /// Reads a file's text.
    pub fn parse(text: &str) -> Result<Settings, String> {
        let at = |offset: usize, message: &str| {
            let line = text.get(..offset).map_or(1, |before| before.matches('\n').count() + 1);
            format!("line {line}: {message}")
        };
        let located = |error: toml::de::Error| {
            let mut message = error.message().to_owned();
            // The list of expected keys lacks those of the protocols.
            if message.starts_with("unknown field") {
                message.extend(declared().map(|setting| format!(", `{}`", setting.config_key())));
            }
            at(error.span().map_or(0, |span| span.start), &message)
        };
        let mut table = DeTable::parse(text).map_err(located)?;
        let mut protocols = protocol::Settings::default();
        for setting in declared() {
            let Some(value) = table.get_mut().remove(setting.config_key().as_str()) else {
                continue;
            };
            let offset = value.span().start;
            if let Some(value) = as_flag_value(setting.kind, value.into()).map_err(located)? {
                protocols.set(setting, &value).map_err(|error| at(offset, &error.to_string()))?;
            }
        }
        let rest = Settings::deserialize(toml::Deserializer::from(table)).map_err(located)?;
        Ok(Settings { protocols, ..rest })
    }
}

/// `None` for an empty list.
fn as_flag_value(
    kind: SettingKind,
    value: ValueDeserializer<'_>,
) -> Result<Option<String>, toml::de::Error> {
    Ok(match kind {
        SettingKind::Switch => Some(bool::deserialize(value)?.to_string()),
        SettingKind::Addresses => {
            let addresses = Vec::<String>::deserialize(value)?;
            (!addresses.is_empty()).then(|| addresses.join(","))
        }
        _ => Some(String::deserialize(value)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_key_is_refused_with_its_line() {
        let error = Settings::parse("name = \"a\"\nlisten_clients = []\n").unwrap_err();
        assert!(error.starts_with("line 2: unknown field `listen_clients`"), "{error}");
    }

    #[test]
    fn memory_without_sense_is_refused_with_its_line() {
        let error = Settings::parse("name = \"a\"\njob_memory = \"12\"\n").unwrap_err();
        assert!(error.starts_with("line 2: ") && error.contains("the minimum is 1M"), "{error}");
    }

    #[test]
    fn a_value_of_the_wrong_kind_is_refused() {
        assert!(Settings::parse("join_timeout_ms = \"soon\"").is_err());
        assert!(Settings::parse("initial_cluster_state = \"old\"").is_err());
        assert!(Settings::parse("name = ").is_err());
    }

    #[test]
    fn sizes_and_times_are_integers_or_have_a_unit() {
        let text = "quota_bytes = \"8GiB\"\ndisk_reserve_bytes = 4096\njoin_timeout_ms = \"1m\"";
        let read = Settings::parse(text).unwrap();
        let values = [read.quota_bytes, read.disk_reserve_bytes, read.join_timeout_ms];
        assert_eq!(values, [8 << 30, 4096, 60_000].map(Some));
    }

    #[test]
    fn protocol_keys_and_thread_counts_are_validated_with_their_line() {
        for bad in [
            "redis_mode = 'x'",
            "open_dns = 1",
            "listen_dns = 'a:1'",
            "partition_threads = 65",
            "consensus = 'zab'",
        ] {
            let error = Settings::parse(&format!("name = 'a'\n{bad}")).unwrap_err();
            assert!(error.starts_with("line 2: "), "{error}");
        }
        let read = Settings::parse("listen_redis = []\npartition_threads = 64").unwrap();
        assert_eq!(read.protocols, protocol::Settings::default());
        assert_eq!(read.partition_threads, NonZeroUsize::new(64));
    }

    #[test]
    fn the_packaged_file_is_valid_with_every_example_enabled() {
        let text = include_str!("../../../../../packaging/synod.toml");
        assert!(Settings::parse(text).unwrap().initial_cluster.is_none());
        let examples = text.lines().filter(|line| !line.starts_with("# "));
        let enabled = Vec::from_iter(examples.map(|line| line.trim_start_matches('#')));
        assert!(Settings::parse(&enabled.join("\n")).unwrap().initial_cluster.is_some());
    }

    #[test]
    fn an_empty_file_is_all_defaults() {
        assert!(Settings::parse("").is_ok_and(|settings| settings.name.is_none()));
    }
}
