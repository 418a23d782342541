//! TLS for outgoing connections: to peers, to the client ports of other nodes, and to services.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::ClientConfig;
use synod_client::tls::{Tls, Trust, authorities, client_config, system_authorities};

use super::files::{Reloadable, read};
use super::names::AllowedServers;
use super::{AllowedNames, IdentityFiles, TlsError, TlsOptions};

/// It shows the certificate of its own port, whose files these are, and asks of others what it asks of those
/// who connect to it. Its files are looked at with each new connection.
pub(super) fn dialing(identity: &IdentityFiles, options: &TlsOptions) -> Result<Tls, TlsError> {
    let identity = options.own_client_identity.as_ref().unwrap_or(identity).clone();
    let mut files = vec![identity.certificate.clone(), identity.key.clone()];
    files.extend(options.authorities.clone());
    let options = options.clone();
    let source = Reloadable::new(files, move || config(&identity, &options))?;
    Ok(Tls::from_source(move || source.current()))
}

/// A client that trusts the CAs in a file, or else the system's, and may present a certificate. Changed
/// files apply to new connections.
pub fn client_tls(
    ca_file: Option<PathBuf>,
    identity: Option<IdentityFiles>,
) -> Result<Tls, TlsError> {
    let own = identity.iter().flat_map(|files| [&files.certificate, &files.key]);
    let source = Reloadable::new(own.chain(&ca_file).cloned().collect(), move || {
        let trusted = match &ca_file {
            Some(path) => read(path, authorities)?,
            None => system_authorities(),
        };
        let verifier = Trust::Authorities(trusted).verifier();
        let verifier = verifier.map_err(|error| TlsError::Options(error.to_string()))?;
        Ok(client_config(verifier, identity.as_ref().map(IdentityFiles::read).transpose()?))
    })?;
    Ok(Tls::from_source(move || source.current()))
}

fn config(identity: &IdentityFiles, options: &TlsOptions) -> Result<ClientConfig, TlsError> {
    let unusable = |error: synod_client::tls::PemError| TlsError::Unusable {
        path: identity.certificate.clone(),
        what: error.to_string(),
    };
    let own = identity.read()?;
    let trust = match &options.authorities {
        Some(path) => Trust::Authorities(read(path, authorities)?),
        // Each node has made its own: nobody can tell them from others.
        None if options.identity.is_none() => Trust::Anybody,
        // Where nobody is named, who has signed this node has signed the others, too.
        None => Trust::Authorities(system_authorities().with(&own.cert)),
    };
    let verifier = trust.verifier().map_err(unusable)?;
    let verifier = match &options.allowed {
        AllowedNames::Any => verifier,
        allowed => Arc::new(AllowedServers { verifier, allowed: allowed.clone() }),
    };
    Ok(client_config(verifier, Some(own)))
}
