//! `SYNOD_CLIENT_CONFIG`: a file with defaults for the environment variables of the connection flags.
//!
//! A process cannot safely change its own environment, so it replaces itself with a run that has them. They
//! then also reach the commands with other programs' flags, and the children of `synod lock`.

use std::ffi::OsString;
use std::fmt::Display;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use super::Outcome;
use super::failure::Failure;

/// Returns only if there is no file to apply, or with an error.
pub fn apply() -> Outcome {
    let Some(path) = env::var_os(VARIABLE).filter(|path| !path.is_empty()) else { return Ok(()) };
    let path: PathBuf = std::path::absolute(path)?;
    let invalid = |why: &dyn Display| {
        Failure::WrongUse(format!("cannot use {} ({VARIABLE}): {why}", path.display()))
    };
    let text = fs::read_to_string(&path).map_err(|error| invalid(&error))?;
    // The whole error would quote the line, which may have the password.
    let table = text.parse::<toml::Table>().map_err(|error| invalid(&error.message()))?;
    let mut again = Command::new(env::current_exe()?);
    let mut flags = env::args_os().take_while(|argument| argument != "--");
    let has_password = env::var_os("SYNOD_PASSWORD").is_some()
        || flags.any(|flag| flag.to_string_lossy().starts_with("--password"));
    for (key, value) in &table {
        let value: OsString = match (key.as_str(), value.as_str()) {
            ("user", Some(text)) if has_password => {
                text.split_once(':').map_or(text, |(name, _)| name).into()
            }
            ("endpoints" | "user", Some(text)) => text.into(),
            ("cacert" | "cert" | "key", Some(file)) => path.with_file_name(file).into(),
            _ => {
                let known = "endpoints, user, cacert, cert and key";
                return Err(invalid(&format!("`{key}` is not one of the strings {known}")));
            }
        };
        let variable = format!("SYNOD_{}", key.to_uppercase());
        if env::var_os(&variable).is_none() {
            again.env(variable, value);
        }
    }
    let mut arguments = env::args_os();
    again.env_remove(VARIABLE).arg0(arguments.next().unwrap_or_default()).args(arguments);
    Err(again.exec().into())
}

const VARIABLE: &str = "SYNOD_CLIENT_CONFIG";
