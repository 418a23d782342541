//! Derives flags from the settings that protocols declare.

use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};
use synod::server::PROTOCOLS;
use synod::server::protocol::{Protocol, Setting, SettingKind, Settings};

/// The protocol settings that were given to `synod server`.
#[derive(Debug, Default)]
pub struct ProtocolFlags(pub Settings);

impl Args for ProtocolFlags {
    fn augment_args(command: Command) -> Command {
        command.args(declared().map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ProtocolFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        read(matches, declared()).map(ProtocolFlags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|flags| *self = flags)
    }
}

/// The settings of all protocols.
pub fn declared() -> impl Iterator<Item = &'static Setting> {
    PROTOCOLS.iter().flat_map(Protocol::all_settings)
}

pub fn flag(setting: &Setting) -> Arg {
    let flag = Arg::new(setting.name).long(setting.name).help(setting.help).env(setting.env);
    match setting.kind {
        SettingKind::Switch => flag.action(ArgAction::SetTrue),
        SettingKind::Address => flag.value_name("HOST:PORT"),
        SettingKind::Addresses => flag.value_name("HOST:PORT,..").action(ArgAction::Append),
        SettingKind::Choice { value_name, choices } => {
            let choices = choices.iter().map(|&(word, help)| PossibleValue::new(word).help(help));
            flag.value_name(value_name).value_parser(PossibleValuesParser::new(choices))
        }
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
        let values: Option<Vec<String>> = match setting.kind {
            SettingKind::Switch => matches.get_flag(setting.name).then(|| vec!["true".into()]),
            _ => matches.get_many::<String>(setting.name).map(|values| values.cloned().collect()),
        };
        if let Some(values) = values {
            let invalid = |error| Error::raw(ErrorKind::ValueValidation, error);
            settings.set(setting, &values.join(",")).map_err(invalid)?;
        }
    }
    Ok(settings)
}

/// The arguments that give these settings to `synod server`.
pub fn arguments(settings: &Settings) -> Vec<String> {
    let of_setting = |setting: &Setting| {
        let flag = format!("--{}", setting.name);
        match (setting.kind, settings.get(setting)?) {
            (SettingKind::Switch, _) => settings.is_on(setting).then(|| vec![flag]),
            // Free text may start with a dash.
            (SettingKind::Text { .. }, value) => Some(vec![format!("{flag}={value}")]),
            (_, value) => Some(vec![flag, value.to_owned()]),
        }
    };
    declared().filter_map(of_setting).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(arguments: impl IntoIterator<Item = String>) -> Result<Settings, Error> {
        let command = ProtocolFlags::augment_args(Command::new("server").no_binary_name(true));
        read(&command.try_get_matches_from(arguments)?, declared())
    }

    #[test]
    fn declared_flags_are_parsed_validated_and_passed_on() {
        let line = |line: &str| parse(line.split(' ').map(str::to_owned));
        let given =
            line("--listen-redis a:1 --listen-redis b:2 --open-dns --datacenter=-x").unwrap();
        assert_eq!(
            arguments(&given).join(" "),
            "--listen-redis a:1,b:2 --datacenter=-x --open-dns"
        );
        assert_eq!(parse(arguments(&given)).unwrap(), given);
        assert!(line("--redis-mode other").is_err());
        assert!(line("--datacenter eu.west").is_err());
    }
}
