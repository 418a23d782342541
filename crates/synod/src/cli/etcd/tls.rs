//! etcd's flags for certificates.

use std::path::PathBuf;

use clap::Args;
use synod::server::{AllowedNames, ServerOptions, TlsOptions, TlsRules, TlsVersion};
use synod_server::flags::identity;

use super::{Failure, is_on};

/// The certificates of a node.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = "Certificates")]
pub struct TlsFlags {
    /// Server certificate for client connections (PEM)
    #[arg(long, value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// Private key for --cert-file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Separate certificate to present when this node acts as a client
    #[arg(long, value_name = "FILE")]
    client_cert_file: Option<PathBuf>,
    /// Private key for --client-cert-file
    #[arg(long, value_name = "FILE")]
    client_key_file: Option<PathBuf>,
    /// Require client certificates (implied by --trusted-ca-file)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "false", default_missing_value = "true", value_parser = is_on)]
    client_cert_auth: bool,
    /// CA bundle for verifying client certificates (PEM)
    #[arg(long, value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Certificate revocation list (CRL) for client certificates
    #[arg(long, value_name = "FILE")]
    client_crl_file: Option<PathBuf>,
    /// Accept only client certificates that are valid for one of these hosts
    #[arg(long, value_name = "HOST,..", value_delimiter = ',')]
    client_cert_allowed_hostname: Vec<String>,
    /// Generate a self-signed certificate for client connections if none is given
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "false", default_missing_value = "true", value_parser = is_on)]
    auto_tls: bool,
    /// Certificate for peer connections (PEM)
    #[arg(long, value_name = "FILE")]
    peer_cert_file: Option<PathBuf>,
    /// Private key for --peer-cert-file
    #[arg(long, value_name = "FILE")]
    peer_key_file: Option<PathBuf>,
    /// Separate certificate for outgoing peer connections
    #[arg(long, value_name = "FILE")]
    peer_client_cert_file: Option<PathBuf>,
    /// Private key for --peer-client-cert-file
    #[arg(long, value_name = "FILE")]
    peer_client_key_file: Option<PathBuf>,
    /// Require peer certificates (implied by --peer-trusted-ca-file)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "false", default_missing_value = "true", value_parser = is_on)]
    peer_client_cert_auth: bool,
    /// CA bundle for verifying peer certificates (PEM)
    #[arg(long, value_name = "FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Certificate revocation list (CRL) for peer certificates
    #[arg(long, value_name = "FILE")]
    peer_crl_file: Option<PathBuf>,
    /// Accept only peer certificates with one of these common names
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    peer_cert_allowed_cn: Vec<String>,
    /// Accept only peer certificates that are valid for one of these hosts
    #[arg(long, value_name = "HOST,..", value_delimiter = ',')]
    peer_cert_allowed_hostname: Vec<String>,
    /// Always in effect: a peer's source address is never checked against its certificate
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "false", default_missing_value = "true", value_parser = is_on)]
    peer_skip_client_san_verification: bool,
    /// Generate a self-signed certificate for peer connections if none is given; peers are not verified
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "false", default_missing_value = "true", value_parser = is_on)]
    peer_auto_tls: bool,
    /// Validity of generated self-signed certificates, in years
    #[arg(long, value_name = "YEARS", default_value_t = TlsRules::default().self_signed_years)]
    self_signed_cert_validity: u32,
    /// Allowed TLS 1.2 cipher suites [default: all secure suites]
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    cipher_suites: Vec<String>,
    /// Minimum TLS version: TLS1.2 or TLS1.3 [default: TLS1.2]
    #[arg(long, value_name = "VERSION")]
    tls_min_version: Option<TlsVersion>,
    /// Maximum TLS version: TLS1.2 or TLS1.3 [default: TLS1.3]
    #[arg(long, value_name = "VERSION")]
    tls_max_version: Option<TlsVersion>,
}

