//! [`Url`]: the address of an etcd, Kafka or Consul cluster. Errors never repeat it, because of its password.

use percent_encoding::percent_decode_str;
use synod::client::tls::{Tls, Trust};
use synod::client::{Access, Credentials};

use super::{Failure, Source};

pub(super) struct Url {
    /// At least one, each as `HOST:PORT`.
    pub endpoints: Vec<String>,
    pub access: Access,
}

impl Url {
    pub fn parse(source: &Source, default_port: u16) -> Result<Url, Failure> {
        let (scheme, rest) = source.url.split_once("://").unwrap_or_default();
        let (login, hosts) = rest.rsplit_once('@').unwrap_or(("", rest));
        let endpoint = |place: &str| {
            let (host, port) = match place.rsplit_once(':').filter(|_| !place.ends_with(']')) {
                Some((host, port)) => (host, port.parse().ok()?),
                None => (place, default_port),
            };
            let is_host = host.starts_with('[') || !(host.is_empty() || host.contains([':', '/']));
            is_host.then(|| format!("{host}:{port}"))
        };
        let Some(endpoints) = hosts.trim_end_matches('/').split(',').map(endpoint).collect() else {
            return Err(Failure::WrongUse(format!(
                "the URL must have the form {scheme}://[USER:PASSWORD@]HOST[:PORT][,HOST[:PORT]..]"
            )));
        };
        let tls = match source.tls.read()? {
            None if scheme.ends_with("+tls") => Some(
                Tls::new(&Trust::System, None)
                    .map_err(|why| Failure::WrongUse(format!("the URL requires TLS: {why}")))?,
            ),
            tls => tls,
        };
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let credentials = (!login.is_empty())
            .then(|| Credentials { user: decode(user), password: decode(password) });
        Ok(Url { endpoints, access: Access { tls, credentials } })
    }
}
