//! The mesh's certificate authority. `synod_routing::mesh::roots` decides which roots are in use, and this
//! file makes their certificates and those of services, which are X.509 SVIDs.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use axum::http::StatusCode;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber,
    SignatureAlgorithm,
};
use ring::rand::{SystemRandom, generate};
use rustls::pki_types::DnsName;
use serde::{Deserialize, Serialize};
use synod_protocol::objects::ObjectError;
use synod_routing::key_api::IssuedIdentity;
use synod_routing::mesh::names::spiffe_id;
use synod_routing::mesh::roots::{Root, Roots};

/// Times are Unix time in seconds.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Authority {
    pub trust_domain: String,
    pub roots: Roots,
    /// That of the signing root, as PEM. A rotation discards the previous one.
    key: String,
    /// By the team that their names start with, the time after which all identities have expired. An
    /// identity has only a name, so until then it would be valid for a new team too. It came with format 6.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    teams: BTreeMap<String, u64>,
}

/// An uncompressed point of P-256.
pub(super) struct PublicKey(pub [u8; 65]);

impl Default for Authority {
    fn default() -> Self {
        Authority {
            trust_domain: "synod.internal".into(),
            roots: Roots::default(),
            key: String::new(),
            teams: BTreeMap::new(),
        }
    }
}

impl Authority {
    /// Creates the first root, or the next.
    pub fn rotate(&mut self, now: u64, revoke: bool) -> Result<(), ObjectError> {
        let (root, key) = self.next_root(now).map_err(cannot_sign)?;
        self.roots
            .rotate(root, revoke)
            .map_err(|error| ObjectError::conflict(error.to_string()))?;
        self.key = key.serialize_pem();
        if revoke {
            self.teams.clear();
        }
        Ok(())
    }

    /// Accounts for an identity with a team's prefix. It reserves a little more, so that most identities
    /// need no write.
    pub fn reserve_team(
        &mut self,
        team: &str,
        now: u64,
        ttl_seconds: u64,
    ) -> Result<(), ObjectError> {
        let expires_at = now + ttl_seconds;
        if self.teams.get(team).is_some_and(|until| *until >= expires_at) {
            return Ok(());
        }
        self.teams.retain(|_, until| *until >= now);
        self.teams.insert(team.into(), expires_at + ttl_seconds / 24);
        if self.teams.len() > MAX_TEAM_PREFIXES {
            let why = format!("{MAX_TEAM_PREFIXES} other prefixes NAME-- have valid identities");
            return Err(ObjectError::conflict(why));
        }
        Ok(())
    }

    /// How long an identity with this team's prefix may still be valid. `None` if none is.
    pub fn validity_of_team(&self, team: &str, now: u64) -> Option<Duration> {
        let seconds = self.teams.get(team)?.checked_sub(now)?;
        // A certificate is valid during its last second.
        Some(Duration::from_secs(seconds + 1))
    }

    pub fn issue(
        &mut self,
        service: &str,
        key: &PublicKey,
        now: u64,
        ttl_seconds: u64,
    ) -> Result<IssuedIdentity, ObjectError> {
        if self.roots.signing().is_none_or(|root| now > root.created_at + ROOT_SECONDS / 2) {
            self.rotate(now, false)?;
        }
        let expires_at = self.roots.reserve(now, ttl_seconds);
        let own = parameters(spiffe_id(&self.trust_domain, service), now, expires_at);
        let mut own = own.map_err(cannot_sign)?;
        // For clients that can only verify a host name.
        if let Ok(host) = DnsName::try_from(format!("{service}.{}", self.trust_domain)) {
            own.subject_alt_names.extend(host.as_ref().try_into().map(SanType::DnsName));
        }
        own.is_ca = IsCa::ExplicitNoCa;
        own.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        own.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let mut chain = self.sign(&own, key).map_err(cannot_sign)?;
        chain.extend(self.roots.chain(now));
        Ok(IssuedIdentity {
            trust_domain: self.trust_domain.clone(),
            chain,
            roots: self.roots.trusted(now).map(|root| root.certificate.as_str()).collect(),
            renew_after_seconds: self.roots.renew_after_seconds(now, ttl_seconds),
        })
    }

    fn next_root(&self, now: u64) -> Result<(Root, KeyPair), rcgen::Error> {
        let number = self.roots.signing().map_or(1, |root| root.number + 1);
        let (own, key) =
            (self.root_parameters(number, now)?, KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?);
        let (certificate, cross_certificate) =
            (own.self_signed(&key)?.pem(), self.sign(&own, &key)?);
        Ok((Root { number, created_at: now, needed_until: 0, certificate, cross_certificate }, key))
    }

    /// The result is empty if there is no root yet.
    fn sign(
        &self,
        subject: &CertificateParams,
        key: &impl PublicKeyData,
    ) -> Result<String, rcgen::Error> {
        let Some(root) = self.roots.signing() else { return Ok(String::new()) };
        let issuer = self.root_parameters(root.number, root.created_at)?;
        Ok(subject.signed_by(key, &Issuer::new(issuer, KeyPair::from_pem(&self.key)?))?.pem())
    }

    /// The name is part of the stored format: it must stay that of existing roots.
    fn root_parameters(&self, number: u64, now: u64) -> Result<CertificateParams, rcgen::Error> {
        let mut root =
            parameters(format!("spiffe://{}", self.trust_domain), now, now + ROOT_SECONDS)?;
        root.distinguished_name.push(DnType::CommonName, format!("Root {number}"));
        root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        root.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(root)
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

fn parameters(id: String, now: u64, expires_at: u64) -> Result<CertificateParams, rcgen::Error> {
    let serial =
        generate::<[u8; 16]>(&SystemRandom::new()).map_err(|_| rcgen::Error::RingUnspecified)?;
    let mut own = CertificateParams::default();
    own.serial_number = Some(SerialNumber::from_slice(&serial.expose()));
    own.distinguished_name = DistinguishedName::new();
    own.distinguished_name.push(DnType::OrganizationName, "Synod mesh");
    own.subject_alt_names = vec![SanType::URI(id.try_into()?)];
    own.use_authority_key_identifier_extension = true;
    own.not_before = (UNIX_EPOCH + Duration::from_secs(now) - MAX_CLOCK_SKEW).into();
    own.not_after = (UNIX_EPOCH + Duration::from_secs(expires_at)).into();
    Ok(own)
}

fn cannot_sign(error: rcgen::Error) -> ObjectError {
    ObjectError::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        format!("cannot sign a certificate: {error}"),
    )
}

/// This keeps the stored authority small. It is five times the limit on teams.
const MAX_TEAM_PREFIXES: usize = 10_000;
/// A root is rotated after half of this.
const ROOT_SECONDS: u64 = 10 * 365 * 24 * 3600;
/// A peer whose clock is this far behind accepts a new certificate.
const MAX_CLOCK_SKEW: Duration = Duration::from_hours(1);
