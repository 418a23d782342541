//! Declares `--audit-log`. The log itself starts before the protocols, because all ports share it.

use std::path::PathBuf;

use synod_protocol::{Protocol, Service, SettingType, declare_settings};

pub(super) const PROTOCOL: Protocol =
    Protocol { settings: SETTINGS, ..Protocol::new(|_, _| Ok(Service::default())) };

declare_settings! {
    const SETTINGS;
    /// File for failed logins, denials and administrative changes, as JSON lines [default: the
    /// node's log]
    pub AUDIT_LOG: PathBuf = "audit-log", SettingType::PATH, env: "SYNOD_AUDIT_LOG";
}
