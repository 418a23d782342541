//! The authority's key, and the certificates and secrets that come from it.
//!
//! One key signs under two names. A verifier trusts a name together with a key, so a certificate of the
//! clients' CA does not open the peer port. Certificates have the extensions that OpenSSL's strict mode
//! requires, which is the default from Python 3.13 on.

use std::fmt;
use std::time::{Duration, SystemTime};

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SerialNumber, SignatureAlgorithm,
    SigningKey, date_time_ymd,
};
use ring::hmac;
use rustls::SignatureScheme;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::Signer;
use synod_base::readable::hex;
use synod_client::tls::{authorities, provider};
use synod_net::tls::GENERATION_PREFIX;

pub(crate) struct Authority {
    pub(super) key_pem: String,
    /// An uncompressed point of P-256.
    pub(super) public_key: [u8; 65],
    /// Derives root's first password and the secrets of join tokens.
    pub(super) secrets: hmac::Key,
    signer: Box<dyn Signer>,
}

#[derive(Clone, Copy)]
pub(super) enum Ca {
    Clients,
    Peers,
}

/// Both are PEM.
pub(super) struct Issued {
    pub certificate: String,
    pub key: String,
}

impl Authority {
    pub(super) fn generate() -> Result<Self, rcgen::Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Self::from_pem(key.serialize_pem().as_bytes()).ok_or(rcgen::Error::CouldNotParseKeyPair)
    }

    /// Unlike rcgen, rustls also reads the SEC1 form, which Helm generates.
    pub(crate) fn from_pem(pem: &[u8]) -> Option<Self> {
        let der = PrivateKeyDer::from_pem_slice(pem).ok()?;
        let secrets = hmac::Key::new(hmac::HMAC_SHA256, der.secret_der());
        let key = provider().key_provider.load_private_key(der).ok()?;
        let signer = key.choose_scheme(&[SignatureScheme::ECDSA_NISTP256_SHA256])?;
        let public_key = *key.public_key()?.last_chunk::<65>()?;
        let key_pem = String::from_utf8_lossy(pem).into_owned();
        Some(Authority { key_pem, public_key, secrets, signer })
    }

    /// Each call gives other bytes, but all have the same name and key, and so are interchangeable.
    pub(super) fn certificate(&self, ca: Ca) -> Result<String, rcgen::Error> {
        Ok(self.parameters(ca).self_signed(self)?.pem())
    }

    /// Whether a verifier can read the file, and finds this CA's name and key in it.
    pub(super) fn is_trusted_by(&self, ca: Ca, pem: &[u8]) -> bool {
        let anchor = |pem: &[u8]| authorities(pem).ok()?.roots().roots.first().cloned();
        let own = self.certificate(ca).ok().and_then(|own| anchor(own.as_bytes()));
        own.is_some() && own == anchor(pem)
    }

    /// A certificate without `user` admits a connection, but grants no rights. One with a user's name and
    /// generation is never a server certificate.
    pub(super) fn issue(
        &self,
        ca: Ca,
        user: Option<(&str, u32)>,
        hosts: &[String],
        lifetime: Duration,
    ) -> Result<Issued, rcgen::Error> {
        let mut own = CertificateParams::new(hosts.to_vec())?;
        own.distinguished_name = subject(user.map(|(name, _)| name));
        if let Some((_, generation @ 1..)) = user {
            let unit = format!("{GENERATION_PREFIX}{generation}");
            own.distinguished_name.push(DnType::OrganizationalUnitName, unit);
        }
        own.is_ca = IsCa::ExplicitNoCa;
        own.use_authority_key_identifier_extension = true;
        own.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        own.extended_key_usages = if hosts.is_empty() || user.is_some() {
            vec![ClientAuth]
        } else {
            vec![ServerAuth, ClientAuth]
        };
        let now = SystemTime::now();
        own.not_before = (now - MAX_CLOCK_SKEW).into();
        own.not_after = (now + lifetime).into();
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = own.signed_by(&key, &Issuer::new(self.parameters(ca), self))?.pem();
        Ok(Issued { certificate, key: key.serialize_pem() })
    }

    /// All nodes compute the same, so any of them can complete an interrupted set-up.
    pub(super) fn first_root_password(&self) -> String {
        hex(&hmac::sign(&self.secrets, b"root password").as_ref()[..16])
    }

    /// The names are part of the stored format: clients have them in their CA files.
    fn parameters(&self, ca: Ca) -> CertificateParams {
        let kind = match ca {
            Ca::Clients => "client",
            Ca::Peers => "peer",
        };
        let name = format!("Synod {kind} CA {}", hex(&self.public_key[1..9]));
        let mut own = CertificateParams::default();
        own.distinguished_name = subject(Some(&name));
        own.serial_number = Some(SerialNumber::from(fastrand::u64(1..)));
        own.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        own.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        own.not_before = date_time_ymd(2025, 1, 1);
        own.not_after = date_time_ymd(2125, 1, 1);
        own
    }
}

