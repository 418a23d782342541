//! X.509 version 1 client certificates and revocation lists (CRLs), which OpenSSL 3.0 makes by
//! default.
//!
//! webpki parses only version 3 certificates, and version 2 CRLs that have extensions. The older
//! forms mean the same as a newer one without extensions, so they are re-encoded ("upgraded") and
//! webpki makes all its usual checks: issuer, chain, validity period and revocation. The issuer
//! signed the original encoding, so the signature algorithms of [`provider`] undo the upgrade
//! before they verify.
//!
//! The upgrade adds nothing that grants a right. A certificate without extensions cannot act as an
//! intermediate CA, and is valid for no host name.

use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, CertificateRevocationListDer, InvalidSignature,
    SignatureVerificationAlgorithm,
};

/// A version 1 certificate re-encoded as version 3; any other input unchanged. Its signature
/// verifies only with [`provider`], and it must not be sent to a peer.
#[must_use]
pub fn upgrade_certificate<'a>(certificate: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    let upgraded = split_signed(certificate)
        .filter(|(fields, _)| tags(fields).is_some_and(|tags| tags == CERTIFICATE_FIELDS))
        .map(|(fields, signature)| sequence(&[&sequence(&[VERSION_3, fields]), signature]));
    upgraded.map_or_else(|| CertificateDer::from(&certificate[..]), CertificateDer::from)
}

/// A CRL without extensions re-encoded as version 2 with a CRL number; any other input unchanged.
/// Its signature verifies only with [`provider`].
#[must_use]
pub fn upgrade_crl(crl: CertificateRevocationListDer<'_>) -> CertificateRevocationListDer<'_> {
    let upgraded = split_signed(&crl).and_then(|(fields, signature)| {
        let tags = tags(fields).filter(|tags| !tags.contains(&CRL_EXTENSIONS))?;
        // OpenSSL writes version 2 without extensions if only the entries have some.
        let version: &[u8] = if tags.first() == Some(&INTEGER) { &[] } else { VERSION_2 };
        Some(sequence(&[&sequence(&[version, fields, CRL_NUMBER]), signature]))
    });
    upgraded.map_or(crl, CertificateRevocationListDer::from)
}

/// [`super::provider`], which also verifies the issuer's signature on upgraded certificates and
/// CRLs. Handshake signatures are verified as usual.
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    static ALGORITHMS: LazyLock<Vec<UndoingUpgrade>> = LazyLock::new(|| {
        let all = super::provider().signature_verification_algorithms.all;
        all.iter().copied().map(UndoingUpgrade).collect()
    });
    static REFERENCES: LazyLock<Vec<&dyn SignatureVerificationAlgorithm>> = LazyLock::new(|| {
        ALGORITHMS.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect()
    });
    let mut provider = CryptoProvider::clone(&super::provider());
    provider.signature_verification_algorithms.all = REFERENCES.as_slice();
    Arc::new(provider)
}

/// An algorithm that accepts a signature over the message, or over the encoding it was upgraded
/// from.
#[derive(Debug)]
struct UndoingUpgrade(&'static dyn SignatureVerificationAlgorithm);

impl SignatureVerificationAlgorithm for UndoingUpgrade {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let is_signed =
            |message: &[u8]| self.0.verify_signature(public_key, message, signature).is_ok();
        if originals(message).into_iter().any(|fields| is_signed(&sequence(&[fields]))) {
            return Ok(());
        }
        self.0.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

/// The fields of every certificate or CRL whose upgrade has this signed part.
fn originals(signed_part: &[u8]) -> Vec<&[u8]> {
    let Some((SEQUENCE, fields, [])) = element(signed_part) else { return Vec::new() };
    if let Some(fields) = fields.strip_prefix(VERSION_3) {
        let is_upgraded = tags(fields).is_some_and(|tags| tags == CERTIFICATE_FIELDS);
        return if is_upgraded { vec![fields] } else { Vec::new() };
    }
    let Some(version_2) = fields.strip_suffix(CRL_NUMBER) else { return Vec::new() };
    version_2.strip_prefix(VERSION_2).map_or_else(Vec::new, |version_1| vec![version_1, version_2])
}

/// The signed fields of a certificate or CRL, and the algorithm and signature that follow them.
fn split_signed(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (SEQUENCE, content, []) = element(der)? else { return None };
    let (SEQUENCE, fields, signature) = element(content)? else { return None };
    Some((fields, signature))
}

/// The tags of consecutive DER elements.
fn tags(mut elements: &[u8]) -> Option<Vec<u8>> {
    let mut tags = Vec::new();
    while !elements.is_empty() {
        let (tag, _, rest) = element(elements)?;
        tags.push(tag);
        elements = rest;
    }
    Some(tags)
}

/// The tag and content of the first DER element, and the bytes after it.
fn element(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&[tag, first], rest) = der.split_first_chunk()?;
    let (length, rest) = match first {
        ..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (length, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (length.iter().fold(0, |length, &byte| length << 8 | usize::from(byte)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((tag, content, rest))
}

/// A DER sequence whose content is these parts.
fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut der = vec![SEQUENCE];
    if length < 0x80 {
        der.push(length as u8);
    } else {
        let digits = &length.to_be_bytes()[length.leading_zeros() as usize / 8..];
        der.push(0x80 | digits.len() as u8);
        der.extend_from_slice(digits);
    }
    parts.iter().for_each(|part| der.extend_from_slice(part));
    der
}

const INTEGER: u8 = 0x02;
const SEQUENCE: u8 = 0x30;
const CRL_EXTENSIONS: u8 = 0xa0;

/// Serial number, signature algorithm, issuer, validity, subject and public key (RFC 5280, 4.1).
const CERTIFICATE_FIELDS: [u8; 6] = [INTEGER, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE, SEQUENCE];

/// The version field of a certificate.
const VERSION_3: &[u8] = b"\xa0\x03\x02\x01\x02";

/// The version field of a CRL (RFC 5280, 5.1).
const VERSION_2: &[u8] = b"\x02\x01\x01";

/// CRL extensions with only the CRL number (2.5.29.20) 0, which webpki ignores.
const CRL_NUMBER: &[u8] = b"\xa0\x0e\x30\x0c\x30\x0a\x06\x03\x55\x1d\x14\x04\x03\x02\x01\x00";
