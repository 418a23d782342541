//! Loads the keys that sign and verify JSON web tokens, from files as `openssl` writes them.

use std::path::{Path, PathBuf};

use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, RsaEncoding, RsaKeyPair,
    UnparsedPublicKey, VerificationAlgorithm,
};
use ring::{hmac, signature::KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::{PemObject, SectionKind};
use webpki::EndEntityCert;

use crate::der::{BIT_STRING, SEQUENCE, value};

/// Why the keys for JSON web tokens cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("unknown token signing method `{method}`; supported methods: {}", supported.join(", "))]
    UnknownMethod { method: String, supported: Vec<&'static str> },
    #[error("{path}: {source}")]
    Unreadable { path: PathBuf, source: std::io::Error },
    #[error("{method} requires a private key")]
    NoPrivateKey { method: &'static str },
    #[error("{method} requires a private key or a public key")]
    NoKey { method: &'static str },
    #[error("the private key does not match the public key")]
    Mismatch,
    #[error(
        "{path} is an EC key in SEC1 format; convert it to PKCS#8 with: openssl pkcs8 -topk8 \
         -nocrypt -in {path}"
    )]
    Sec1 { path: PathBuf },
    #[error("{path}: no public key found in the file")]
    NoPublicKey { path: PathBuf },
    #[error("{path} is not a valid PEM file: {reason}")]
    InvalidPem { path: PathBuf, reason: rustls::pki_types::pem::Error },
    #[error("{path}: not a valid private key for this signing method: {reason}")]
    InvalidKey { path: PathBuf, reason: ring::error::KeyRejected },
}

/// A way to sign, by its name in JSON web tokens.
struct Method {
    name: &'static str,
    kind: Kind,
}

enum Kind {
    Hmac(hmac::Algorithm),
    Rsa(&'static dyn RsaEncoding, &'static dyn VerificationAlgorithm),
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static dyn VerificationAlgorithm),
    Ed25519,
}

const METHODS: &[Method] = &[
    Method { name: "HS256", kind: Kind::Hmac(hmac::HMAC_SHA256) },
    Method { name: "HS384", kind: Kind::Hmac(hmac::HMAC_SHA384) },
    Method { name: "HS512", kind: Kind::Hmac(hmac::HMAC_SHA512) },
    Method {
        name: "RS256",
        kind: Kind::Rsa(&signature::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_2048_8192_SHA256),
    },
    Method {
        name: "RS384",
        kind: Kind::Rsa(&signature::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_2048_8192_SHA384),
    },
    Method {
        name: "RS512",
        kind: Kind::Rsa(&signature::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_2048_8192_SHA512),
    },
    Method {
        name: "PS256",
        kind: Kind::Rsa(&signature::RSA_PSS_SHA256, &signature::RSA_PSS_2048_8192_SHA256),
    },
    Method {
        name: "PS384",
        kind: Kind::Rsa(&signature::RSA_PSS_SHA384, &signature::RSA_PSS_2048_8192_SHA384),
    },
    Method {
        name: "PS512",
        kind: Kind::Rsa(&signature::RSA_PSS_SHA512, &signature::RSA_PSS_2048_8192_SHA512),
    },
    Method {
        name: "ES256",
        kind: Kind::Ecdsa(
            &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            &signature::ECDSA_P256_SHA256_FIXED,
        ),
    },
    Method {
        name: "ES384",
        kind: Kind::Ecdsa(
            &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
            &signature::ECDSA_P384_SHA384_FIXED,
        ),
    },
    Method { name: "EdDSA", kind: Kind::Ed25519 },
];

/// Signs, if it has the private key, and checks.
pub(super) struct Keys {
    /// How, as tokens name it.
    pub method: &'static str,
    signer: Signer,
    verifier: Option<UnparsedPublicKey<Vec<u8>>>,
}

enum Signer {
    Hmac(hmac::Key),
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
    /// Only the public key is here: others give the tokens.
    None,
}

