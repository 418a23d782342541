//! [`Endpoint`]: one address of a port, paired with the address that its clients are told.
//!
//! An entry of a listen or advertise flag is `HOST:PORT`, after an optional `SCHEME://`, `NAME://` or
//! `NAME+SCHEME://`. A name is in capitals, so that a misspelled scheme is still an error.
//! `docs/operations/listeners.md` has the rules, and `node_addresses.rs` the other nodes' addresses.

use std::collections::BTreeSet;

use thiserror::Error;

/// One entry of a listen flag. The manual calls it a listener, as Kafka does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    pub name: Option<String>,
    /// Without the name. Its scheme is `http` or `https`, if it has a valid one.
    pub url: String,
    /// In the same form.
    pub advertised: Option<String>,
    /// What the corresponding endpoints of other nodes have in common: a name, a scheme or a position.
    pub(crate) key: Option<String>,
}

/// Why two lists do not pair up.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PairingError {
    #[error("the listener name {0} is used twice")]
    Repeated(String),
    #[error("no listener is named {0}")]
    UnknownName(String),
    #[error("{0} has no host; to listen on all interfaces, use 0.0.0.0")]
    NoHost(String),
    #[error(
        "{advertised} advertised addresses do not pair up with {listening} listeners; give one for each \
         listener, or name them in both flags: NAME://HOST:PORT"
    )]
    Unpaired { listening: usize, advertised: usize },
}

/// A protocol's own URL schemes, each with the one that it stands for.
type Schemes<'a> = &'a [(&'a str, &'a str)];

impl Endpoint {
    /// Splits off the name of one entry. The address is validated later.
    pub fn parse(entry: &str, schemes: Schemes<'_>) -> Self {
        let Some((prefix, rest)) = entry.split_once("://") else {
            return Endpoint { url: entry.into(), ..Self::default() };
        };
        let http_scheme = |word: &str| {
            let mut all = schemes.iter().chain(&[("http", "http"), ("https", "https")]);
            all.find(|(scheme, _)| word.eq_ignore_ascii_case(scheme)).map(|(_, http)| *http)
        };
        let (name, scheme) = match prefix.split_once('+') {
            Some((name, scheme)) if is_name(name) => (Some(name), Some(scheme)),
            None if is_name(prefix) && http_scheme(prefix).is_none() => {
                (Some(prefix), promises_tls(prefix).then_some("https"))
            }
            _ => (None, Some(prefix)),
        };
        let url = match scheme {
            Some(scheme) => format!("{}://{rest}", http_scheme(scheme).unwrap_or(scheme)),
            None => rest.into(),
        };
        let key = name.map_or_else(|| prefix.to_ascii_lowercase(), String::from);
        Endpoint { name: name.map(String::from), url, advertised: None, key: Some(key) }
    }

    /// Pairs the entries of two flags by name or scheme if that is possible, and otherwise by position.
    pub fn pair(
        listen: &[String],
        advertise: &[String],
        schemes: Schemes<'_>,
    ) -> Result<Vec<Self>, PairingError> {
        if let Some(entry) = listen.iter().find(|entry| has_no_host(entry)) {
            return Err(PairingError::NoHost(entry.clone()));
        }
        let [mut endpoints, advertised] = [listen, advertise]
            .map(|list| Vec::from_iter(list.iter().map(|entry| Self::parse(entry, schemes))));
        let (known, asked) = (names(&endpoints)?, names(&advertised)?);
        if endpoints.is_empty() {
            return Ok(endpoints);
        }
        if let Some(name) = asked.difference(&known).next() {
            return Err(PairingError::UnknownName(name.clone()));
        }
        let (own_keys, asked_keys) = (distinct_keys(&endpoints), distinct_keys(&advertised));
        let is_for_all = advertised.len() == 1 && known.is_empty();
        let is_by_key =
            own_keys.as_ref().zip(asked_keys).is_some_and(|(keys, asked)| asked.is_subset(keys));
        let is_by_position = advertised.len() == endpoints.len() && asked.is_empty();
        if !(advertised.is_empty() || is_for_all || is_by_key || is_by_position) {
            let (listening, advertised) = (endpoints.len(), advertised.len());
            return Err(PairingError::Unpaired { listening, advertised });
        }
        let count = endpoints.len();
        for (index, endpoint) in endpoints.iter_mut().enumerate() {
            let paired = match (is_for_all, is_by_key) {
                (true, _) => advertised.first(),
                (_, true) => advertised.iter().find(|entry| entry.key == endpoint.key),
                _ => advertised.get(index),
            };
            endpoint.advertised = paired.map(|entry| entry.url.clone());
            endpoint.key = match endpoint.key.take() {
                key if endpoint.name.is_some() => key,
                key if count > 1 && own_keys.is_some() => key.or(Some(NO_SCHEME.into())),
                _ => (advertised.len() > 1).then(|| index.to_string()),
            };
        }
        Ok(endpoints)
    }
}

