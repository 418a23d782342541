//! Signature version 4. Every region is accepted, so that clients need not be told one.

use hyper::{HeaderMap, Method};
use ring::digest::{SHA256, digest};
use ring::hmac::{self, HMAC_SHA256};
use synod_base::readable::hex;

use super::ChunkSigner;
use super::claim::{MAX_SKEW_SECONDS, Proof, Signature, expired, mismatch, recent_time};
use crate::encoding::{decode, encode_component, encode_path, from_hex};
use crate::request::joined_values;
use crate::verifier::{PAYLOAD_HASH, UNSIGNED_PAYLOAD};
use crate::{Code, Request, Result, dates};

#[derive(Debug)]
pub(super) struct Fields<'a> {
    time: String,
    /// `DATE/REGION/s3/aws4_request`.
    scope: &'a str,
    signed_headers: Vec<&'a str>,
    payload_hash: &'a str,
    signature: &'a str,
}

pub(super) fn from_header<'a>(
    request: &'a Request,
    fields: &'a str,
    now_seconds: u64,
) -> Result<Signature<'a>> {
    let field = |name| fields.split(',').find_map(|field| field.trim().strip_prefix(name));
    let fields = ["Credential=", "SignedHeaders=", "Signature="].map(field);
    let missing = || Code::InvalidRequest.because(format!("the header {PAYLOAD_HASH} is missing"));
    let payload_hash = request.header(PAYLOAD_HASH).ok_or_else(missing)?;
    assemble(fields, recent_time(request, now_seconds)?, payload_hash)
        .ok_or_else(|| Code::AuthorizationHeaderMalformed.because(MALFORMED))
}

pub(super) fn from_query(request: &Request, now_seconds: u64) -> Result<Signature<'_>> {
    let malformed = |why| Code::AuthorizationQueryParametersError.because(why);
    let time = request.parameter("X-Amz-Date").and_then(dates::parse);
    let lifetime = request.parameter("X-Amz-Expires").and_then(|text| text.parse::<i64>().ok());
    let (time, lifetime) = time
        .zip(lifetime)
        .ok_or_else(|| malformed("X-Amz-Date or X-Amz-Expires is missing or invalid"))?;
    if lifetime > MAX_LIFETIME_SECONDS {
        return Err(malformed("a presigned URL can be valid for at most 7 days"));
    } else if time.saturating_add_signed(lifetime) <= now_seconds {
        return Err(expired());
    } else if time > now_seconds + MAX_SKEW_SECONDS {
        return Err(Code::AccessDenied.because("the URL is not valid yet"));
    }
    let fields =
        ["X-Amz-Credential", "X-Amz-SignedHeaders", SIGNATURE].map(|name| request.parameter(name));
    let payload_hash = request.header(PAYLOAD_HASH).unwrap_or(UNSIGNED_PAYLOAD);
    assemble(fields, time, payload_hash).ok_or_else(|| malformed(MALFORMED))
}

fn assemble<'a>(
    [credential, headers, signature]: [Option<&'a str>; 3],
    time: u64,
    payload_hash: &'a str,
) -> Option<Signature<'a>> {
    let (credential, signature, time) = (credential?, signature?, dates::compact(time));
    let access_key = credential.rsplitn(5, '/').nth(4)?;
    let scope = &credential[access_key.len() + 1..];
    let signed_headers = Vec::from_iter(headers?.split(';'));
    let is_valid =
        scope.split('/').next() == time.split('T').next() && scope.ends_with("/s3/aws4_request");
    let proof = Proof::V4(Fields { time, scope, signed_headers, payload_hash, signature });
    is_valid.then_some(Signature { access_key, proof })
}