impl Keys {
    /// Of these files; the error says what is wrong with them.
    pub(super) fn load(
        method: &str,
        private: Option<&Path>,
        public: Option<&Path>,
    ) -> Result<Self, KeyError> {
        let Some(Method { name, kind }) = METHODS.iter().find(|known| known.name == method) else {
            let names: Vec<_> = METHODS.iter().map(|known| known.name).collect();
            return Err(KeyError::UnknownMethod { method: method.to_owned(), supported: names });
        };
        let read = |path: &Path| {
            std::fs::read(path).map_err(|source| KeyError::Unreadable { path: path.into(), source })
        };
        let (signer, own, check): (_, Option<Vec<u8>>, &'static dyn VerificationAlgorithm) =
            match (kind, private) {
                (Kind::Hmac(algorithm), Some(path)) => {
                    let key = hmac::Key::new(*algorithm, &read(path)?);
                    return Ok(Keys { method: name, signer: Signer::Hmac(key), verifier: None });
                }
                (Kind::Hmac(_), None) => return Err(KeyError::NoPrivateKey { method: name }),
                (Kind::Rsa(encoding, check), Some(path)) => {
                    let pair = rsa_pair(path, &read(path)?)?;
                    let own = pair.public_key().as_ref().to_vec();
                    (Signer::Rsa(pair, *encoding), Some(own), *check)
                }
                (Kind::Ecdsa(algorithm, check), Some(path)) => {
                    let pair = ecdsa_pair(algorithm, path, &read(path)?)?;
                    let own = pair.public_key().as_ref().to_vec();
                    (Signer::Ecdsa(pair), Some(own), *check)
                }
                (Kind::Ed25519, Some(path)) => {
                    let (_, der) = section(path, &read(path)?)?;
                    let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&der)
                        .map_err(|error| invalid_key(path, &error))?;
                    let own = pair.public_key().as_ref().to_vec();
                    (Signer::Ed25519(pair), Some(own), &signature::ED25519)
                }
                (Kind::Rsa(_, check) | Kind::Ecdsa(_, check), None) => (Signer::None, None, *check),
                (Kind::Ed25519, None) => (Signer::None, None, &signature::ED25519),
            };
        let given = match public {
            Some(path) => Some(public_key(path, &read(path)?)?),
            None => None,
        };
        let public = match (own, given) {
            (Some(own), Some(given)) if own != given => {
                return Err(KeyError::Mismatch);
            }
            (Some(key), _) | (None, Some(key)) => key,
            (None, None) => return Err(KeyError::NoKey { method: name }),
        };
        let verifier = Some(UnparsedPublicKey::new(check, public));
        Ok(Keys { method: name, signer, verifier })
    }

    /// The signature; `None` without a private key.
    pub(super) fn sign(&self, payload: &[u8]) -> Option<Vec<u8>> {
        let rng = SystemRandom::new();
        match &self.signer {
            Signer::Hmac(key) => Some(hmac::sign(key, payload).as_ref().to_vec()),
            Signer::Rsa(pair, encoding) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(*encoding, &rng, payload, &mut signature).ok()?;
                Some(signature)
            }
            Signer::Ecdsa(pair) => Some(pair.sign(&rng, payload).ok()?.as_ref().to_vec()),
            Signer::Ed25519(pair) => Some(pair.sign(payload).as_ref().to_vec()),
            Signer::None => None,
        }
    }

    /// Whether this key has signed that.
    pub(super) fn verify(&self, payload: &[u8], signature: &[u8]) -> bool {
        match (&self.signer, &self.verifier) {
            (Signer::Hmac(key), _) => hmac::verify(key, payload, signature).is_ok(),
            (_, Some(verifier)) => verifier.verify(payload, signature).is_ok(),
            (_, None) => false,
        }
    }
}

fn rsa_pair(path: &Path, file: &[u8]) -> Result<RsaKeyPair, KeyError> {
    let pair = match section(path, file)? {
        (SectionKind::RsaPrivateKey, der) => RsaKeyPair::from_der(&der),
        (_, der) => RsaKeyPair::from_pkcs8(&der),
    };
    pair.map_err(|error| invalid_key(path, &error))
}

fn ecdsa_pair(
    algorithm: &'static EcdsaSigningAlgorithm,
    path: &Path,
    file: &[u8],
) -> Result<EcdsaKeyPair, KeyError> {
    let rng = SystemRandom::new();
    let pair = match section(path, file)? {
        (SectionKind::EcPrivateKey, _) => {
            return Err(KeyError::Sec1 { path: path.into() });
        }
        (_, der) => EcdsaKeyPair::from_pkcs8(algorithm, &der, &rng),
    };
    pair.map_err(|error| invalid_key(path, &error))
}

/// From a public key or a certificate: the bits that are the key itself.
fn public_key(path: &Path, file: &[u8]) -> Result<Vec<u8>, KeyError> {
    let (kind, der) = section(path, file)?;
    let key = match kind {
        SectionKind::Certificate => key_in_certificate(&der),
        _ => key_bits(&der),
    };
    key.ok_or_else(|| KeyError::NoPublicKey { path: path.into() })
}

fn section(path: &Path, file: &[u8]) -> Result<(SectionKind, Vec<u8>), KeyError> {
    <(SectionKind, Vec<u8>)>::from_pem_slice(file)
        .map_err(|reason| KeyError::InvalidPem { path: path.into(), reason })
}

fn invalid_key(path: &Path, error: &ring::error::KeyRejected) -> KeyError {
    KeyError::InvalidKey { path: path.into(), reason: *error }
}

fn key_in_certificate(certificate: &[u8]) -> Option<Vec<u8>> {
    let certificate = CertificateDer::from(certificate);
    let certificate = synod_client::tls::version1::upgrade_certificate(&certificate);
    let certificate = EndEntityCert::try_from(&certificate).ok()?;
    key_bits(&certificate.subject_public_key_info())
}

/// The bits of a `SubjectPublicKeyInfo`, which says first of what kind they are.
fn key_bits(info: &[u8]) -> Option<Vec<u8>> {
    let (info, _) = value(info, SEQUENCE)?;
    let (_, rest) = value(info, SEQUENCE)?;
    let (bits, _) = value(rest, BIT_STRING)?;
    bits.get(1..).map(<[u8]>::to_vec)
}
