//! [`NodeSettings`]: the `CONFIG` settings that apply to one node until it restarts.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

/// An index into `ALL`.
#[derive(Clone, Copy)]
pub(crate) struct Setting(usize);

pub(crate) const SLOWLOG_MICROS: Setting = Setting(0);
pub(crate) const SLOWLOG_LENGTH: Setting = Setting(1);
pub(crate) const LATENCY_MILLIS: Setting = Setting(2);
pub(crate) const TRACKING_MAX_KEYS: Setting = Setting(3);
pub(crate) const ACL_LOG_LENGTH: Setting = Setting(4);

/// The name, the default, the minimum and the maximum.
const ALL: [(&str, i64, i64, i64); 5] = [
    ("slowlog-log-slower-than", 10_000, -1, i64::MAX),
    ("slowlog-max-len", 128, 0, 100_000),
    ("latency-monitor-threshold", 0, 0, i64::MAX),
    ("tracking-table-max-keys", 1_000_000, 0, i64::MAX),
    ("acllog-max-len", 128, 0, 100_000),
];

pub(crate) struct NodeSettings([AtomicI64; ALL.len()]);

impl Default for NodeSettings {
    fn default() -> Self {
        NodeSettings(ALL.map(|(_, default, ..)| default.into()))
    }
}

impl NodeSettings {
    pub fn get(&self, setting: Setting) -> i64 {
        self.0[setting.0].load(Relaxed)
    }

    pub fn set(&self, setting: Setting, value: i64) {
        self.0[setting.0].store(value, Relaxed);
    }

    pub fn all(&self) -> impl Iterator<Item = (String, String)> {
        ALL.iter().zip(&self.0).map(|(own, value)| (own.0.into(), value.load(Relaxed).to_string()))
    }
}

impl Setting {
    pub fn named(name: &str) -> Option<Setting> {
        ALL.iter().position(|own| own.0 == name).map(Setting)
    }

    pub fn parse(self, value: &str) -> Result<i64, String> {
        let (.., min, max) = ALL[self.0];
        let valid = value.parse().ok().filter(|value| (min..=max).contains(value));
        valid.ok_or(format!("argument must be between {min} and {max} inclusive"))
    }
}
