//! The settings that protocols declare, and their validated values.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

use thiserror::Error;

/// A flag of `synod server`, and a key of its configuration file.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// The flag without `--`; unique among all protocols. The configuration key has `_` for `-`.
    pub name: &'static str,
    pub kind: SettingKind,
    pub help: &'static str,
    /// An environment variable that applies if the flag is absent. It overrides the file.
    pub env: Option<&'static str>,
    /// If present, `synod up` has the flag too, with this help, and passes it to every node.
    pub up_help: Option<&'static str>,
}

/// The values that a setting accepts.
#[derive(Clone, Copy, Debug)]
pub enum SettingKind {
    /// `true` or `false`. The flag takes no value.
    Switch,
    /// One address, which is validated with its listener.
    Address,
    /// Addresses: separated by commas in the flag, an array in the file.
    Addresses,
    /// One of several words, each listed with its help.
    Choice { value_name: &'static str, choices: &'static [(&'static str, &'static str)] },
    /// Any text that `validate` accepts.
    Text { value_name: &'static str, validate: fn(&str) -> Result<(), SettingError> },
}

/// Why a setting was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum SettingError {
    #[error("no protocol has the setting `{name}`")]
    UnknownName { name: String },
    #[error("unknown variant `{value}`, expected one of `{}`", choices.join("`, `"))]
    UnknownChoice { value: String, choices: Vec<&'static str> },
    /// The protocol's own validation failed.
    #[error("{reason}")]
    InvalidText { reason: String },
}

impl Setting {
    /// A setting of `synod server` only, without an environment variable.
    pub const fn new(name: &'static str, kind: SettingKind, help: &'static str) -> Self {
        Setting { name, kind, help, env: None, up_help: None }
    }

    /// Its key in the configuration file.
    pub fn config_key(&self) -> String {
        self.name.replace('-', "_")
    }

    pub(crate) fn validate(&self, value: &str) -> Result<(), SettingError> {
        let choices = match self.kind {
            SettingKind::Address | SettingKind::Addresses => return Ok(()),
            SettingKind::Text { validate, .. } => return validate(value),
            SettingKind::Switch => vec!["true", "false"],
            SettingKind::Choice { choices, .. } => choices.iter().map(|(word, _)| *word).collect(),
        };
        match choices.contains(&value) {
            true => Ok(()),
            false => Err(SettingError::UnknownChoice { value: value.to_owned(), choices }),
        }
    }
}

/// The values that were given, written as in flags. Each has passed its setting's validation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<&'static str, OsString>);

impl Settings {
    /// Validates the value, and replaces any earlier one.
    pub fn set(&mut self, setting: &Setting, value: &str) -> Result<(), SettingError> {
        self.set_os(setting, value.as_ref())
    }

    /// As `set`, for a value that may be a path.
    #[doc(hidden)]
    pub fn set_os(&mut self, setting: &Setting, value: &OsStr) -> Result<(), SettingError> {
        setting.validate(&value.to_string_lossy())?;
        self.0.insert(setting.name, value.to_owned());
        Ok(())
    }

    /// Takes the values that are missing here from `fallback`.
    #[must_use]
    pub fn or(self, mut fallback: Settings) -> Settings {
        fallback.0.extend(self.0);
        fallback
    }

    /// The value, unless it was left to the protocol's default.
    pub fn get(&self, setting: &Setting) -> Option<&str> {
        self.get_os(setting)?.to_str()
    }

    /// As `get`, for a value that may be a path.
    #[doc(hidden)]
    pub fn get_os(&self, setting: &Setting) -> Option<&OsStr> {
        self.0.get(setting.name).map(OsString::as_os_str)
    }

    /// Whether a switch is on. The default is off.
    pub fn is_on(&self, setting: &Setting) -> bool {
        self.get(setting) == Some("true")
    }
}