/// The peers' CA, for a node that knows only the public key. Nobody checks the signature of a trust anchor.
pub(super) fn peer_anchor(public_key: [u8; 65]) -> Result<String, rcgen::Error> {
    Authority { public_key, ..Authority::generate()? }.certificate(Ca::Peers)
}

fn subject(common_name: Option<&str>) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, "Synod");
    if let Some(common_name) = common_name {
        name.push(DnType::CommonName, common_name);
    }
    name
}

impl PublicKeyData for Authority {
    fn der_bytes(&self) -> &[u8] {
        &self.public_key
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl SigningKey for Authority {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RingUnspecified)
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authority")
    }
}

/// For certificates and join tokens.
pub(super) const MAX_LIFETIME: Duration = Duration::from_hours(3650 * 24);
/// A machine whose clock is this far behind accepts a new certificate.
const MAX_CLOCK_SKEW: Duration = Duration::from_hours(24);

#[cfg(test)]
mod tests {
    use rustls::pki_types::{CertificateDer, UnixTime};
    use rustls::server::WebPkiClientVerifier;
    use synod_client::tls::{Tls, Trust, WORKER_NAME, certified_key, server_name};

    use super::*;

    #[test]
    fn a_worker_does_not_pass_as_a_node_nor_a_user_as_a_worker() {
        let (own, other) = (Authority::generate().unwrap(), Authority::generate().unwrap());
        let trusted = authorities(own.certificate(Ca::Clients).unwrap().as_bytes()).unwrap();
        let trust = Trust::Authorities(trusted);
        let (verifier, names) = (trust.verifier().unwrap(), ["n1", WORKER_NAME].map(String::from));
        for (authority, user, hosts, expected) in [
            (&own, None, &names[..], [true, true]),
            (&own, Some("worker"), &names[..], [false, true]),
            (&own, Some(WORKER_NAME), &names[..0], [false, false]),
            (&other, Some("worker"), &names[..], [false, false]),
        ] {
            let user = user.map(|name| (name, 0));
            let issued = authority.issue(Ca::Clients, user, hosts, MAX_LIFETIME).unwrap();
            let key = certified_key(issued.certificate.as_bytes(), issued.key.as_bytes()).unwrap();
            let passes = names.each_ref().map(|name| {
                let name = server_name(name).unwrap();
                verifier.verify_server_cert(&key.cert[0], &[], &name, &[], UnixTime::now()).is_ok()
            });
            assert_eq!(passes, expected, "{user:?}");
            assert_eq!(Tls::new(&trust, Some(key)).unwrap().is_worker(), !hosts.is_empty());
        }
    }

    #[test]
    fn only_a_peer_certificate_of_the_same_key_passes_as_a_peer() {
        let (own, other) = (Authority::generate().unwrap(), Authority::generate().unwrap());
        for anchor in [own.certificate(Ca::Peers).unwrap(), peer_anchor(own.public_key).unwrap()] {
            let roots = authorities(anchor.as_bytes()).unwrap().roots();
            let verifier =
                WebPkiClientVerifier::builder_with_provider(roots, provider()).build().unwrap();
            let passes = |(authority, ca): (&Authority, Ca)| {
                let issued = authority.issue(ca, None, &[], Duration::from_hours(1)).unwrap();
                let der = CertificateDer::from_pem_slice(issued.certificate.as_bytes()).unwrap();
                verifier.verify_client_cert(&der, &[], UnixTime::now()).is_ok()
            };
            let issuers = [(&own, Ca::Peers), (&own, Ca::Clients), (&other, Ca::Peers)];
            assert_eq!(issuers.map(passes), [true, false, false]);
        }
    }
}
