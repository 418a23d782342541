//! [`Builder`]: collects a server's protocols and settings from all sources, and starts it.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

use synod_protocol::{Protocol, SettingError, Settings, TypedSetting};
use thiserror::Error;

use super::{apply, file, flags, settings};
use crate::{ExtraOptions, Server, ServerError, ServerOptions, WalDirError};

/// The options of a server. Each call overrides what earlier calls have set.
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    /// What applies where `extra.settings` has no value.
    options: ServerOptions,
    extra: ExtraOptions,
}

/// Why a [`Builder`] rejected its input, or did not start a server.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The setting is unknown, or its value is invalid.
    #[error("{name}: {source}")]
    Setting { name: String, source: SettingError },
    /// The arguments, the environment or the file are invalid, or settings contradict each other.
    #[error("{0}")]
    Invalid(String),
    /// The arguments ask for this help text.
    #[error("{0}")]
    Help(String),
    #[error("cannot read the host name for --advertise-client: {0}")]
    HostName(io::Error),
    #[error(transparent)]
    WalDir(#[from] WalDirError),
    #[error(transparent)]
    Server(#[from] ServerError),
}

impl Builder {
    /// A single node on free loopback ports, with the built-in protocols and a memory budget of 256 MiB.
    pub fn new(data: impl Into<PathBuf>, name: impl Into<String>) -> Self {
        Self::from_options(ServerOptions::new(data, name), ExtraOptions::default())
    }

    /// A node with the defaults of `synod server`, which the help of the settings states.
    pub fn standalone() -> Self {
        let mut builder = Self::new(flags::DEFAULT_DATA, flags::DEFAULT_NAME);
        builder.options.listen_client = vec!["127.0.0.1:2379".into()];
        builder.options.listen_peer = vec![flags::DEFAULT_PEER.into()];
        builder.extra.memory_budget_bytes = crate::machine_memory_budget_bytes();
        builder
    }

    /// Starts from these options.
    pub fn from_options(options: ServerOptions, extra: ExtraOptions) -> Self {
        Builder { options, extra }
    }

    /// Adds a protocol. Later calls accept its settings.
    pub fn protocol(mut self, protocol: Protocol) -> Self {
        self.extra.protocols.push(protocol);
        self
    }

    /// Sets a value, which is validated as that of a flag is.
    pub fn set<T>(self, setting: &TypedSetting<T>, value: T) -> Result<Self, ConfigError> {
        self.set_text(setting.untyped().name, setting.format(&value))
    }

    /// Sets a value as its flag would: `set_text("listen-redis", "127.0.0.1:6379")`.
    pub fn set_text(mut self, name: &str, text: impl AsRef<OsStr>) -> Result<Self, ConfigError> {
        let set = match flags::declared(&self.extra.protocols).find(|known| known.name == name) {
            Some(setting) => self.extra.settings.set_os(setting, text.as_ref()),
            None => Err(SettingError::UnknownName { name: name.to_owned() }),
        };
        set.map(|()| self).map_err(|source| ConfigError::Setting { name: name.to_owned(), source })
    }

    /// Reads a TOML file, whose keys are the flags with `_` for `-`.
    pub fn config_file(mut self, path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        self.extra.config_files.push(path.as_ref().to_owned());
        let read = file::read(path.as_ref(), &self.extra.protocols);
        Ok(self.settings(read.map_err(ConfigError::Invalid)?))
    }

    /// Reads arguments as `synod server` does; the first is the program's name. Flags override the
    /// environment, which overrides the file of `--config`.
    pub fn args(self, args: impl IntoIterator<Item: Into<OsString>>) -> Result<Self, ConfigError> {
        self.check_names()?;
        flags::parse(args.into_iter().map(Into::into).collect(), &self.extra.protocols)?.apply(self)
    }

    /// Starts the server on a thread of its own, as [`Server::start`] does.
    pub fn start(self) -> Result<Server, ConfigError> {
        let (options, extra) = self.into_options()?;
        if let Some(wal_dir) = extra.settings.value(&settings::WAL_DIR) {
            crate::set_wal_dir(&options.data, &wal_dir)?;
        }
        Ok(Server::start_with(options, extra)?)
    }

    /// Adds values that are already validated.
    #[doc(hidden)]
    pub fn settings(mut self, settings: Settings) -> Self {
        self.extra.settings = settings.or(self.extra.settings);
        self
    }

    /// For the binary, which applies `WAL_DIR` itself.
    #[doc(hidden)]
    pub fn into_options(mut self) -> Result<(ServerOptions, ExtraOptions), ConfigError> {
        self.check_names()?;
        apply::apply(&mut self.options, &mut self.extra)?;
        Ok((self.options, self.extra))
    }

    fn check_names(&self) -> Result<(), ConfigError> {
        let mut names = std::collections::BTreeSet::from(["config", "help"]);
        match flags::declared(&self.extra.protocols).find(|setting| !names.insert(setting.name)) {
            Some(twice) => Err(ConfigError::Invalid(format!("--{} is declared twice", twice.name))),
            None => Ok(()),
        }
    }
}
