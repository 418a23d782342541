//! Basic authentication (RFC 7617), and the question to a service that authenticates for the gateway.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{
    ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue,
    RANGE, SEC_WEBSOCKET_VERSION, SET_COOKIE, TE, TRAILER,
};
use hyper::http::uri::PathAndQuery;
use hyper::{HeaderMap, Method, Response};
use serde::Deserialize;

use super::{ExpandError, Name, Template, Variables, redirect};
use crate::headers::{remove_all_spellings, remove_if, tokens};
use crate::route::{Route, some_duration};
use crate::validation::{Checked, ensure, validate};

/// Asks for a name and a password.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with `users`")]
pub struct BasicAuth {
    /// The name of the secret that has the htpasswd file.
    pub users: String,
    pub(super) realm: Option<String>,
}

/// Lets a service decide on each request.
#[derive(Clone, PartialEq, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a table with `service` or `addresses`")]
pub struct ForwardAuth {
    service: Option<String>,
    addresses: Vec<String>,
    path: Option<String>,
    tls: bool,
    #[serde(deserialize_with = "some_duration")]
    timeout: Option<Duration>,
    pub copy_headers: Vec<Name>,
    /// Where a browser goes after a 401.
    pub(super) login: Option<Template>,
    /// How the service is reached. Validation derives it.
    #[serde(skip)]
    pub route: Box<Route>,
}

impl BasicAuth {
    /// The name and the password in a request.
    #[must_use]
    pub fn credentials(headers: &HeaderMap) -> Option<(HeaderValue, Vec<u8>)> {
        let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
        let pair =
            STANDARD.decode(token.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        let colon = pair.iter().position(|byte| *byte == b':')?;
        Some((HeaderValue::from_bytes(&pair[..colon]).ok()?, pair[colon + 1..].to_vec()))
    }

    /// The value of `WWW-Authenticate`.
    #[must_use]
    pub fn challenge(&self) -> HeaderValue {
        let realm = self.realm.as_deref().unwrap_or("Restricted");
        format!("Basic realm=\"{realm}\"").try_into().expect("the realm has been validated")
    }
}

impl ForwardAuth {
    /// The host and the path of the question.
    #[must_use]
    pub fn destination(&self) -> Option<(HeaderValue, PathAndQuery)> {
        let path = self.path.as_deref().unwrap_or("/").parse().ok()?;
        Some((self.route.targets.first()?.service.parse().ok()?, path))
    }

    /// The headers of the question about a request. Services read the original URL from different headers,
    /// so the client must not supply any of them.
    #[must_use]
    pub fn question(method: &Method, original: &HeaderMap, variables: &Variables<'_>) -> HeaderMap {
        let (mut headers, Variables { scheme, host, target, .. }) = (original.clone(), variables);
        remove_if(&mut headers, |name| {
            matches!(*name, CONTENT_LENGTH | CONTENT_TYPE | RANGE | TE | TRAILER)
                || name.as_str().starts_with("if-")
        });
        for (name, value) in [
            ("x-forwarded-method", method.as_str()),
            ("x-forwarded-host", host),
            ("x-forwarded-uri", target.as_str()),
            ("x-original-method", method.as_str()),
            ("x-original-uri", target.as_str()),
            ("x-original-url", &format!("{}://{host}{target}", scheme.as_str())),
        ] {
            let name = HeaderName::from_static(name);
            remove_all_spellings(&mut headers, &name);
            headers.insert(name, value.parse().expect("a request line has no control characters"));
        }
        headers
    }

    /// The redirect that replaces the service's 401, whose cookies it keeps. `None` without `login`, and for
    /// scripts and API clients, which cannot show a login page.
    pub fn login_redirect(
        &self,
        request: &HeaderMap,
        refusal: &HeaderMap,
        variables: &Variables<'_>,
    ) -> Result<Option<Response<Bytes>>, ExpandError> {
        let is_program = request.get("sec-fetch-mode").is_some_and(|mode| mode != "navigate")
            || request.contains_key(SEC_WEBSOCKET_VERSION)
            || tokens(request, ACCEPT).any(|kind| kind.starts_with(b"application/json"));
        let Some(login) = self.login.as_ref().filter(|_| !is_program) else { return Ok(None) };
        // The request's query is not appended, because it could set the login page's parameters.
        let mut response = redirect(302, &login.expand(variables, true)?);
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        for cookie in refusal.get_all(SET_COOKIE) {
            response.headers_mut().append(SET_COOKIE, cookie.clone());
        }
        Ok(Some(response))
    }

    /// The settings that choose who decides on a request. `route` is left out, because it has a route's name.
    pub(crate) fn authority(&self) -> (Option<&str>, &[String], Option<&str>, bool) {
        (self.service.as_deref(), self.addresses.as_slice(), self.path.as_deref(), self.tls)
    }

    pub(super) fn validate(&mut self, name: &str) -> Checked {
        ensure(
            self.service.is_some() == self.addresses.is_empty(),
            "`forward_auth` needs either `service` or `addresses`",
        )?;
        *self.route = Route {
            name: name.into(),
            service: self.service.clone(),
            addresses: self.addresses.clone(),
            tls: self.tls,
            timeout: self.timeout.or(Some(DEFAULT_TIMEOUT)),
            ..Route::default()
        };
        validate(&mut self.route)?;
        ensure(
            self.destination().is_some_and(|(_, path)| path.as_str().starts_with('/')),
            "the `path` of `forward_auth` must start with `/`, and be percent-encoded",
        )
    }
}

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
