//! The types of settings: how a value is read from text, validated and written as text.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use synod_base::units;

use crate::SettingKind;

/// Makes a [`SettingType`] from a Rust type, the value's name in the help, and one of:
///
/// - a range: `setting_type!(u8, "PERCENT", in 0..=100)`;
/// - words with their values and help: `setting_type!(bool, "WHEN", ["never" => false, "Not at all"])`;
/// - a `fn(&str) -> Result<T, impl Display>`, followed by a `fn(&T) -> String` unless the parser reads
///   what `Display` writes: `setting_type!(IpAddr, "IP", str::parse)`.
#[macro_export]
macro_rules! setting_type {
    ($value:ty, $name:literal, in $range:expr) => {
        $crate::setting_type!($value, $name, |text| {
            let range: ::std::ops::RangeInclusive<$value> = $range;
            let number = text.parse::<$value>().ok().filter(|number| range.contains(number));
            number.ok_or(format!("expected a number from {} to {}", range.start(), range.end()))
        })
    };
    ($value:ty, $name:literal, [$($word:literal => $choice:expr, $help:literal);+ $(;)?]) => {{
        const WORDS: &[(&str, $value)] = &[$(($word, $choice)),+];
        $crate::SettingType::<$value>::new(
            $crate::SettingKind::Choice { value_name: $name, choices: &[$(($word, $help)),+] },
            |text| WORDS.iter().find(|word| text == word.0).map(|word| word.1),
            |value| WORDS.iter().find(|word| word.1 == *value).map_or("", |word| word.0).into(),
        )
    }};
    ($value:ty, $name:literal, $parse:expr) => {
        $crate::setting_type!($value, $name, $parse, ToString::to_string)
    };
    ($value:ty, $name:literal, $parse:expr, $format:expr) => {{
        const FORMAT_VALUE: fn(&$value) -> String = $format;
        const PARSE_TEXT: fn(&str) -> ::std::result::Result<$value, $crate::SettingError> = |text| {
            let parse: fn(&str) -> ::std::result::Result<$value, _> = $parse;
            parse(text).map_err(|e| $crate::SettingError::InvalidText { reason: format!("{e}") })
        };
        $crate::SettingType::<$value>::new(
            $crate::SettingKind::Text { value_name: $name, validate: |t| PARSE_TEXT(t).map(drop) },
            |text| PARSE_TEXT(&text.to_string_lossy()).ok(),
            |value| FORMAT_VALUE(value).into(),
        )
    }};
}

/// The values of type `T` that a setting accepts. `setting_type!` makes further types.
#[derive(Clone, Copy, Debug)]
pub struct SettingType<T> {
    pub(crate) kind: SettingKind,
    /// Succeeds for every text that `kind` accepts.
    pub(crate) parse: fn(&OsStr) -> Option<T>,
    pub(crate) format: fn(&T) -> OsString,
}

impl<T> SettingType<T> {
    /// For `setting_type!`, which keeps the three arguments consistent.
    #[doc(hidden)]
    pub const fn new(
        kind: SettingKind,
        parse: fn(&OsStr) -> Option<T>,
        format: fn(&T) -> OsString,
    ) -> Self {
        SettingType { kind, parse, format }
    }

    /// Changes the value's name in the help. Switches and addresses keep theirs.
    #[must_use]
    pub const fn named(mut self, name: &'static str) -> Self {
        use SettingKind::{Choice, Text};
        if let Text { value_name, .. } | Choice { value_name, .. } = &mut self.kind {
            *value_name = name;
        }
        self
    }
}

impl SettingType<bool> {
    /// A flag that takes `true` or `false`.
    pub const BOOL: Self = setting_type!(bool, "BOOL", ["true" => true, ""; "false" => false, ""]);
    /// A flag without a value.
    pub const SWITCH: Self = SettingType { kind: SettingKind::Switch, ..Self::BOOL };
}

impl SettingType<String> {
    /// Any text.
    pub const TEXT: Self = setting_type!(String, "TEXT", str::parse);
    /// One address. It is validated with its port.
    pub const ADDRESS: Self = SettingType { kind: SettingKind::Address, ..Self::TEXT };
    /// Several addresses in a setting that was released with one.
    #[doc(hidden)]
    pub const ADDRESS_LIST: Self = SettingType { kind: SettingKind::Addresses, ..Self::TEXT };
}

impl SettingType<u64> {
    /// Bytes, with an optional unit: `64MiB`.
    pub const SIZE: Self = setting_type!(u64, "SIZE", units::size);
}

impl SettingType<Duration> {
    /// Such as `1h30m`; a bare number is seconds.
    pub const DURATION: Self =
        setting_type!(Duration, "DURATION", units::duration, |t| format!("{}ns", t.as_nanos()));
}

impl SettingType<PathBuf> {
    /// A path that is not empty. It need not be UTF-8.
    pub const PATH: Self = SettingType::new(
        setting_type!(char, "FILE", |text| text.chars().next().ok_or("the path is empty")).kind,
        |text| Some(text.into()),
        |path| path.into(),
    );
}

impl SettingType<Vec<String>> {
    /// Separated by commas in a flag, and an array in the file. They are validated with their port.
    pub const ADDRESSES: Self = SettingType::new(
        SettingKind::Addresses,
        |text| {
            Some(text.to_str()?.split(',').filter(|_| !text.is_empty()).map(Into::into).collect())
        },
        |addresses| addresses.join(",").into(),
    );
}
