//! Signature version 2, which boto3 still uses for presigned URLs.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::hmac;

use super::claim::{Proof, Signature, expired, mismatch, recent_time};
use crate::{Code, Request, Result, subresources};

#[derive(Debug)]
pub(super) struct Fields<'a> {
    signature: &'a str,
    /// The line for the date in the string to sign.
    date: &'a str,
}

pub(super) fn from_header<'a>(
    request: &'a Request,
    fields: &'a str,
    now_seconds: u64,
) -> Result<Signature<'a>> {
    let malformed = || Code::InvalidArgument.because("expected `AWS KEY:SIGNATURE`");
    let (access_key, signature) = fields.rsplit_once(':').ok_or_else(malformed)?;
    recent_time(request, now_seconds)?;
    let date = request
        .header("date")
        .filter(|_| request.header("x-amz-date").is_none())
        .unwrap_or_default();
    Ok(Signature { access_key, proof: Proof::V2(Fields { signature, date }) })
}

pub(super) fn from_query<'a>(
    request: &'a Request,
    access_key: &'a str,
    now_seconds: u64,
) -> Result<Signature<'a>> {
    let [signature, date] =
        ["Signature", "Expires"].map(|name| request.parameter(name).unwrap_or_default());
    if date.parse().unwrap_or(0) < now_seconds {
        return Err(expired());
    }
    Ok(Signature { access_key, proof: Proof::V2(Fields { signature, date }) })
}

impl Fields<'_> {
    pub fn verify(&self, request: &Request, secret: &str) -> Result<()> {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
        let signature = BASE64_STANDARD.decode(self.signature).map_err(|_| mismatch())?;
        let signs = |path: &str| {
            hmac::verify(&key, &self.string_to_sign(request, path), &signature).is_ok()
        };
        let path = match request.is_virtual_host {
            true => format!("/{}{}", request.bucket, request.uri.path()),
            false => request.uri.path().to_owned(),
        };
        // boto3 signs a bucket's path with a slash that it does not send.
        let is_signed =
            signs(&path) || (request.key.is_empty() && signs(&format!("/{}/", request.bucket)));
        is_signed.then_some(()).ok_or_else(mismatch)
    }

    fn string_to_sign(&self, request: &Request, path: &str) -> Vec<u8> {
        let [md5, kind] =
            ["content-md5", "content-type"].map(|name| request.header(name).unwrap_or_default());
        let mut text = format!("{}\n{md5}\n{kind}\n{}\n", request.method, self.date).into_bytes();
        let mut names = BTreeSet::new();
        names.extend(
            request
                .headers
                .keys()
                .map(|name| name.as_str())
                .filter(|name| name.starts_with("x-amz-")),
        );
        for name in names {
            text.extend([name.as_bytes(), b":", &request.joined_header(name), b"\n"].concat());
        }
        text.extend(path.as_bytes());
        let signed =
            request.query.iter().filter(|(name, _)| subresources::is_signed(request, name));
        for (index, (name, value)) in signed.enumerate() {
            let separator = if index == 0 { '?' } else { '&' };
            let equals = if value.is_empty() { "" } else { "=" };
            text.extend(format!("{separator}{name}{equals}{value}").as_bytes());
        }
        text
    }
}
