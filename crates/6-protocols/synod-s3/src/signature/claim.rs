//! What a request claims about its sender, and for how long the claim holds.

use super::{ChunkSigner, form, v2, v4};
use crate::{Code, Request, Result, S3Error, dates};

/// A signature that is well-formed and current, but not verified yet.
#[derive(Debug)]
pub struct Signature<'a> {
    pub access_key: &'a str,
    pub(super) proof: Proof<'a>,
}

#[derive(Debug)]
pub(super) enum Proof<'a> {
    V2(v2::Fields<'a>),
    V4(v4::Fields<'a>),
    Form(form::Fields<'a>),
}

impl<'a> Signature<'a> {
    /// `None` if the request is anonymous.
    pub fn of(request: &'a Request, now_seconds: u64) -> Result<Option<Self>> {
        let header = request.header("authorization").filter(|header| !header.is_empty());
        let header = header.map(|header| header.split_once(' ').unwrap_or((header, "")));
        let in_query = ["X-Amz-Algorithm", "AWSAccessKeyId"].map(|name| request.parameter(name));
        let signature = match (header, in_query) {
            (None, [None, None]) => return Ok(None),
            (Some((v4::ALGORITHM, fields)), [None, None]) => {
                v4::from_header(request, fields, now_seconds)
            }
            (Some(("AWS", fields)), [None, None]) => v2::from_header(request, fields, now_seconds),
            (None, [Some(v4::ALGORITHM), None]) => v4::from_query(request, now_seconds),
            (None, [None, Some(key)]) => v2::from_query(request, key, now_seconds),
            _ => Err(Code::InvalidArgument.because("expected one signature, of version 2 or 4")),
        };
        signature.map(Some)
    }

    /// Compares in constant time. With version 4, the result verifies the chunks of the body.
    pub fn verify(&self, request: &Request, secret: &str) -> Result<Option<ChunkSigner>> {
        match &self.proof {
            Proof::V2(fields) => fields.verify(request, secret).map(|()| None),
            Proof::V4(fields) => fields.verify(request, secret).map(Some),
            Proof::Form(fields) => fields.verify(secret).map(|()| None),
        }
    }
}

/// The time of a request that is signed in its header.
pub(super) fn recent_time(request: &Request, now_seconds: u64) -> Result<u64> {
    let time = request.header("x-amz-date").or(request.header("date")).and_then(dates::parse);
    let time = time.ok_or_else(|| {
        Code::AccessDenied.because("a signed request needs a valid x-amz-date or Date")
    })?;
    match time.abs_diff(now_seconds) {
        ..=MAX_SKEW_SECONDS => Ok(time),
        skew => Err(Code::RequestTimeTooSkewed
            .because(format!("the client's clock differs from the cluster's by {skew} seconds"))),
    }
}

pub(super) fn mismatch() -> S3Error {
    Code::SignatureDoesNotMatch.because(
        "wrong signature: check the secret key, and that proxies keep the host and the path",
    )
}

pub(super) fn expired() -> S3Error {
    Code::AccessDenied.because("Request has expired")
}

pub(super) const MAX_SKEW_SECONDS: u64 = 15 * 60;
