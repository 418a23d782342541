//! [`Peer`]: the addresses of another site, and the credentials for it.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use synod_base::address::{self, Scheme};
use synod_client::tls::{Tls, Trust, authorities, certified_key};
use synod_net::expiry::Certificate;
use synod_redis::sites::SiteError;

use crate::message::refused;

/// How to dial a site. It is not `Debug`, because it contains secrets.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Peer {
    /// Of its nodes' client ports.
    pub urls: Vec<String>,
    /// A user and its password.
    pub login: Option<(String, String)>,
    /// CA certificates in PEM. The default is the system's.
    pub authorities: Option<String>,
    /// A client certificate and its private key, in PEM.
    pub identity: Option<(String, String)>,
    /// Allows plain HTTP beyond loopback.
    pub insecure: bool,
}

impl Peer {
    pub(crate) fn validate(&self) -> Result<(), SiteError> {
        if !(1..=MAX_URLS).contains(&self.urls.len()) {
            return Err(refused(format!("a link needs 1 to {MAX_URLS} URLs")));
        } else if self.login.as_ref().is_some_and(|(user, _)| user.contains(':')) {
            return Err(refused("the name of a link's user must not contain a colon"));
        }
        self.urls.iter().try_for_each(|url| self.validate_url(url))
    }

    fn validate_url(&self, url: &str) -> Result<(), SiteError> {
        if url.contains('@') {
            return Err(refused("a URL must not contain credentials; use --remote-user"));
        }
        let invalid = |error| refused(format!("invalid URL {url}: {error}"));
        let host_and_port = address::check(url).map_err(invalid)?;
        let scheme = address::scheme(url).map_err(invalid)?;
        if scheme.map_or(self.has_certificates(), |scheme| scheme == Scheme::Tls) {
            Ok(())
        } else if self.has_certificates() {
            Err(refused(format!("{url} would not use the given certificates; use https://")))
        } else if self.insecure || is_loopback(host_and_port) {
            Ok(())
        } else {
            let risk = "would carry keys and passwords unencrypted";
            Err(refused(format!("{url} {risk}; use https://, or allow this with --insecure")))
        }
    }

    /// `None` leaves the choice to each URL's scheme.
    pub(crate) fn tls(&self) -> Result<Option<Tls>, SiteError> {
        let build = || {
            let trusted = self.authorities.as_ref().map(|pem| authorities(pem.as_bytes()));
            let identity = self.identity.as_ref();
            let identity = identity.map(|(pem, key)| certified_key(pem.as_bytes(), key.as_bytes()));
            let trust = trusted.transpose()?.map_or(Trust::System, Trust::Authorities);
            Tls::new(&trust, identity.transpose()?)
        };
        let tls = self.has_certificates().then(build).transpose();
        tls.map_err(|error| refused(format!("cannot use the link's certificates: {error}")))
    }

    pub(crate) fn certificates(&self, site: &str) -> Vec<Certificate> {
        let own = self.identity.as_ref().map(|(pem, _)| ("site", pem));
        let all = own.into_iter().chain(self.authorities.as_ref().map(|pem| ("site-ca", pem)));
        all.map(|(kind, pem)| Certificate::from_pem(&format!("{kind}/{site}"), pem.as_bytes()))
            .collect()
    }

    fn has_certificates(&self) -> bool {
        self.authorities.is_some() || self.identity.is_some()
    }
}

/// Names are not resolved, because they may resolve differently later or on another node.
fn is_loopback(host_and_port: &str) -> bool {
    let host = host_and_port.rsplit_once(':').map_or(host_and_port, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.is_loopback())
}

const MAX_URLS: usize = 16;
