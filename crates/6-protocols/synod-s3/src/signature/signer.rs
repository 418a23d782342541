//! Signs an outgoing request with version 4, by the rules that `v4.rs` verifies.

use hyper::{HeaderMap, Method, Uri};
use ring::hmac;
use synod_base::readable::hex;

use super::v4::{ALGORITHM, after_path, signing_key, string_to_sign};
use crate::request::parse_query;
use crate::verifier::PAYLOAD_HASH;
use crate::{Code, Result};

/// The credentials that sign a request, and what the signature covers.
pub struct RequestSigner<'a> {
    pub access_key: &'a str,
    pub secret: &'a str,
    /// The scope has the form `DATE/REGION/SERVICE/aws4_request`.
    pub scope: &'a str,
    /// The names are in lower case, sorted, and separated by semicolons.
    pub signed_headers: &'a str,
}

impl RequestSigner<'_> {
    /// Returns the value of the `Authorization` header. The path is signed as it is in `uri`.
    /// `headers` must include `host`, `x-amz-date` and `x-amz-content-sha256`.
    pub fn authorization(&self, method: &Method, uri: &Uri, headers: &HeaderMap) -> Result<String> {
        let RequestSigner { access_key, secret, scope, signed_headers } = *self;
        let time_and_scope = format!("{}\n{scope}", required(headers, "x-amz-date")?);
        let query = parse_query(uri.query().unwrap_or_default())?;
        let parameters = query.iter().map(|(name, value)| (name, value));
        let names = Vec::from_iter(signed_headers.split(';'));
        let rest = after_path(parameters, headers, &names, required(headers, PAYLOAD_HASH)?)?;
        let text = string_to_sign(&time_and_scope, method, uri.path(), &rest);
        let signature = hex(hmac::sign(&signing_key(secret, scope), text.as_bytes()).as_ref());
        Ok(format!(
            "{ALGORITHM} Credential={access_key}/{scope}, SignedHeaders={signed_headers}, \
             Signature={signature}"
        ))
    }
}

fn required<'a>(headers: &'a HeaderMap, name: &str) -> Result<&'a str> {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value.ok_or_else(|| Code::InvalidRequest.because(format!("{name} is missing or invalid")))
}
