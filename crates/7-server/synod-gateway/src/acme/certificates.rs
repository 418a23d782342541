//! The certificates and challenges that a gateway serves. Both are in memory, so no client causes a request
//! to the store or to the CA.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use rustls::sign::CertifiedKey;
use serde_json::json;
use sha2::{Digest, Sha256};
use synod_base::lock;
use synod_base::readable::hex;
use synod_client::Remote;
use synod_client::mirror::Mirror;
use synod_client::tls::{Tls, certified_key};
use synod_net::expiry::{Certificate, validity};
use synod_net::tls::NamedCertificates;
use synod_request::kv::KeyRange;
use synod_routing::key_api::{ACME_PREFIX, ACME_SECRETS_PATH, AcmeSecret};
use tokio::time::timeout;

use super::records::{AcmeKeys, CERTIFICATES, CHALLENGES, CertificateStatus};
use crate::key_service::{KeyError, KeyService, until_answered};

/// Which certificates to get, and from which CA. Using it accepts the CA's terms of service.
pub struct AcmeOptions {
    pub directory: String,
    /// Lowercase.
    pub domains: Vec<String>,
    pub email: Option<String>,
    /// For connections to the CA.
    pub tls: Tls,
    pub keys: Box<dyn KeyService>,
    pub kv: Remote,
}

/// A gateway's automatic certificates.
pub struct Acme {
    pub(super) options: AcmeOptions,
    pub(super) records: Mirror<AcmeKeys>,
    /// Only one domain of a gateway waits for the cluster's lock.
    pub(super) ordering: tokio::sync::Mutex<()>,
    certificates: Mutex<BTreeMap<String, Arc<CertifiedKey>>>,
}

impl Acme {
    /// Waits for the cluster, and loads the certificates that it has.
    pub async fn open(options: AcmeOptions) -> Result<Arc<Acme>, KeyError> {
        let open = || async {
            let opened = Mirror::open(&options.kv, KeyRange::prefix(ACME_PREFIX)).await;
            opened.map_err(|error| KeyError::reading(ACME_PREFIX, &error))
        };
        let records = until_answered(open).await?;
        let acme =
            Acme { options, records, ordering: Default::default(), certificates: Mutex::default() };
        for domain in &acme.options.domains {
            acme.load(domain).await?;
        }
        Ok(Arc::new(acme))
    }

    /// For each domain, the certificate that this gateway serves, and the error of the last order.
    pub(crate) fn certificates(&self) -> Vec<Certificate> {
        let of_domain = |domain: &String| {
            let key = format!("{CERTIFICATES}{}", self.name_of(domain));
            let status =
                CertificateStatus::decode(self.records.read(|keys| keys.get(&key)).as_ref());
            let valid = self.get(domain).and_then(|served| validity(served.cert.first()?));
            Certificate { name: format!("acme/{domain}"), valid, error: status.error }
        };
        BTreeSet::from_iter(&self.options.domains).into_iter().map(of_domain).collect()
    }

    /// The token, if this is the path of a challenge.
    pub(crate) fn token_in(path: &str) -> Option<&str> {
        path.strip_prefix("/.well-known/acme-challenge/")
    }

    /// The CA's request can overtake this gateway's watch, so an unknown token is waited for.
    pub(crate) async fn key_authorization(&self, token: &str) -> Option<Bytes> {
        let key = format!("{CHALLENGES}{token}");
        timeout(CHALLENGE_WAIT, self.records.wait_for(|keys| keys.get(&key))).await.ok()
    }

    /// Serves the stored certificate, if there is a usable one, and returns when it is valid.
    pub(super) async fn load(&self, domain: &str) -> Result<Option<Range<Duration>>, KeyError> {
        let stored = self.secret(&self.name_of(domain), None).await?;
        let Some((certified, valid)) = stored.as_deref().and_then(parse) else { return Ok(None) };
        lock(&self.certificates).insert(domain.to_owned(), certified);
        Ok(Some(valid))
    }

    /// Reads a secret, or replaces it with `value`.
    pub(super) async fn secret(
        &self,
        name: &str,
        value: Option<String>,
    ) -> Result<Option<String>, KeyError> {
        let request = json!(AcmeSecret { name: name.to_owned(), value });
        let answer =
            until_answered(|| self.options.keys.post(ACME_SECRETS_PATH, request.clone())).await?;
        Ok(serde_json::from_value::<AcmeSecret>(answer).map_err(KeyError::unusable)?.value)
    }

    /// Each CA has its own names, so that a test CA's certificate is not served after a change of the URL.
    pub(super) fn name_of(&self, subject: &str) -> String {
        format!("{subject}/{}", hex(&Sha256::digest(&self.options.directory)[..8]))
    }
}

/// Takes a chain and its key in one text.
pub(super) fn parse(pem: &str) -> Option<(Arc<CertifiedKey>, Range<Duration>)> {
    let certified = certified_key(pem.as_bytes(), pem.as_bytes()).ok()?;
    let valid = validity(certified.cert.first()?)?;
    Some((certified, valid))
}

impl NamedCertificates for Acme {
    fn get(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        lock(&self.certificates).get(host).cloned()
    }
}

impl fmt::Debug for Acme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Acme")
    }
}

const CHALLENGE_WAIT: Duration = Duration::from_secs(3);
