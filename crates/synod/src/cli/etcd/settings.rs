//! etcd's settings from where etcd takes them: flags, `ETCD_..` variables, or a settings file alone.
//!
//! All three are treated alike: a known setting is applied, and `unsupported.rs` decides about those that
//! only etcd knows. As in etcd, the last of repeated flags wins, a flag overrides its variable, an empty
//! variable is unset, and a settings file disables all other sources.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::Write;
use std::path::Path;

use clap::{Args, Command};

use super::unsupported::EXPERIMENTAL;
use super::{Etcd, Failure, settings_file, unsupported};

/// One setting, and where it was found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting {
    /// Its flag, without dashes.
    pub flag: String,
    /// Without one it is a flag that stands alone: on.
    pub value: Option<OsString>,
    /// As its operator wrote it.
    pub written: String,
}

impl Setting {
    pub fn new(flag: &str, value: impl Into<OsString>, written: String) -> Self {
        Setting { flag: flag.to_owned(), value: Some(value.into()), written }
    }

    fn as_argument(&self) -> OsString {
        let mut argument = OsString::from(format!("--{}", self.flag));
        if let Some(value) = &self.value {
            argument.push("=");
            argument.push(value);
        }
        argument
    }
}

/// The configuration files that this process was given. [`gather`] has replaced them by their settings.
pub fn config_files() -> Vec<std::path::PathBuf> {
    let mut files = Vec::from_iter(std::env::var_os("ETCD_CONFIG_FILE"));
    let mut arguments = std::env::args_os();
    while let Some(argument) = arguments.next() {
        match argument.to_string_lossy().trim_start_matches('-').strip_prefix(FILE) {
            Some("") => files.extend(arguments.next()),
            rest => files.extend(rest.and_then(|rest| rest.strip_prefix('=')).map(OsString::from)),
        }
    }
    files.into_iter().map(Into::into).collect()
}

/// The arguments of `synod etcd` as it reads them: what it knows, each once, with a value behind `=`.
pub fn gather(
    arguments: Vec<OsString>,
    variables: impl IntoIterator<Item = (OsString, OsString)>,
) -> Result<Vec<OsString>, Failure> {
    let known = Known::new();
    let (mut settings, unread) = known.read(arguments);
    // In the order of their names: what is told first does not depend on the shell.
    let variables: BTreeMap<_, _> = variables.into_iter().collect();
    let file = settings.iter().find(|setting| setting.flag == FILE);
    let file = file.and_then(|setting| setting.value.clone());
    let of_environment = || variables.get(OsStr::new("ETCD_CONFIG_FILE")).cloned();
    if let Some(file) = file.or_else(of_environment).filter(|file| !file.is_empty()) {
        // Our own flag is not etcd's to void.
        settings.retain(|setting| setting.flag == NOT_ETCDS);
        let read = settings_file::read(Path::new(&file)).map_err(Failure::WrongUse)?;
        _ = writeln!(
            std::io::stderr(),
            "synod: using the configuration file {}; flags and environment variables are ignored",
            file.to_string_lossy()
        );
        settings.extend(read);
    } else {
        let given = settings.clone();
        let is_given = |flag: &str| given.iter().any(|setting| setting.flag == flag);
        let of_variables = from_variables(variables);
        settings
            .extend(of_variables.filter(|setting| !is_given(&known.canonical_name(&setting.flag))));
    }
    let mut heeded = Vec::new();
    for mut setting in settings {
        setting.flag = known.canonical_name(&setting.flag);
        match known.kind(&setting.flag) {
            Some(Kind::Value | Kind::Switch) => {
                warn_of_variable(&setting);
                heeded.push(setting.as_argument());
            }
            Some(Kind::Alone) => match setting.value.as_deref().map(switch) {
                None | Some(Some(true)) => heeded.push(format!("--{}", setting.flag).into()),
                Some(Some(false)) => {}
                Some(None) => {
                    let what = format!("{} must be true or false", setting.written);
                    return Err(Failure::WrongUse(what));
                }
            },
            None => unsupported::warn_or_reject(&setting)?,
        }
    }
    heeded.extend(unread);
    Ok(heeded)
}

