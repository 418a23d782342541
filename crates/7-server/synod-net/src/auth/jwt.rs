//! JSON web tokens with etcd's claims. They are signed with the operator's key, so other systems can
//! issue them too.

use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use synod_state::auth::AuthRevision;

use super::keys::{KeyError, Keys};
use super::tokens::Claims;

/// How users' tokens are signed by a key of the operator's.
#[derive(Clone, Debug)]
pub struct JwtOptions {
    /// As in JSON web tokens: `RS256`, `ES256`, `EdDSA`, `HS256`, ..
    pub sign_method: String,
    /// Signs; a node without it gives no tokens. A PEM file, or any for `HS..`.
    pub private_key: Option<PathBuf>,
    /// Checks: a public key or a certificate; not needed beside the private key.
    pub public_key: Option<PathBuf>,
    /// A token is good for so long.
    pub ttl: Duration,
}

/// What signs the tokens of this node, and how long one is good.
pub struct Signer {
    pub(super) keys: Keys,
    pub(super) ttl: Duration,
}

impl Signer {
    /// With the keys in these files; the error says what is wrong with them.
    pub fn load(options: &JwtOptions) -> Result<Self, KeyError> {
        let JwtOptions { sign_method, private_key, public_key, ttl } = options;
        let keys = Keys::load(sign_method, private_key.as_deref(), public_key.as_deref())?;
        Ok(Signer { keys, ttl: *ttl })
    }
}

/// A token; `None` if this node has only the public key.
pub(super) fn sign(keys: &Keys, claims: &Claims, expires_at: u64) -> Option<String> {
    let header = json!({ "alg": keys.method, "typ": "JWT" }).to_string();
    let Claims { name, proved_at, .. } = claims;
    let body = json!({ "username": name, "revision": proved_at.0, "exp": expires_at }).to_string();
    let payload = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(body));
    let signature = keys.sign(payload.as_bytes())?;
    Some(format!("{payload}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

/// What a token says and when it ends, if the key has signed it and it has not ended.
pub(super) fn read(keys: &Keys, token: &str, now: u64) -> Option<(Claims, u64)> {
    let (payload, signature) = token.rsplit_once('.')?;
    let (header, body) = payload.split_once('.')?;
    let part = |text: &str| -> Option<Value> {
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()
    };
    // Whoever may choose the method could choose one that proves nothing.
    if part(header)?.get("alg")? != keys.method {
        return None;
    }
    if !keys.verify(payload.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).ok()?) {
        return None;
    }
    let body = part(body)?;
    let expires_at = body.get("exp")?.as_f64()? as u64;
    let not_before = body.get("nbf").and_then(Value::as_f64).unwrap_or(0.0) as u64;
    if expires_at <= now || now < not_before {
        return None;
    }
    let name = body.get("username")?.as_str()?.to_owned();
    let proved_at = AuthRevision(body.get("revision")?.as_f64()? as u64);
    Some((Claims { name, proved_at, issued_at: now }, expires_at))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn claims() -> Claims {
        Claims { name: "ann".to_owned(), proved_at: AuthRevision(7), issued_at: 1_000 }
    }

    fn keys(folder: &Path, method: &str, file: &[u8]) -> Result<Keys, KeyError> {
        let path = folder.join("key");
        std::fs::write(&path, file).unwrap();
        Keys::load(method, Some(&path), None)
    }

    #[test]
    fn a_token_of_another_key_or_method_or_time_is_none() {
        let folder = tempfile::tempdir().unwrap();
        let [ours, theirs, weaker] = [("HS256", "ours"), ("HS256", "theirs"), ("HS384", "ours")]
            .map(|(method, key)| keys(folder.path(), method, key.as_bytes()).unwrap());
        let token = sign(&ours, &claims(), 2_000).unwrap();
        assert_eq!(read(&ours, &token, 1_000), Some((claims(), 2_000)));
        assert_eq!(read(&ours, &token, 2_000), None);
        assert_eq!(read(&theirs, &token, 1_000), None);
        assert_eq!(read(&weaker, &token, 1_000), None);
        for odd in ["", "..", "a.b.c", "e30.e30."] {
            assert_eq!(read(&ours, odd, 1_000), None, "{odd}");
        }
    }

    #[test]
    fn a_key_signs_and_its_public_half_checks() {
        let folder = tempfile::tempdir().unwrap();
        let rng = ring::rand::SystemRandom::new();
        let ecdsa = ring::signature::EcdsaKeyPair::generate_pkcs8(
            &ring::signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            &rng,
        );
        let ed25519 = ring::signature::Ed25519KeyPair::generate_pkcs8(&rng);
        for (method, pkcs8) in [("ES256", ecdsa.unwrap()), ("EdDSA", ed25519.unwrap())] {
            let text = base64::engine::general_purpose::STANDARD.encode(pkcs8.as_ref());
            let pem = format!("-----BEGIN PRIVATE KEY-----\n{text}\n-----END PRIVATE KEY-----\n");
            let keys = keys(folder.path(), method, pem.as_bytes()).unwrap();
            let token = sign(&keys, &claims(), 2_000).unwrap();
            assert_eq!(read(&keys, &token, 1_000), Some((claims(), 2_000)), "{method}");
        }
    }

    #[test]
    fn a_file_that_is_no_key_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let refused = keys(folder.path(), "RS256", b"not a key").err().unwrap().to_string();
        assert!(refused.contains("key is not a valid PEM file"), "{refused}");
        assert!(keys(folder.path(), "none", b"").err().unwrap().to_string().contains("HS256"));
    }
}
