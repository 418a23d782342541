//! The URL of an HTTP check, read as leniently as Consul reads it.
//!
//! A path is sent as it was written, except that bytes which a request line cannot carry are
//! escaped. No error quotes the URL, because it may contain a password.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

/// An `http` or `https` URL without its fragment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CheckUrl {
    pub is_tls: bool,
    /// `NAME` or `NAME:PASSWORD`, still escaped.
    userinfo: Option<String>,
    /// The host with its port, if it has one: the value of the `Host` header.
    pub authority: String,
    /// Starts with a slash.
    path: String,
    /// Empty, or starts with a question mark.
    query: String,
}

/// Why a URL cannot be probed.
#[derive(Debug, thiserror::Error)]
pub(super) enum UrlError {
    #[error("the URL does not start with http:// or https://")]
    Scheme,
    #[error("the URL has no host")]
    NoHost,
    #[error("the URL has an invalid port")]
    Port,
}

impl CheckUrl {
    pub(super) fn parse(url: &str) -> Result<CheckUrl, UrlError> {
        let (is_tls, rest) = match url.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (false, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (true, rest),
            _ => return Err(UrlError::Scheme),
        };
        let (rest, query) = split_query(rest);
        let (authority, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
        let (userinfo, authority) = match authority.rsplit_once('@') {
            Some((userinfo, authority)) => (Some(userinfo.to_owned()), authority),
            None => (None, authority),
        };
        let authority = authority.strip_suffix(':').unwrap_or(authority).to_owned();
        let url = CheckUrl { is_tls, userinfo, authority, path: path.into(), query: query.into() };
        match url.host_and_port() {
            ("", _) => Err(UrlError::NoHost),
            (_, Some(port)) if port.parse::<u16>().is_err() => Err(UrlError::Port),
            _ => Ok(url),
        }
    }

    /// Where a redirect from this URL leads (RFC 3986, section 5.2).
    pub(super) fn join(&self, location: &str) -> Result<CheckUrl, UrlError> {
        let (path, query) = split_query(location);
        let mut next = self.clone();
        if path.starts_with("//") {
            let scheme = if self.is_tls { "https" } else { "http" };
            next = CheckUrl::parse(&format!("{scheme}:{location}"))?;
        } else if !is_relative(location) {
            next = CheckUrl::parse(location)?;
        } else if !path.is_empty() {
            let directory = self.path.rfind('/').filter(|_| !path.starts_with('/'));
            next.path = format!("{}{path}", directory.map_or("", |end| &self.path[..=end]));
            next.query = query.to_owned();
        } else if !query.is_empty() {
            next.query = query.to_owned();
        }
        next.path = without_dot_segments(&next.path);
        Ok(next)
    }

    pub(super) fn host(&self) -> &str {
        self.host_and_port().0
    }

    /// `host:port`.
    pub(super) fn address(&self) -> String {
        let (host, port) = self.host_and_port();
        format!("{host}:{}", port.unwrap_or(if self.is_tls { "443" } else { "80" }))
    }

    /// The path and query, as in a request line.
    pub(super) fn target(&self) -> String {
        let path = utf8_percent_encode(&self.path, ESCAPED_IN_PATH);
        format!("{path}{}", utf8_percent_encode(&self.query, ESCAPED_IN_QUERY))
    }

    /// The `Authorization` header for the URL's name and password.
    pub(super) fn basic_authorization(&self) -> Option<String> {
        let userinfo = self.userinfo.as_deref()?;
        let (name, password) = userinfo.split_once(':').unwrap_or((userinfo, ""));
        let both = percent_decode_str(name).chain(*b":").chain(percent_decode_str(password));
        Some(format!("Basic {}", STANDARD.encode(Vec::from_iter(both))))
    }

    fn host_and_port(&self) -> (&str, Option<&str>) {
        match self.authority.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
            _ => (&self.authority, None),
        }
    }
}

/// Whether a location names neither a scheme nor a host.
pub(super) fn is_relative(location: &str) -> bool {
    let first = location.split(['/', '?', '#']).next().unwrap_or_default();
    !first.contains(':') && !location.starts_with("//")
}

/// Drops the fragment.
fn split_query(text: &str) -> (&str, &str) {
    let text = text.split_once('#').map_or(text, |(before, _)| before);
    text.split_at(text.find('?').unwrap_or(text.len()))
}

fn without_dot_segments(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(segments.pop()),
            segment => segments.push(segment),
        }
    }
    segments.extend((path.ends_with("/.") || path.ends_with("/..")).then_some(""));
    format!("/{}", segments.join("/"))
}

const ESCAPED_IN_QUERY: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>');
const ESCAPED_IN_PATH: &AsciiSet =
    &ESCAPED_IN_QUERY.add(b'`').add(b'{').add(b'}').add(b'|').add(b'^').add(b'\\');

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_resolved_against_the_url_that_redirects() {
        let base = CheckUrl::parse("https://u:p@[::1]/a/b?q").unwrap();
        for (location, address, target, has_password) in [
            ("c", "[::1]:443", "/a/c", true),
            ("../../c/.", "[::1]:443", "/c/", true),
            ("/c?to=http://x", "[::1]:443", "/c?to=http://x", true),
            ("?r#f", "[::1]:443", "/a/b?r", true),
            ("//other.test:1", "other.test:1", "/", false),
            ("HTTP://other.test:?a b", "other.test:80", "/?a%20b", false),
        ] {
            let next = base.join(location).unwrap();
            let found = (next.address(), next.target(), next.basic_authorization().is_some());
            assert_eq!(found, (address.into(), target.into(), has_password), "{location}");
        }
        for location in ["ftp://other.test/", "mailto:a", "//", "http://h:port/"] {
            assert!(base.join(location).is_err(), "{location}");
        }
    }
}