impl Fields<'_> {
    pub fn verify(&self, request: &Request, secret: &str) -> Result<ChunkSigner> {
        self.check_coverage(request)?;
        let signature = from_hex::<32>(self.signature).ok_or_else(mismatch)?;
        let key = signing_key(secret, self.scope);
        let time_and_scope = format!("{}\n{}", self.time, self.scope);
        let repeated = request.repeated.iter().map(|(name, value)| (name, value));
        let parameters = request.query.iter().chain(repeated);
        let rest =
            after_path(parameters, &request.headers, &self.signed_headers, self.payload_hash)?;
        let signs = |path: &str| {
            let text = string_to_sign(&time_and_scope, &request.method, path, &rest);
            hmac::verify(&key, text.as_bytes(), &signature).is_ok()
        };
        // Some clients sign the path as they send it, and others in its canonical encoding.
        if !signs(request.uri.path()) && !signs(&encode_path(&decode(request.uri.path())?)) {
            return Err(mismatch());
        }
        Ok(ChunkSigner { key, time_and_scope, previous: signature })
    }

    /// Otherwise the holder of a URL for an upload could turn it into a copy of any object.
    fn check_coverage(&self, request: &Request) -> Result<()> {
        let is_unsigned = |name: &&str| {
            let is_in_query = || request.query.keys().any(|own| own.eq_ignore_ascii_case(name));
            !self.signed_headers.contains(name)
                && (*name == "host"
                    || (name.starts_with("x-amz-") && *name != PAYLOAD_HASH && !is_in_query()))
        };
        match request.headers.keys().map(|name| name.as_str()).find(is_unsigned) {
            Some(name) => {
                Err(Code::AccessDenied.because(format!("the header {name} is not signed")))
            }
            None => Ok(()),
        }
    }
}

/// The canonical request, from its query on. The query's parameters must be decoded.
pub(super) fn after_path<'a>(
    parameters: impl Iterator<Item = (&'a String, &'a String)>,
    headers: &HeaderMap,
    signed_headers: &[&str],
    payload_hash: &str,
) -> Result<Vec<u8>> {
    let mut query = Vec::new();
    for (name, value) in parameters {
        if name != SIGNATURE {
            query.push((encode_component(name), encode_component(value)));
        }
    }
    synod_base::sort::by(&mut query, Ord::cmp);
    let query = Vec::from_iter(query.iter().map(|(name, value)| format!("{name}={value}")));
    let mut text = query.join("&").into_bytes();
    for name in signed_headers {
        let value = joined_values(headers, name);
        let words = value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        text.extend([b"\n", name.as_bytes(), b":", &Vec::from_iter(words).join(&b' ')].concat());
        if text.len() > MAX_CANONICAL_BYTES {
            return Err(
                Code::AuthorizationHeaderMalformed.because("the signed headers are too long")
            );
        }
    }
    text.extend(format!("\n\n{}\n{payload_hash}", signed_headers.join(";")).as_bytes());
    Ok(text)
}

/// The text whose HMAC is the signature. `rest` is the result of [`after_path`].
pub(super) fn string_to_sign(
    time_and_scope: &str,
    method: &Method,
    path: &str,
    rest: &[u8],
) -> String {
    let canonical = [method.as_str().as_bytes(), path.as_bytes(), rest].join(&b'\n');
    format!("{ALGORITHM}\n{time_and_scope}\n{}", hex(digest(&SHA256, &canonical).as_ref()))
}

pub(super) fn signing_key(secret: &str, scope: &str) -> hmac::Key {
    let mut key = hmac::Key::new(HMAC_SHA256, format!("AWS4{secret}").as_bytes());
    for part in scope.split('/') {
        key = hmac::Key::new(HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
    }
    key
}

pub(super) const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SIGNATURE: &str = "X-Amz-Signature";
const MAX_LIFETIME_SECONDS: i64 = 7 * 24 * 3600;
/// A request can name one long header many times.
const MAX_CANONICAL_BYTES: usize = 256 * 1024;
const MALFORMED: &str =
    "expected a Credential as KEY/DATE/REGION/s3/aws4_request, SignedHeaders and a Signature";
