//! Derives flags from the declared settings, for the builder and the binary's commands.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::error::ErrorKind;
use clap::{
    Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches, ValueHint, value_parser,
};
use synod_protocol::{Protocol, Setting, SettingKind, Settings};

use super::settings::{
    AFTER_PROTOCOLS, BEFORE_PROTOCOLS, CERTIFICATES, CHECK_COMMANDS, JOIN_TOKEN, S3_SECRET_KEY,
};
use crate::{Builder, ConfigError, IdentityFiles, PROTOCOLS};

/// The default of `--listen-peer`.
pub const DEFAULT_PEER: &str = "127.0.0.1:2380";
/// The default of `--data`.
pub const DEFAULT_DATA: &str = "synod-data";
/// The default of `--name`.
pub const DEFAULT_NAME: &str = "n1";

/// What the flags and the environment have given.
#[derive(Debug)]
pub struct Flags {
    config: Option<PathBuf>,
    settings: Settings,
}

impl Flags {
    /// Reads the file, and overrides it.
    pub fn apply(self, builder: Builder) -> Result<Builder, ConfigError> {
        Ok(self.config.iter().try_fold(builder, Builder::config_file)?.settings(self.settings))
    }

    fn declare(command: Command, protocols: &[Protocol]) -> Command {
        let config = Arg::new("config").long("config").value_name("FILE");
        let config = config.help("Configuration file (TOML)").value_parser(value_parser!(PathBuf));
        command.arg(config).args(declared(protocols).map(flag))
    }

    fn read(matches: &ArgMatches, protocols: &[Protocol]) -> Result<Self, Error> {
        let settings = read(matches, declared(protocols))?;
        Ok(Flags { config: matches.get_one("config").cloned(), settings })
    }
}

impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        Self::declare(command, PROTOCOLS)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        Self::read(matches, PROTOCOLS)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|flags| *self = flags)
    }
}

pub(super) fn parse(args: Vec<OsString>, protocols: &[Protocol]) -> Result<Flags, ConfigError> {
    let matches = Flags::declare(Command::new("server"), protocols).try_get_matches_from(args);
    matches.and_then(|given| Flags::read(&given, protocols)).map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp => ConfigError::Help(error.to_string()),
        _ => ConfigError::Invalid(error.to_string()),
    })
}

/// All settings of a node with these protocols, in the order of the help.
pub fn declared(protocols: &[Protocol]) -> impl Iterator<Item = &'static Setting> {
    let of_protocols = protocols.iter().flat_map(Protocol::all_settings);
    BEFORE_PROTOCOLS.iter().chain(of_protocols).chain(AFTER_PROTOCOLS).chain(CERTIFICATES)
}

/// Whether the help lists it under "Certificates".
pub fn is_for_certificates(setting: &Setting) -> bool {
    CERTIFICATES.iter().any(|listed| listed.name == setting.name)
}

/// The flag of a setting.
pub fn flag(setting: &Setting) -> Arg {
    let flag = Arg::new(setting.name).long(setting.name).help(setting.help).env(setting.env);
    let mut flag = flag.help_heading(is_for_certificates(setting).then_some("Certificates"));
    if [JOIN_TOKEN.untyped().name, S3_SECRET_KEY.untyped().name].contains(&setting.name) {
        flag = flag.hide_env_values(true);
    }
    if setting.name == CHECK_COMMANDS.untyped().name {
        flag = flag.num_args(0..=1).default_missing_value("true");
    }
    match setting.kind {
        SettingKind::Switch => flag.action(ArgAction::SetTrue),
        SettingKind::Address => flag.value_name("HOST:PORT"),
        SettingKind::Addresses => flag.value_name("HOST:PORT,..").action(ArgAction::Append),
        SettingKind::Choice { value_name, choices } => {
            let choices = choices.iter().map(|&(word, help)| {
                PossibleValue::new(word).help((!help.is_empty()).then_some(help))
            });
            flag.value_name(value_name).value_parser(PossibleValuesParser::new(choices))
        }
        SettingKind::Text { value_name: name @ ("FILE" | "DIR"), .. } => flag
            .value_name(name)
            .value_parser(value_parser!(OsString))
            .value_hint(ValueHint::AnyPath),
        SettingKind::Text { value_name, validate } => {
            let parse = move |text: &str| validate(text).map(|()| text.to_owned());
            flag.value_name(value_name).value_parser(parse)
        }
    }
}

/// The values of the `declared` flags that were given.
pub fn read<'a>(
    matches: &ArgMatches,
    declared: impl Iterator<Item = &'a Setting>,
) -> Result<Settings, Error> {
    let mut settings = Settings::default();
    for setting in declared {
        let values: Option<Vec<&OsStr>> = match setting.kind {
            SettingKind::Switch => matches.get_flag(setting.name).then(|| vec![OsStr::new("true")]),
            _ => matches.get_raw(setting.name).map(Iterator::collect),
        };
        if let Some(values) = values {
            settings.set_os(setting, &values.join(OsStr::new(","))).map_err(|error| {
                Error::raw(ErrorKind::ValueValidation, format!("--{}: {error}", setting.name))
            })?;
        }
    }
    Ok(settings)
}

/// The arguments that give these settings to `synod server`.
pub fn arguments(settings: &Settings) -> Vec<OsString> {
    let of_setting = |setting: &Setting| {
        let flag = OsString::from(format!("--{}", setting.name));
        match (setting.kind, settings.get_os(setting)?) {
            (SettingKind::Switch, _) => settings.is_on(setting).then(|| vec![flag]),
            // Free text may start with a dash.
            (SettingKind::Text { .. }, value) => {
                Some(vec![[flag.as_os_str(), value].join(OsStr::new("="))])
            }
            (_, value) => Some(vec![flag, value.to_owned()]),
        }
    };
    declared(PROTOCOLS).filter_map(of_setting).flatten().collect()
}

/// A certificate and its key, of which none goes without the other.
pub fn identity(
    flags: [&str; 2],
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
) -> Result<Option<IdentityFiles>, ConfigError> {
    match (certificate, key) {
        (None, None) => Ok(None),
        (Some(certificate), Some(key)) => Ok(Some(IdentityFiles { certificate, key })),
        (Some(_), None) => Err(ConfigError::Invalid(format!("{} requires {}", flags[0], flags[1]))),
        (None, Some(_)) => Err(ConfigError::Invalid(format!("{} requires {}", flags[1], flags[0]))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declared_flags_are_parsed_validated_and_passed_on() {
        let read = |words: Vec<OsString>| {
            parse([vec!["server".into()], words].concat(), PROTOCOLS).map(|flags| flags.settings)
        };
        let line = |line: &str| read(line.split(' ').map(Into::into).collect());
        let given =
            line("--listen-redis a:1 --listen-redis b:2 --open-dns --datacenter=-x").unwrap();
        assert_eq!(
            arguments(&given).join(OsStr::new(" ")),
            "--listen-redis a:1,b:2 --datacenter=-x --open-dns"
        );
        assert_eq!(read(arguments(&given)).unwrap(), given);
        assert!(line("--redis-mode other").is_err());
        assert!(line("--datacenter eu.west").is_err());
    }
}