impl TlsFlags {
    /// Tells the node.
    pub fn apply(self, options: &mut ServerOptions) -> Result<(), Failure> {
        needs_authority("", self.client_cert_auth, self.trusted_ca_file.as_ref())?;
        needs_authority("peer-", self.peer_client_cert_auth, self.peer_trusted_ca_file.as_ref())?;
        let defaults = TlsRules::default();
        options.tls_rules = TlsRules {
            least: self.tls_min_version.unwrap_or(defaults.least),
            most: self.tls_max_version.unwrap_or(defaults.most),
            cipher_suites: named(self.cipher_suites),
            self_signed_years: self.self_signed_cert_validity,
        };
        options.client_tls = TlsOptions {
            identity: identity(["--cert-file", "--key-file"], self.cert_file, self.key_file)?,
            own_client_identity: identity(
                ["--client-cert-file", "--client-key-file"],
                self.client_cert_file,
                self.client_key_file,
            )?,
            authorities: self.trusted_ca_file,
            revocations: self.client_crl_file,
            allowed: allowed(Vec::new(), self.client_cert_allowed_hostname)?,
            auto: self.auto_tls,
        };
        options.peer_tls = TlsOptions {
            identity: identity(
                ["--peer-cert-file", "--peer-key-file"],
                self.peer_cert_file,
                self.peer_key_file,
            )?,
            own_client_identity: identity(
                ["--peer-client-cert-file", "--peer-client-key-file"],
                self.peer_client_cert_file,
                self.peer_client_key_file,
            )?,
            authorities: self.peer_trusted_ca_file,
            revocations: self.peer_crl_file,
            allowed: allowed(self.peer_cert_allowed_cn, self.peer_cert_allowed_hostname)?,
            auto: self.peer_auto_tls,
        };
        Ok(())
    }
}

fn needs_authority(port: &str, is_on: bool, file: Option<&PathBuf>) -> Result<(), Failure> {
    if !is_on || file.is_some() {
        return Ok(());
    }
    let what = format!("--{port}client-cert-auth requires a CA; set --{port}trusted-ca-file");
    Err(Failure::WrongUse(what))
}

fn allowed(common_names: Vec<String>, hosts: Vec<String>) -> Result<AllowedNames, Failure> {
    match (named(common_names), named(hosts)) {
        (names, hosts) if names.is_empty() && hosts.is_empty() => Ok(AllowedNames::Any),
        (names, hosts) if hosts.is_empty() => Ok(AllowedNames::CommonNames(names)),
        (names, hosts) if names.is_empty() => Ok(AllowedNames::Hosts(hosts)),
        _ => {
            let what =
                "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive";
            Err(Failure::WrongUse(what.into()))
        }
    }
}

/// An empty list may be one empty name.
fn named(names: Vec<String>) -> Vec<String> {
    names.into_iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    fn options(arguments: &[&str]) -> Result<ServerOptions, String> {
        let command = TlsFlags::augment_args(Command::new("etcd").no_binary_name(true));
        let matches = command.try_get_matches_from(arguments).map_err(|error| error.to_string())?;
        let flags = TlsFlags::from_arg_matches(&matches).map_err(|error| error.to_string())?;
        let mut options = ServerOptions::new("unused", "n1");
        match flags.apply(&mut options) {
            Ok(()) => Ok(options),
            Err(Failure::WrongUse(what)) => Err(what),
            Err(other) => panic!("{other:?}"),
        }
    }

    #[test]
    fn switches_are_written_as_go_writes_them() {
        for (given, is_on) in
            [("--auto-tls", true), ("--auto-tls=1", true), ("--auto-tls=f", false)]
        {
            assert_eq!(options(&[given]).unwrap().client_tls.auto, is_on, "{given}");
        }
    }

    #[test]
    fn what_goes_together_is_given_together() {
        for (given, missing) in [
            ("--cert-file=a", "--key-file"),
            ("--client-key-file=a", "--client-cert-file"),
            ("--client-cert-auth", "--trusted-ca-file"),
            ("--peer-client-cert-auth", "--peer-trusted-ca-file"),
        ] {
            let refused = options(&[given]).unwrap_err();
            assert!(refused.contains(missing), "{refused}");
        }
        let given = ["--cert-file=a", "--key-file=b", "--trusted-ca-file=c", "--client-cert-auth"];
        let tls = options(&given).unwrap().client_tls;
        assert!(tls.is_on() && tls.demands_certificates());
        assert!(options(&["--tls-min-version=TLS1.0"]).unwrap_err().contains("TLS1.2"));
    }
}
