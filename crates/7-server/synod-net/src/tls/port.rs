//! The TLS state of one port, for both directions, from a configured or generated certificate.

use std::path::Path;
use std::time::Duration;

use synod_client::tls::Tls;

use super::dialing::dialing;
use super::self_signed::{Port, self_signed};
use super::{Acceptor, TlsError, TlsOptions, TlsRules};

/// What a port with a certificate has.
#[derive(Clone)]
pub struct PortTls {
    /// For incoming connections.
    pub acceptor: Acceptor,
    /// For connections from this node to such ports of others.
    pub dialing: Tls,
}

impl PortTls {
    /// Reads the files behind it, or makes a certificate in the data folder for these addresses; `None`
    /// without a certificate.
    pub fn open(
        port: Port,
        options: &TlsOptions,
        rules: &TlsRules,
        data: &Path,
        addresses: &[String],
        handshake_timeout: Duration,
    ) -> Result<Option<PortTls>, TlsError> {
        let identity = match &options.identity {
            Some(identity) => identity.clone(),
            None if options.auto => self_signed(data, port, addresses, rules.self_signed_years)?,
            None => return Ok(None),
        };
        Ok(Some(PortTls {
            acceptor: Acceptor::new(&identity, options, rules, handshake_timeout)?,
            dialing: dialing(&identity, options)?,
        }))
    }
}