fn has_no_host(entry: &str) -> bool {
    entry.split_once("://:").is_some_and(|(_, port)| port.parse::<u16>().is_ok())
}

fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_uppercase())
        && word.chars().all(|c| matches!(c, 'A'..='Z' | '0'..='9' | '_' | '-'))
}

/// Such a listener must not fall back to plaintext on a node without a certificate.
fn promises_tls(name: &str) -> bool {
    name.split(['_', '-']).any(|word| matches!(word, "SSL" | "TLS" | "MTLS" | "REDISS"))
}

fn names(entries: &[Endpoint]) -> Result<BTreeSet<String>, PairingError> {
    let mut names = BTreeSet::new();
    match entries.iter().flat_map(|entry| &entry.name).find(|name| !names.insert((*name).clone())) {
        Some(name) => Err(PairingError::Repeated(name.clone())),
        None => Ok(names),
    }
}

/// `None` if two entries have the same.
fn distinct_keys(entries: &[Endpoint]) -> Option<BTreeSet<Option<String>>> {
    let keys = BTreeSet::from_iter(entries.iter().map(|entry| entry.key.clone()));
    (keys.len() == entries.len()).then_some(keys)
}

/// The key of the one endpoint that has neither a name nor a scheme.
const NO_SCHEME: &str = "default";

#[cfg(test)]
mod tests {
    use synod_base::address::endpoints;

    use super::*;

    fn pair(listen: &str, advertise: &str) -> Result<String, PairingError> {
        let schemes = [("plaintext", "http"), ("ssl", "https")];
        let all = Endpoint::pair(&endpoints(&[listen]), &endpoints(&[advertise]), &schemes)?;
        let show = |own: Endpoint| format!("{}>{}", own.url, own.advertised.unwrap_or_default());
        Ok(Vec::from_iter(all.into_iter().map(show)).join(" "))
    }

    #[test]
    fn addresses_pair_by_name_by_scheme_or_by_position() {
        for (listen, advertise, expected) in [
            ("IN://a:1,OUT://b:2", "OUT://y:2,IN://x:1", "a:1>x:1 b:2>y:2"),
            ("IN://a:1,OUT+SSL://b:2", "OUT://y:2", "a:1> https://b:2>y:2"),
            ("IN://a:1,OUT://b:2", "x:1,y:2", "a:1>x:1 b:2>y:2"),
            ("a:1,b:2", "x:1,y:2", "a:1>x:1 b:2>y:2"),
            (
                "PLAINTEXT://a:1,PLAINTEXT_HOST://b:2",
                "PLAINTEXT://x:1",
                "http://a:1>http://x:1 b:2>",
            ),
            (
                "PLAINTEXT://a:1,SSL://b:2",
                "ssl://y:2,plaintext://x:1",
                "http://a:1>http://x:1 https://b:2>https://y:2",
            ),
            ("a:1,SSL://b:2", "SSL://x:1", "a:1>https://x:1 https://b:2>https://x:1"),
            ("htps://a:1,IN+tls://b:2", "", "htps://a:1> tls://b:2>"),
            ("", "IN://x:1,y:2", ""),
        ] {
            assert_eq!(pair(listen, advertise).as_deref(), Ok(expected), "{listen} {advertise}");
        }
    }

    #[test]
    fn lists_that_do_not_pair_up_are_refused() {
        let unpaired = |listening, advertised| PairingError::Unpaired { listening, advertised };
        for (listen, advertise, expected) in [
            ("a:1", "x:1,y:2", unpaired(1, 2)),
            ("a:1,b:2,c:3", "x:1,y:2", unpaired(3, 2)),
            ("IN://a:1,OUT://b:2", "x:1", unpaired(2, 1)),
            ("IN://a:1,OUT://b:2", "OUT://x:1,y:2", unpaired(2, 2)),
            ("IN://a:1", "OUT://x:1", PairingError::UnknownName("OUT".into())),
            ("PLAINTEXT://:1", "", PairingError::NoHost("PLAINTEXT://:1".into())),
            ("IN://a:1,IN+SSL://b:2", "", PairingError::Repeated("IN".into())),
        ] {
            assert_eq!(pair(listen, advertise), Err(expected), "{listen} {advertise}");
        }
    }
}