/// In etcd's words, for those who look for them.
fn warn_of_variable(setting: &Setting) {
    if setting.written.starts_with("ETCD_") {
        let what = r#""level":"info","msg":"recognized and used environment variable""#;
        _ = writeln!(std::io::stderr(), "{{{what},\"variable-name\":\"{}\"}}", setting.written);
    }
}

fn from_variables(variables: BTreeMap<OsString, OsString>) -> impl Iterator<Item = Setting> {
    variables.into_iter().filter_map(|(variable, value)| {
        let name = variable.to_str()?.strip_prefix("ETCD_")?;
        let flag = name.to_ascii_lowercase().replace('_', "-");
        // What is ours alone no variable stands for.
        let is_set = !value.is_empty() && !OWN.contains(&flag.as_str());
        is_set.then(|| Setting::new(&flag, value, format!("ETCD_{name}")))
    })
}

/// As Go reads a flag that is on or off.
pub fn switch(value: &OsStr) -> Option<bool> {
    match value.to_str()? {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

/// Whether a flag takes a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// Always, behind `=` or as the next argument.
    Value,
    /// Behind `=`, or none.
    Switch,
    /// Never, as its parser has it.
    Alone,
}

/// The flags that `Etcd` has.
struct Known(BTreeMap<String, Kind>);

impl Known {
    fn new() -> Self {
        let command = Etcd::augment_args(Command::new("etcd"));
        let flags = command.get_arguments().filter_map(|flag| {
            let kind = match flag.get_action().takes_values() {
                // It takes one without saying so.
                _ if flag.is_require_equals_set() => Kind::Switch,
                true => Kind::Value,
                false => Kind::Alone,
            };
            Some((flag.get_long()?.to_owned(), kind))
        });
        Known(flags.collect())
    }

    /// etcd drops the `experimental-` prefix when a flag becomes stable. Both names are the same setting.
    fn canonical_name(&self, flag: &str) -> String {
        let name = flag.strip_prefix(EXPERIMENTAL).filter(|name| self.0.contains_key(*name));
        name.unwrap_or(flag).to_owned()
    }

    fn kind(&self, flag: &str) -> Option<Kind> {
        self.0.get(flag).copied()
    }

    /// The settings, the last of each; and what is none, for which there are better words elsewhere.
    fn read(&self, arguments: Vec<OsString>) -> (Vec<Setting>, Vec<OsString>) {
        let (mut settings, mut unread) = (Vec::<Setting>::new(), Vec::new());
        let mut arguments = arguments.into_iter();
        while let Some(argument) = arguments.next() {
            let Some((flag, value)) = split(&argument) else {
                unread.push(argument);
                continue;
            };
            let flag = self.canonical_name(&flag);
            let kind = self.kind(&flag).or_else(|| match unsupported::is_switch(&flag)? {
                true => Some(Kind::Switch),
                false => Some(Kind::Value),
            });
            let value = match kind {
                None if flag != FILE => {
                    unread.push(argument);
                    continue;
                }
                Some(Kind::Switch | Kind::Alone) => value,
                Some(Kind::Value) | None => match value.or_else(|| arguments.next()) {
                    Some(value) => Some(value),
                    None => {
                        unread.push(argument);
                        continue;
                    }
                },
            };
            settings.retain(|before| before.flag != flag);
            settings.push(Setting { written: format!("--{flag}"), flag, value });
        }
        (settings, unread)
    }
}

/// A flag, and the value that is behind its `=`.
fn split(argument: &OsStr) -> Option<(String, Option<OsString>)> {
    use std::os::unix::ffi::OsStrExt;
    let text = argument.as_bytes().strip_prefix(b"--")?;
    let end = text.iter().position(|byte| *byte == b'=').unwrap_or(text.len());
    let flag = str::from_utf8(&text[..end]).ok().filter(|flag| !flag.is_empty())?;
    let value = text.get(end + 1..).map(|value| OsStr::from_bytes(value).to_owned());
    Some((flag.to_owned(), value))
}

/// Names the settings file.
const FILE: &str = "config-file";

/// Our own flag, which a settings file does not void.
const NOT_ETCDS: &str = "insecure";

/// Flags that are no settings of etcd.
const OWN: &[&str] = &[NOT_ETCDS, "help", "version", FILE];

#[cfg(test)]
mod tests {
    use super::*;

    fn read(arguments: &[&str], variables: &[(&str, &str)]) -> Result<Vec<String>, String> {
        let arguments = arguments.iter().map(OsString::from).collect();
        let variables = variables.iter().map(|(name, value)| (name.into(), value.into()));
        match gather(arguments, variables) {
            Ok(all) => Ok(all.into_iter().map(|text| text.into_string().unwrap()).collect()),
            Err(Failure::WrongUse(message)) => Err(message),
            Err(other) => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_variable_is_the_flag_of_its_name_unless_that_was_given() {
        let variables = [("ETCD_NAME", "a"), ("ETCD_DATA_DIR", "d"), ("NAME", "x")];
        assert_eq!(read(&[], &variables).unwrap(), ["--data-dir=d", "--name=a"]);
        for given in [&["--name", "b"][..], &["--name=b"]] {
            assert_eq!(read(given, &variables).unwrap(), ["--name=b", "--data-dir=d"]);
        }
    }

    #[test]
    fn an_empty_variable_is_not_set() {
        let variables = [("ETCD_NAME", ""), ("ETCD_CONFIG_FILE", ""), ("ETCD_DATA_DIR", "")];
        assert!(read(&[], &variables).unwrap().is_empty());
    }

    #[test]
    fn of_a_flag_that_is_given_twice_the_last_counts() {
        let given = ["--name=a", "--data-dir", "d", "--insecure", "--name", "b", "x"];
        assert_eq!(read(&given, &[]).unwrap(), ["--data-dir=d", "--insecure", "--name=b", "x"]);
    }

    #[test]
    fn a_switch_may_have_its_value_behind_it() {
        assert_eq!(read(&["--insecure=true"], &[]).unwrap(), ["--insecure"]);
        assert!(read(&["--insecure=0"], &[]).unwrap().is_empty());
        assert!(read(&["--insecure=perhaps"], &[]).is_err());
        let off = "--strict-reconfig-check=false";
        assert_eq!(read(&[off, "x"], &[]).unwrap(), [off, "x"]);
        let variable = [("ETCD_STRICT_RECONFIG_CHECK", "false")];
        assert_eq!(read(&[], &variable).unwrap(), [off]);
    }

    #[test]
    fn what_no_etcd_knows_is_left_to_the_parser_as_a_flag_and_ignored_as_a_variable() {
        assert_eq!(read(&["--nonsense", "a"], &[]).unwrap(), ["--nonsense", "a"]);
        assert_eq!(read(&["--name"], &[]).unwrap(), ["--name"]);
        let of_a_platform = [("ETCD_SERVICE_HOST", "10.0.0.1"), ("ETCD_INSECURE", "true")];
        assert!(read(&[], &of_a_platform).unwrap().is_empty());
    }

    #[test]
    fn beside_a_settings_file_nothing_else_counts_but_what_is_our_own() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(b"name: from-file\nlisten-client-urls: http://127.0.0.1:1\n").unwrap();
        let path = file.path().to_str().unwrap();
        let want = ["--insecure", "--name=from-file", "--listen-client-urls=http://127.0.0.1:1"];
        let flags = ["--config-file", path, "--name=a", "--insecure", "--data-dir=d"];
        assert_eq!(read(&flags, &[("ETCD_DATA_DIR", "d")]).unwrap(), want);
        let variables = [("ETCD_CONFIG_FILE", path), ("ETCD_NAME", "a")];
        assert_eq!(read(&["--insecure"], &variables).unwrap(), want);
        assert!(read(&["--config-file=/nowhere"], &[]).unwrap_err().contains("/nowhere"));
    }
}
