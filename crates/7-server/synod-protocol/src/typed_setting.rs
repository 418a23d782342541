//! A setting together with the type of its value.
//!
//! Values are kept as the text of their flags. A value from a program is written as text too, so all
//! sources pass the same validation.

use crate::{Setting, SettingError, SettingType, Settings};

/// Declares a [`TypedSetting`] for each entry, and the list of them that a protocol needs.
///
/// An entry has its help as a doc comment, its flag and its [`SettingType`]. `env` names an environment
/// variable, and `up_help` gives `synod up` the flag too.
///
/// ```text
/// declare_settings! {
///     const SETTINGS;
///     /// Greetings in each response
///     pub REPEAT: u8 = "greeting-repeat", setting_type!(u8, "N", in 1..=9), env: "GREETING_REPEAT";
/// }
/// ```
#[macro_export]
macro_rules! declare_settings {
    ($list_vis:vis const $list:ident; $(
        $(#[doc = $help:literal])+
        $vis:vis $id:ident: $value:ty = $name:literal, $kind:expr $(, $option:ident: $text:expr)*;
    )+) => {
        $list_vis const $list: &[$crate::Setting] = &[$($id.untyped()),+];
        $(
            $(#[doc = $help])+
            #[allow(rustdoc::broken_intra_doc_links, reason = "help has defaults in brackets")]
            $vis const $id: $crate::TypedSetting<$value> =
                $crate::TypedSetting::new($name, $kind, concat!($($help),+))$(.$option($text))*;
        )+
    };
}

/// A setting whose value is a `T`, whether a flag, the file, the environment or a program gives it.
#[derive(Clone, Copy, Debug)]
pub struct TypedSetting<T> {
    setting: Setting,
    value: SettingType<T>,
}

impl<T> TypedSetting<T> {
    /// `name` is the flag without `--`.
    pub const fn new(name: &'static str, value: SettingType<T>, help: &'static str) -> Self {
        TypedSetting { setting: Setting::new(name, value.kind, help.trim_ascii()), value }
    }

    /// Sets [`Setting::env`].
    #[must_use]
    pub const fn env(self, variable: &'static str) -> Self {
        TypedSetting { setting: Setting { env: Some(variable), ..self.setting }, ..self }
    }

    /// Sets [`Setting::up_help`].
    #[must_use]
    pub const fn up_help(self, help: &'static str) -> Self {
        TypedSetting { setting: Setting { up_help: Some(help), ..self.setting }, ..self }
    }

    /// The declaration for a protocol or a listener. It has the same validation.
    pub const fn untyped(&self) -> Setting {
        self.setting
    }

    /// Reads a value as the flag does.
    pub fn parse(&self, text: &str) -> Result<T, SettingError> {
        self.setting.validate(text)?;
        Ok((self.value.parse)(text.as_ref()).expect("the text is valid"))
    }

    /// Writes a value as the flag takes it.
    pub fn format(&self, value: &T) -> std::ffi::OsString {
        (self.value.format)(value)
    }
}

impl Settings {
    /// The value, unless it was left to the default.
    pub fn value<T>(&self, setting: &TypedSetting<T>) -> Option<T> {
        (setting.value.parse)(self.get_os(&setting.setting)?)
    }
}
