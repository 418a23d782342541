//! The configuration file. A value passes the validation of its flag, and unknown keys are rejected.

use std::path::Path;

use serde::Deserialize;
use synod_protocol::{Protocol, SettingKind, Settings};
use toml::de::{DeTable, DeValue, Error, ValueDeserializer};

use super::flags::declared;

/// An error names the file and the line.
pub(super) fn read(path: &Path, protocols: &[Protocol]) -> Result<Settings, String> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    parse(&text, protocols).map_err(|(offset, why)| {
        let line = text.get(..offset).map_or(1, |before| before.matches('\n').count() + 1);
        format!("{}: line {line}: {why}", path.display())
    })
}

/// An error has its offset in the text.
pub(super) fn parse(text: &str, protocols: &[Protocol]) -> Result<Settings, (usize, String)> {
    let located = |error: Error| (error.span().map_or(0, |at| at.start), error.message().into());
    let mut settings = Settings::default();
    for (key, value) in DeTable::parse(text).map_err(located)?.into_inner() {
        let (offset, key) = (key.span().start, key.into_inner());
        let Some(setting) = declared(protocols).find(|setting| setting.config_key() == key) else {
            let keys = Vec::from_iter(declared(protocols).map(|it| it.config_key())).join("`, `");
            return Err((offset, format!("unknown field `{key}`, expected one of `{keys}`")));
        };
        let written = ValueDeserializer::from(value.clone());
        let mut listeners = protocols.iter().flat_map(|protocol| protocol.listeners);
        let is_advertised =
            listeners.any(|own| own.advertise.is_some_and(|own| own.name == setting.name));
        let text = match (setting.kind, value.get_ref()) {
            // These keys were released with one address.
            (_, DeValue::String(_)) if is_advertised => String::deserialize(written),
            (SettingKind::Addresses, _) => Vec::<String>::deserialize(written).map(|a| a.join(",")),
            (SettingKind::Switch, _) | (SettingKind::Choice { .. }, DeValue::Boolean(_)) => {
                bool::deserialize(written).map(|is_on| is_on.to_string())
            }
            (_, DeValue::Integer(_)) => i128::deserialize(written).map(|number| number.to_string()),
            _ => String::deserialize(written),
        };
        let set = settings.set(setting, &text.map_err(located)?);
        set.map_err(|error| (offset, format!("{key}: {error}")))?;
    }
    Ok(settings)
}
