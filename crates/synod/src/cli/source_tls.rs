//! The TLS flags for the other system's server in `synod import` and `synod move`.

use std::path::{Path, PathBuf};

use clap::Args;
use synod::client::tls::{Tls, Trust, authorities, certified_key};

use super::Failure;

#[derive(Args, Debug)]
pub struct SourceTls {
    /// CA bundle for verifying the source's certificate (PEM) [default: the system CAs]
    #[arg(long, value_name = "FILE")]
    source_cacert: Option<PathBuf>,
    /// Client certificate, for a source that requires one (PEM)
    #[arg(long, value_name = "FILE", requires = "source_key")]
    source_cert: Option<PathBuf>,
    /// Private key for --source-cert
    #[arg(long, value_name = "FILE", requires = "source_cert")]
    source_key: Option<PathBuf>,
}

impl SourceTls {
    /// `None` if no flag is set.
    pub fn read(&self) -> Result<Option<Tls>, Failure> {
        let read = |path: &Path| {
            let wrong = |error| format!("cannot use {}: {error}", path.display());
            std::fs::read(path).map_err(|error| Failure::WrongUse(wrong(error)))
        };
        let wrong = |error| Failure::WrongUse(format!("cannot set up TLS for the source: {error}"));
        let trust = match &self.source_cacert {
            Some(path) => Trust::Authorities(authorities(&read(path)?).map_err(wrong)?),
            None if self.source_cert.is_some() => Trust::System,
            None => return Ok(None),
        };
        let identity = match (&self.source_cert, &self.source_key) {
            (Some(own), Some(key)) => Some(certified_key(&read(own)?, &read(key)?).map_err(wrong)?),
            _ => None,
        };
        Tls::new(&trust, identity).map(Some).map_err(wrong)
    }
}
