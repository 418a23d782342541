//! What web pages may do on the port.
//!
//! While any key is accepted, a signature proves nothing. A page of another site then reaches only the
//! objects of a bucket whose CORS rules name it, and can read what is public.

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use synod_files::FileError;
use synod_files::objects::Objects;
use synod_net::origin::Refusal;
use synod_s3::{Code, CorsRules, Operation, Request, Result};

use crate::responses::{empty, failed, set_header};

/// The property of a bucket that holds its rules, as XML.
pub(crate) const CORS_PROPERTY: &str = "cors";

/// Empty unless a rule allows the request, or the one that a preflight announces.
///
/// If keys are required, they protect the objects. A bucket without rules then allows every page.
pub(crate) async fn cors_headers(
    objects: &Objects,
    request: &Request,
    origin: &str,
    requires_keys: bool,
) -> Result<HeaderMap> {
    let rules = match objects.bucket(&request.bucket).await {
        Err(FileError::NoBucket(_) | FileError::Invalid(_)) => None,
        bucket => bucket.map_err(failed)?.properties.remove(CORS_PROPERTY),
    };
    let rules = rules.map(|xml| CorsRules::parse(xml.as_bytes())).transpose()?;
    let rules = rules.or_else(|| requires_keys.then(CorsRules::permissive));
    // Scripts cannot set these headers.
    let method = request.header(REQUEST_METHOD).unwrap_or(request.method.as_str());
    let names = request.header(REQUEST_HEADERS).unwrap_or_default();
    let mut headers = HeaderMap::new();
    for (name, value) in
        rules.and_then(|rules| rules.allow(origin, method, names)).unwrap_or_default()
    {
        set_header(&mut headers, name, &value);
    }
    Ok(headers)
}

pub(crate) fn preflight(request: &Request, cors: &HeaderMap) -> Result<Response> {
    if request.header("origin").and(request.header(REQUEST_METHOD)).is_none() {
        Err(Code::InvalidRequest.because("OPTIONS needs Origin and Access-Control-Request-Method"))
    } else if cors.is_empty() {
        Err(Code::AccessDenied.because(NO_RULE))
    } else {
        Ok(empty(StatusCode::OK))
    }
}

/// Decides an unauthenticated request that any other port would refuse.
pub(crate) async fn admit_foreign(
    objects: &Objects,
    request: &Request,
    operation: Operation,
    refusal: Refusal,
) -> Result<()> {
    use Operation::*;
    if refusal == Refusal::UntrustedHost {
        return Err(Code::AccessDenied
            .because("a browser must use an IP address, TLS, or a name in --s3-domains"));
    }
    let stays_in_bucket = match operation {
        DeleteObjects | PostObject => true,
        CopyObject | UploadPartCopy => {
            request.copy_source()?.split('/').next() == Some(&request.bucket)
        }
        _ => request.method.is_safe() || !request.key.is_empty(),
    };
    // The request for an image names its page only in `Referer`.
    let page = request.header("origin").or(request.header("referer")).unwrap_or("null");
    let origin = page.match_indices('/').nth(2).map_or(page, |(end, _)| &page[..end]);
    if stays_in_bucket && !cors_headers(objects, request, origin, false).await?.is_empty() {
        return Ok(());
    }
    Err(Code::AccessDenied.because(NO_RULE))
}

/// Gives stored pages an origin of their own and no scripts, so that they cannot use the port.
pub(crate) fn protect(headers: &mut HeaderMap) {
    set_header(headers, "vary", "Origin");
    if let Some(policy) = headers.get("content-type").and_then(|kind| sandbox(kind.as_bytes())) {
        set_header(headers, "content-security-policy", policy);
    }
}

fn sandbox(content_type: &[u8]) -> Option<&'static str> {
    let kind = content_type.to_ascii_lowercase();
    // Browsers take the last type of a list.
    let is_media =
        MEDIA_TYPES.iter().any(|media| kind.starts_with(media.as_bytes())) && !kind.contains(&b',');
    match &kind[..] {
        // Some browsers show no PDF in a sandbox.
        b"application/pdf" => None,
        // A browser's player fetches the file again, which it may not do from another origin.
        _ if is_media => Some("sandbox allow-same-origin"),
        _ => Some("sandbox"),
    }
}

const MEDIA_TYPES: [&str; 3] = ["audio/", "video/", "application/ogg"];
const REQUEST_METHOD: &str = "access-control-request-method";
const REQUEST_HEADERS: &str = "access-control-request-headers";
const NO_RULE: &str = "no CORS rule of the bucket allows this request from another site";
