//! The short flags for certificates, of `synod server` and `synod up`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use synod::server::{IdentityFiles, ServerOptions, TlsOptions};

use crate::cli::failure::Failure;

/// The certificates of a node. In the settings file they have the same names.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Certificates")]
pub struct TlsFlags {
    /// Server certificate (PEM); enables TLS on the client port
    #[arg(long, value_name = "FILE")]
    pub cert: Option<PathBuf>,
    /// Private key for --cert
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// Require client certificates signed by a CA in this bundle (PEM)
    #[arg(long, value_name = "FILE")]
    pub client_ca: Option<PathBuf>,
    /// Generate a self-signed certificate for the client port if none is given, stored as
    /// DATA/fixtures/client/cert.pem
    #[arg(long)]
    pub auto_tls: bool,
    /// Peer certificate (PEM); enables TLS on the peer port
    #[arg(long, value_name = "FILE")]
    pub peer_cert: Option<PathBuf>,
    /// Private key for --peer-cert
    #[arg(long, value_name = "FILE")]
    pub peer_key: Option<PathBuf>,
    /// Require peer certificates signed by a CA in this bundle (PEM), on incoming and outgoing
    /// connections
    #[arg(long, value_name = "FILE")]
    pub peer_ca: Option<PathBuf>,
    /// Generate a self-signed certificate for the peer port if none is given; peers are not verified
    #[arg(long)]
    pub peer_auto_tls: bool,
}

impl TlsFlags {
    /// These, and where they say nothing the others.
    #[must_use]
    pub fn or(self, others: TlsFlags) -> TlsFlags {
        TlsFlags {
            cert: self.cert.or(others.cert),
            key: self.key.or(others.key),
            client_ca: self.client_ca.or(others.client_ca),
            auto_tls: self.auto_tls || others.auto_tls,
            peer_cert: self.peer_cert.or(others.peer_cert),
            peer_key: self.peer_key.or(others.peer_key),
            peer_ca: self.peer_ca.or(others.peer_ca),
            peer_auto_tls: self.peer_auto_tls || others.peer_auto_tls,
        }
    }

    /// Whether the nodes speak TLS among themselves.
    pub fn has_peer_tls(&self) -> bool {
        self.peer_auto_tls || self.peer_cert.is_some()
    }

    /// Tells the node.
    pub fn apply(self, options: &mut ServerOptions) -> Result<(), Failure> {
        options.client_tls = TlsOptions {
            identity: identity(["--cert", "--key"], self.cert, self.key)?,
            authorities: self.client_ca,
            auto: self.auto_tls,
            ..TlsOptions::default()
        };
        options.peer_tls = TlsOptions {
            identity: identity(["--peer-cert", "--peer-key"], self.peer_cert, self.peer_key)?,
            authorities: self.peer_ca,
            auto: self.peer_auto_tls,
            ..TlsOptions::default()
        };
        Ok(())
    }

    /// The same for another process.
    pub fn arguments(&self) -> Vec<OsString> {
        let files = [
            ("--cert", &self.cert),
            ("--key", &self.key),
            ("--client-ca", &self.client_ca),
            ("--peer-cert", &self.peer_cert),
            ("--peer-key", &self.peer_key),
            ("--peer-ca", &self.peer_ca),
        ];
        let files =
            files.into_iter().filter_map(|(flag, file)| Some([flag.into(), file.as_ref()?.into()]));
        let switches = [("--auto-tls", self.auto_tls), ("--peer-auto-tls", self.peer_auto_tls)];
        let switches = switches.into_iter().filter(|(_, is_on)| *is_on);
        files.flatten().chain(switches.map(|(switch, _)| switch.into())).collect()
    }
}

/// A certificate and its key, of which none goes without the other.
pub fn identity(
    flags: [&str; 2],
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
) -> Result<Option<IdentityFiles>, Failure> {
    match (certificate, key) {
        (None, None) => Ok(None),
        (Some(certificate), Some(key)) => Ok(Some(IdentityFiles { certificate, key })),
        (Some(_), None) => Err(Failure::WrongUse(format!("{} requires {}", flags[0], flags[1]))),
        (None, Some(_)) => Err(Failure::WrongUse(format!("{} requires {}", flags[1], flags[0]))),
    }
}
