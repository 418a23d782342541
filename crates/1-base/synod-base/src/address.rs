//! Addresses of nodes as people write them, one or a list: `10.0.0.1:2379, http://db:2379`.
//!
//! The one rule for flags, variables, settings files and libraries; it is etcd's. Blanks around an entry
//! do not count. An empty entry among the nodes that a client asks names nobody and is left out
//! ([`endpoints`]); among the addresses of a server it stays ([`urls`]) and is refused by who reads it.

use thiserror::Error;

/// Why an address cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum AddressError {
    /// Another scheme.
    #[error("unsupported scheme; use http://, https:// or plain host:port")]
    Scheme,
    /// No host, or no port, or a port that is none.
    #[error("expected host:port")]
    NotHostAndPort,
}

/// How to speak at an address that says so.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scheme {
    /// `http://`: as it is.
    Plain,
    /// `https://`: within TLS.
    Tls,
}

/// The entries of one list.
pub fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim)
}

/// Where a server listens, or what it tells others: each element is an address or a list of them.
#[must_use]
pub fn urls<S: AsRef<str>>(given: &[S]) -> Vec<String> {
    given.iter().flat_map(|list| entries(list.as_ref())).map(str::to_owned).collect()
}

/// The nodes that a client asks: each element is an address or a list of them.
#[must_use]
pub fn endpoints<S: AsRef<str>>(given: &[S]) -> Vec<String> {
    urls(given).into_iter().filter(|endpoint| !endpoint.is_empty()).collect()
}

/// An address without its scheme and path.
#[must_use]
pub fn host_and_port(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    rest.split('/').next().unwrap_or(rest).trim()
}

/// What an address says of TLS; `None` if it is a mere `host:port`.
pub fn scheme(address: &str) -> Result<Option<Scheme>, AddressError> {
    let Some((scheme, _)) = address.split_once("://") else { return Ok(None) };
    match scheme.trim() {
        scheme if scheme.eq_ignore_ascii_case("http") => Ok(Some(Scheme::Plain)),
        scheme if scheme.eq_ignore_ascii_case("https") => Ok(Some(Scheme::Tls)),
        _ => Err(AddressError::Scheme),
    }
}

/// The `host:port` of `host:port`, `http://host:port` or `https://host:port`; an address of IPv6 stands in
/// brackets.
pub fn check(address: &str) -> Result<&str, AddressError> {
    scheme(address)?;
    let address = host_and_port(address);
    match address.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(address),
        _ => Err(AddressError::NotHostAndPort),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_around_an_entry_do_not_count() {
        let wanted = ["a:1", "http://b:2", "c:3"];
        assert_eq!(urls(&[" a:1, http://b:2 ,\tc:3"]), wanted);
        assert_eq!(urls(&["a:1", " http://b:2", "c:3 "]), wanted);
        assert_eq!(endpoints(&["a:1, http://b:2", "c:3"]), wanted);
    }

    #[test]
    fn an_empty_entry_is_left_out_by_clients_and_stays_for_servers_to_refuse() {
        assert_eq!(endpoints(&["a:1,, b:2,", ""]), ["a:1", "b:2"]);
        assert_eq!(urls(&["a:1,"]), ["a:1", ""]);
        assert_eq!(check(""), Err(AddressError::NotHostAndPort));
    }

    #[test]
    fn an_address_may_have_a_scheme_a_slash_brackets_and_capitals() {
        for (given, wanted) in [
            ("127.0.0.1:1", "127.0.0.1:1"),
            ("http://127.0.0.1:1/", "127.0.0.1:1"),
            ("HTTP://LOCALHOST:1", "LOCALHOST:1"),
            (" http://[::1]:1 ", "[::1]:1"),
            ("HTTPS://db:1/", "db:1"),
        ] {
            assert_eq!(check(given), Ok(wanted), "{given}");
        }
    }

    #[test]
    fn an_address_says_whether_tls_is_spoken_there_or_leaves_it_open() {
        assert_eq!(scheme("db:1"), Ok(None));
        assert_eq!(scheme(" http://db:1"), Ok(Some(Scheme::Plain)));
        assert_eq!(scheme("Https://db:1"), Ok(Some(Scheme::Tls)));
        assert_eq!(scheme("unix://db"), Err(AddressError::Scheme));
    }

    #[test]
    fn what_cannot_be_used_is_refused_with_its_reason() {
        for (given, why) in [
            ("unix://db:1", AddressError::Scheme),
            ("db", AddressError::NotHostAndPort),
            (":1", AddressError::NotHostAndPort),
            ("db:99999", AddressError::NotHostAndPort),
        ] {
            assert_eq!(check(given), Err(why), "{given}");
        }
    }
}
