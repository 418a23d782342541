//! The requests of one HTTP probe: the first, and one for each redirect if the check follows them.
//!
//! Redirects are handled as in Consul. Credentials never go to another host, or from `https` to
//! `http`.

use std::collections::BTreeMap;
use std::error::Error;

use axum::http::header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, COOKIE, HOST, LOCATION};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response};
use bytes::Bytes;
use synod_api::consul::services::FOLLOW_REDIRECTS;

use super::check_url::{CheckUrl, is_relative};

type AnyError = Box<dyn Error + Send + Sync>;

/// The next request of a probe.
pub(super) struct HttpCheck {
    pub url: CheckUrl,
    method: Method,
    headers: HeaderMap,
    body: String,
    follows_redirects: bool,
    redirects: u32,
}

impl HttpCheck {
    pub(super) fn new(
        url: &str,
        method: &str,
        given: &BTreeMap<String, Vec<String>>,
        body: &str,
    ) -> Result<HttpCheck, AnyError> {
        let mut headers = HeaderMap::new();
        for (name, values) in given {
            for value in values {
                headers.try_append(name.parse::<HeaderName>()?, value.parse()?)?;
            }
        }
        Ok(HttpCheck {
            url: CheckUrl::parse(url)?,
            method: method.parse()?,
            headers,
            body: body.to_owned(),
            follows_redirects: given.contains_key(FOLLOW_REDIRECTS),
            redirects: 0,
        })
    }

    pub(super) fn request(&self) -> Result<Request<Bytes>, AnyError> {
        let request = Request::builder().method(self.method.clone()).uri(self.url.target());
        let mut request = request.body(Bytes::from(self.body.clone()))?;
        let headers = request.headers_mut();
        headers.clone_from(&self.headers);
        headers.entry(HOST).or_insert(self.url.authority.parse()?);
        headers.entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
        if let Some(authorization) = self.url.basic_authorization() {
            headers.entry(AUTHORIZATION).or_insert(authorization.parse()?);
        }
        // Some servers answer these methods with 411 if there is no length, even of an empty body.
        if [Method::POST, Method::PUT, Method::PATCH].contains(&self.method) {
            headers.insert(CONTENT_LENGTH, self.body.len().into());
        }
        Ok(request)
    }

    /// Moves on to where the response redirects. False if the response is the probe's result.
    pub(super) fn follow<B>(&mut self, response: &Response<B>) -> Result<bool, AnyError> {
        let code = response.status().as_u16();
        let location = response.headers().get(LOCATION).filter(|_| self.follows_redirects);
        let (Some(location), 301..=303 | 307 | 308) = (location, code) else { return Ok(false) };
        self.redirects += 1;
        if self.redirects == MAX_REQUESTS {
            return Err(format!("stopped after {MAX_REQUESTS} redirects").into());
        }
        let location = String::from_utf8_lossy(location.as_bytes());
        let next =
            self.url.join(&location).map_err(|why| format!("HTTP {code} redirect: {why}"))?;
        if !is_relative(&location) {
            self.headers.remove(HOST);
        }
        if !next.host().eq_ignore_ascii_case(self.url.host()) || self.url.is_tls && !next.is_tls {
            self.headers.remove(AUTHORIZATION);
            self.headers.remove(COOKIE);
        }
        if code <= 303 {
            self.body.clear();
            self.headers.remove(CONTENT_LENGTH);
            if self.method != Method::HEAD {
                self.method = Method::GET;
            }
        }
        self.url = next;
        Ok(true)
    }
}

/// For one probe, as in Consul.
const MAX_REQUESTS: u32 = 10;
