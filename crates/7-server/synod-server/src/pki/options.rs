//! What `--secure` means for a node's other options, and which ports require client certificates.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use synod_base::address::{self, Scheme, host_and_port};
use synod_client::tls::Tls;
use synod_net::tls::{IdentityFiles, TlsError, TlsOptions, client_tls};
use synod_protocol::{Protocol, Settings};

use super::authority::MAX_LIFETIME;
use super::directory::{self, Directory};
use crate::config::flags::DEFAULT_NAME;
use crate::settings::{
    AUTHORITY_KEY, CERT_HOSTS, CERT_LIFETIME, CLIENT_CA, CLIENT_CERT_PORTS, JOB_DIRECTORIES, JOIN,
    JOIN_TOKEN, NAME, SECURE,
};
use crate::{ConfigError, ExtraOptions, InitialState, ServerOptions};

pub(crate) fn is_secure(given: &Settings) -> bool {
    given.value(&SECURE) == Some(true) || has_key_source(given)
}

/// Whether the authority's key comes from elsewhere than this node.
pub(super) fn has_key_source(given: &Settings) -> bool {
    given.value(&JOIN).is_some() || given.value(&AUTHORITY_KEY).is_some()
}

/// `port` is a name of `--client-cert-ports`.
pub(crate) fn requires_certificate(options: &ServerOptions, given: &Settings, port: &str) -> bool {
    options.client_tls.demands_certificates()
        && match given.value(&CLIENT_CERT_PORTS) {
            Some(ports) => ports.split(',').any(|listed| listed.trim() == port),
            None => !is_secure(given) || given.value(&CLIENT_CA).is_some(),
        }
}

/// The name that all ports of a protocol have in `--client-cert-ports`.
pub(crate) fn port_name(protocol: &Protocol) -> Option<&'static str> {
    let listener = protocol.listeners.iter().find(|listener| listener.uses_client_tls())?;
    Some(listener.listen.name.trim_start_matches("listen-"))
}

/// What a stopped node with `--secure` would dial its peers with. `None` for other nodes.
pub(crate) fn stored_peer_tls(data: &Path) -> Result<Option<Tls>, TlsError> {
    let files = Directory::of(data);
    let (pem, ca) = (files.path(directory::PEER), files.path(directory::PEER_CA));
    let identity = pem.exists().then(|| IdentityFiles { certificate: pem.clone(), key: pem });
    identity.map(|identity| client_tls(Some(ca), Some(identity))).transpose()
}

/// Call it after all other settings are applied. It touches no file.
pub(crate) fn configure(
    options: &mut ServerOptions,
    extra: &mut ExtraOptions,
) -> Result<(), ConfigError> {
    if let Some(conflict) = find_conflict(options, &extra.settings) {
        return Err(ConfigError::Invalid(conflict.into()));
    }
    if !is_secure(&extra.settings) {
        return check_ports(options, extra);
    }
    let files = Directory::of(&options.data);
    let tls = |own: &str, ca: &str| TlsOptions {
        identity: Some(IdentityFiles { certificate: files.path(own), key: files.path(own) }),
        authorities: Some(files.path(ca)),
        ..TlsOptions::default()
    };
    options.peer_tls = tls(directory::PEER, directory::PEER_CA);
    if options.client_tls.identity.is_none() {
        options.client_tls = tls(directory::SERVER, directory::CLIENT_CA);
    }
    if extra.settings.value(&JOIN).is_some() {
        options.initial_state = InitialState::Existing;
        extra.auto_join = true;
    }
    extra.auto_join |= options.initial_cluster.is_empty();
    if extra.settings.value(&JOB_DIRECTORIES).is_none() {
        extra.settings.set(&JOB_DIRECTORIES.untyped(), "none").expect("`none` is the empty list");
    }
    check_ports(options, extra)
}

fn find_conflict(options: &ServerOptions, given: &Settings) -> Option<&'static str> {
    let (joins, lifetime) = (given.value(&JOIN).is_some(), given.value(&CERT_LIFETIME));
    if !joins && given.value(&JOIN_TOKEN).is_some() {
        return Some("--join-token requires --join, with the peer address of a member");
    }
    if !is_secure(given) {
        return (lifetime.is_some() || given.value(&CERT_HOSTS).is_some())
            .then_some("--cert-lifetime and --cert-hosts require --secure");
    }
    let is_wildcard = |url: &String| {
        host_and_port(url).parse::<SocketAddr>().is_ok_and(|own| own.ip().is_unspecified())
    };
    let peer_urls = [&options.listen_peer[..], &options.advertised_peer_urls()].concat();
    let no_tls = TlsOptions::default();
    let conflicts = [
        (options.insecure, "--insecure cannot be used with --secure, --join or --authority-key"),
        (
            peer_urls.iter().any(|url| address::scheme(url) == Ok(Some(Scheme::Plain))),
            "with --secure, peers need TLS; remove http:// from the peer addresses",
        ),
        (
            options.peer_tls != no_tls,
            "--secure makes the peer certificates; remove the --peer-* flags",
        ),
        (
            options.client_tls.identity.is_none() && options.client_tls != no_tls,
            "with --secure, --auto-tls is not needed, and --client-ca requires --cert",
        ),
        (
            lifetime.is_some_and(|own| !(MIN_LIFETIME..=MAX_LIFETIME).contains(&own)),
            "--cert-lifetime must be from 5s to 3650d",
        ),
        (
            joins && options.name == DEFAULT_NAME && given.value(&NAME).is_none(),
            "--join requires a --name that no other member has",
        ),
        (
            options.advertised_peer_urls().is_empty()
                && options.listen_peer.iter().any(is_wildcard),
            "--listen-peer has a wildcard address, so the other nodes need --advertise-peer",
        ),
    ];
    conflicts.into_iter().find_map(|(applies, why)| applies.then_some(why))
}

fn check_ports(options: &ServerOptions, extra: &ExtraOptions) -> Result<(), ConfigError> {
    let Some(ports) = extra.settings.value(&CLIENT_CERT_PORTS).filter(|ports| ports != "none")
    else {
        return Ok(());
    };
    let listeners = crate::config::listeners::certified_listeners(&extra.settings);
    let mut known = vec!["client", "metrics"];
    known.extend(extra.protocols.iter().filter_map(port_name));
    let mut of_ports =
        address::entries(&ports).filter(|port| !listeners.iter().any(|name| name == port));
    let why = match of_ports.find(|port| !known.contains(port)) {
        Some(port) => format!("has no port `{port}`; use none, or some of {}", known.join(",")),
        None if options.client_tls.demands_certificates() => return Ok(()),
        None => "requires --client-ca, or --secure without --cert".to_owned(),
    };
    Err(ConfigError::Invalid(format!("--client-cert-ports {why}")))
}

/// Certificates count in whole seconds.
const MIN_LIFETIME: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use crate::Builder;

    #[test]
    fn a_secure_node_has_no_peer_address_without_tls() {
        for flag in ["--listen-peer", "--advertise-peer"] {
            let is_valid = |url: &str| {
                Builder::standalone()
                    .args(["server", "--secure", flag, url])
                    .unwrap()
                    .into_options()
                    .is_ok()
            };
            let urls = ["127.0.0.1:1", "https://127.0.0.1:1", "http://127.0.0.1:1"];
            assert_eq!(urls.map(is_valid), [true, true, false]);
        }
    }
}
