//! The authentication and TLS flags of client commands, compatible with etcdctl's.

use std::path::{Path, PathBuf};

use clap::Args;
use synod::client::tls::{PemError, Tls, Trust, authorities, certified_key};
use synod::client::{Access, Credentials};
use synod::server::{IdentityFiles, TlsOptions};

use super::failure::Failure;

/// Certificates and a password. Nothing of it is needed where nodes are open.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Access")]
pub struct AccessFlags {
    /// Connect with TLS and verify server certificates against this CA bundle (PEM)
    #[arg(long, env = "SYNOD_CACERT", value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Client certificate, for nodes that require one (PEM)
    #[arg(long, env = "SYNOD_CERT", value_name = "FILE", requires = "own_key")]
    cert: Option<PathBuf>,
    /// Private key for --cert
    #[arg(id = "own_key", long = "key", env = "SYNOD_KEY", value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// Connect with TLS but do not verify the server certificate
    #[arg(long)]
    insecure_skip_tls_verify: bool,
    /// User name, optionally followed by a colon and the password
    #[arg(long, env = "SYNOD_USER", value_name = "NAME[:PASSWORD]", hide_env_values = true)]
    user: Option<String>,
    /// Password for --user; if set, a colon in --user is treated as part of the name
    #[arg(long, env = "SYNOD_PASSWORD", value_name = "PASSWORD", hide_env_values = true)]
    #[arg(requires = "user")]
    password: Option<String>,
}

impl AccessFlags {
    /// For commands with another program's flags, which have none of these.
    pub fn from_environment() -> AccessFlags {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        AccessFlags {
            cacert: variable("SYNOD_CACERT").map(PathBuf::from),
            cert: variable("SYNOD_CERT").map(PathBuf::from),
            key: variable("SYNOD_KEY").map(PathBuf::from),
            insecure_skip_tls_verify: false,
            user: variable("SYNOD_USER"),
            password: variable("SYNOD_PASSWORD"),
        }
    }

    /// What they say, with the files that they name.
    pub fn read(&self) -> Result<Access, Failure> {
        Ok(Access { tls: self.tls()?, credentials: self.credentials()? })
    }

    /// For a port of this process: it has the same certificate, and lets in who has one of the same
    /// authorities.
    pub fn of_port(&self) -> TlsOptions {
        let files = self.cert.clone().zip(self.key.clone());
        let identity = files.map(|(certificate, key)| IdentityFiles { certificate, key });
        let authorities = self.cacert.clone().filter(|_| identity.is_some());
        TlsOptions { identity, authorities, ..TlsOptions::default() }
    }

    /// The authorities, the own certificate and its key, for another program to read.
    pub fn files(&self) -> [Option<&Path>; 3] {
        [&self.cacert, &self.cert, &self.key].map(Option::as_deref)
    }

    /// Whether it does not matter which certificate a node shows.
    pub fn trusts_anybody(&self) -> bool {
        self.insecure_skip_tls_verify
    }

    fn tls(&self) -> Result<Option<Tls>, Failure> {
        let trust = match &self.cacert {
            _ if self.insecure_skip_tls_verify => Trust::Anybody,
            Some(path) => Trust::Authorities(read(path, authorities)?),
            None if self.cert.is_some() => Trust::System,
            None => return Ok(None),
        };
        let identity = match (&self.cert, &self.key) {
            (Some(certificate), Some(key)) => {
                let certificate = read(certificate, |text| Ok(text.to_vec()))?;
                Some(read(key, |key| certified_key(&certificate, key))?)
            }
            _ => None,
        };
        let tls = Tls::new(&trust, identity);
        tls.map(Some).map_err(|error| Failure::WrongUse(format!("{error} (see --cacert)")))
    }

    fn credentials(&self) -> Result<Option<Credentials>, Failure> {
        let (user, password) = match (&self.user, &self.password) {
            (None, _) => return Ok(None),
            (Some(user), Some(password)) => (user.as_str(), password.as_str()),
            (Some(user), None) => user.split_once(':').ok_or_else(|| {
                let what = "--user requires a password: use --user NAME:PASSWORD, --password or \
                            SYNOD_PASSWORD";
                Failure::WrongUse(what.into())
            })?,
        };
        Ok(Some(Credentials { user: user.to_owned(), password: password.to_owned() }))
    }
}

fn read<T>(path: &Path, read: impl FnOnce(&[u8]) -> Result<T, PemError>) -> Result<T, Failure> {
    let wrong = |what: &dyn std::fmt::Display| {
        Failure::WrongUse(format!("cannot use {}: {what}", path.display()))
    };
    let text = std::fs::read(path).map_err(|error| wrong(&error))?;
    read(&text).map_err(|error| wrong(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_stands_behind_the_user_or_alone() {
        let read = |user: &str, password: Option<&str>| {
            let flags = AccessFlags {
                user: Some(user.into()),
                password: password.map(str::to_owned),
                ..AccessFlags::default()
            };
            let credentials = flags.credentials().ok()?;
            credentials.map(|Credentials { user, password }| (user, password))
        };
        let of = |user: &str, password: &str| Some((user.to_owned(), password.to_owned()));
        assert_eq!(read("ann:se:cret", None), of("ann", "se:cret"));
        assert_eq!(read("ann:b", Some("secret")), of("ann:b", "secret"));
        assert_eq!(read("ann", None), None);
    }
}
