//! The receiver of notifications. Its path and authorization are secrets: only the origin is ever shown.

use std::fmt;

use serde::{Deserialize, Serialize};
use synod_base::address;
use synod_client::tls::{Trust, authorities};

use crate::error::{AlertError, invalid};

/// A receiver of Alertmanager's webhook messages.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Webhook {
    /// `http://` or `https://`.
    pub url: String,
    /// Sent as the header `Authorization`.
    pub authorization: Option<String>,
    /// The CA certificates to trust, as PEM. Defaults to the system's.
    pub authorities: Option<String>,
}

impl Webhook {
    /// Checks the URL, the authorization value and the CA certificates.
    pub fn validate(&self) -> Result<(), AlertError> {
        let (scheme, host, _) = self.parts();
        if host.contains('@') {
            return Err(invalid(
                "the webhook URL must not contain a user name or password; pass credentials as the \
                 authorization value instead",
            ));
        }
        let fits = |byte: u8| byte.is_ascii_graphic() && !b"\"<>`#\\".contains(&byte);
        if !matches!(scheme, "http" | "https")
            || !self.url.bytes().all(fits)
            || address::check(&self.endpoint()).is_err()
        {
            return Err(invalid("invalid webhook URL; use http(s)://HOST[:PORT]/PATH"));
        }
        let authorization = self.authorization.as_deref().unwrap_or_default();
        if !authorization.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') {
            return Err(invalid(
                "the authorization value must be a single line of ASCII, such as `Bearer TOKEN`",
            ));
        }
        let pem_bytes = self.authorities.as_ref().map_or(0, String::len);
        if self.url.len() + authorization.len() + pem_bytes > MAX_BYTES {
            return Err(invalid(format!(
                "the webhook's URL, authorization value and CA certificates together exceed the \
                 limit of {MAX_BYTES} bytes"
            )));
        }
        if scheme == "http" && self.authorities.is_some() {
            return Err(invalid("CA certificates can be used only with an https:// URL"));
        }
        self.trust().map(drop)
    }

    /// Scheme, host and port: where to connect, and all that may be shown.
    #[must_use]
    pub fn endpoint(&self) -> String {
        let (scheme, host, _) = self.parts();
        let port = match scheme {
            _ if host.contains(':') && !host.ends_with(']') => "",
            "https" => ":443",
            _ => ":80",
        };
        format!("{scheme}://{host}{port}")
    }

    /// The `Host` header and the request target.
    #[must_use]
    pub fn host_and_target(&self) -> (&str, String) {
        let (_, host, target) = self.parts();
        (host, format!("/{}", target.strip_prefix('/').unwrap_or(target)))
    }

    /// How to verify the receiver's certificate.
    pub fn trust(&self) -> Result<Trust, AlertError> {
        let Some(pem) = &self.authorities else { return Ok(Trust::System) };
        let read = authorities(pem.as_bytes()).map(Trust::Authorities);
        read.map_err(|error| invalid(format!("cannot use the webhook's CA certificates: {error}")))
    }

    fn parts(&self) -> (&str, &str, &str) {
        let (scheme, rest) = self.url.split_once("://").unwrap_or_default();
        let (host, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        (scheme, host, target)
    }
}

impl fmt::Debug for Webhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Webhook at {}", self.endpoint())
    }
}

const MAX_BYTES: usize = 32 * 1024;
