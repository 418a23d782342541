//! Parses node addresses and lists of them: `10.0.0.1:2379, http://db:2379`.
//!
//! Flags, environment variables, settings files and libraries all follow etcd's rules. Whitespace around an
//! entry is ignored. An empty entry is skipped in a client's [`endpoints`], but kept in a server's [`urls`]
//! so that the caller rejects it.

use thiserror::Error;

/// Why an address cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum AddressError {
    /// The scheme is neither `http` nor `https`.
    #[error("unsupported scheme; use http://, https:// or plain host:port")]
    Scheme,
    /// The host is missing, or the port is missing or invalid.
    #[error("expected host:port")]
    NotHostAndPort,
}

/// The transport that an address's scheme selects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scheme {
    /// `http://`.
    Plain,
    /// `https://`.
    Tls,
}

/// Splits a comma-separated list and trims its entries.
pub fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim)
}

/// Flattens a server's listen or advertise addresses. Each element is an address or a list.
#[must_use]
pub fn urls<S: AsRef<str>>(given: &[S]) -> Vec<String> {
    given.iter().flat_map(|list| entries(list.as_ref())).map(str::to_owned).collect()
}

/// Flattens a client's endpoints, skipping empty ones. Each element is an address or a list.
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

/// Parses the scheme; `None` for a bare `host:port`.
pub fn scheme(address: &str) -> Result<Option<Scheme>, AddressError> {
    let Some((scheme, _)) = address.split_once("://") else { return Ok(None) };
    match scheme.trim() {
        scheme if scheme.eq_ignore_ascii_case("http") => Ok(Some(Scheme::Plain)),
        scheme if scheme.eq_ignore_ascii_case("https") => Ok(Some(Scheme::Tls)),
        _ => Err(AddressError::Scheme),
    }
}

/// Validates `host:port`, `http://host:port` or `https://host:port`, and returns the `host:port`. An IPv6
/// address is written in brackets.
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
