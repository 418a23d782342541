//! [`Address`]: what a `redis://` URL says. Nothing but its host and port is ever shown.

use std::fmt;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use synod::client::Access;
use synod::client::tls::{Tls, Trust};

use super::Failure;

const DEFAULT_PORT: &str = "6379";

/// A server, and how to get in.
#[derive(Clone)]
pub struct Address {
    /// "source" or "target".
    role: &'static str,
    pub host_and_port: String,
    /// The arguments of `AUTH`, if any.
    pub login: Vec<Vec<u8>>,
    pub tls: Option<Tls>,
    pub timeout: Duration,
}

impl Address {
    /// A password in the URL goes before one in `access`.
    pub fn parse(
        role: &'static str,
        url: &str,
        access: Access,
        timeout: Duration,
    ) -> Result<Address, Failure> {
        let wrong = |what: &str| Failure::WrongUse(format!("the URL of the {role} {what}"));
        let malformed = || wrong("must have the form redis[s]://[[USER]:PASSWORD@]HOST[:PORT]");
        let (scheme, rest) = url.split_once("://").unwrap_or(("redis", url));
        let tls = match (scheme, access.tls) {
            ("rediss", None) => Some(
                Tls::new(&Trust::System, None)
                    .map_err(|why| wrong(&format!("requires TLS: {why}")))?,
            ),
            ("redis" | "rediss", tls) => tls,
            _ => return Err(malformed()),
        };
        let (login, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        let place = place.trim_end_matches('/');
        if place.contains(['/', '?']) {
            return Err(wrong(
                "must end with the port, without a database or options: all databases keep \
                 their numbers",
            ));
        }
        let parts = place.rsplit_once(':').filter(|_| !place.ends_with(']'));
        let (host, port) = parts.unwrap_or((place, DEFAULT_PORT));
        let is_host = host.starts_with('[') || !(host.is_empty() || host.contains(':'));
        let port: u16 = port.parse().ok().filter(|_| is_host).ok_or_else(malformed)?;
        let decode = |text| percent_decode_str(text).collect();
        let login = match (login.split_once(':').unwrap_or(("", login)), access.credentials) {
            (("", ""), None) => vec![],
            (("", ""), Some(given)) => vec![given.user.into(), given.password.into()],
            (("", password), _) => vec![decode(password)],
            ((user, password), _) => vec![decode(user), decode(password)],
        };
        Ok(Address { role, host_and_port: format!("{host}:{port}"), login, tls, timeout })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} {}", self.role, self.host_and_port)
    }
}
