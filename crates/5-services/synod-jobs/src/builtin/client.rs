//! Extracts the client from the fields that precede the time in an access log line.
//!
//! | what stands there | who writes it |
//! |---|---|
//! | `client ident user` | the common and the combined format |
//! | `host:port client ident user`, `host client ident user` | Apache's `vhost_combined`, nginx's `$host` |
//! | `host - client - user`, `client host user` | nginx, as people set it up |
//! | `client, proxy, proxy ident user` | either, with `X-Forwarded-For` |
//! | `Mar 24 10:00:01 machine nginx: client ident user` | a log that came by syslog |
//!
//! The client is the last field that is an IP address, or the first address of a comma-separated list. The
//! host can also be an address; it precedes the client in all but one of these formats. If the server
//! resolves names there is no address, and the client is the first field, or the second after a host. Any
//! other line is malformed: a host must never be counted as a client.

use core::net::IpAddr;

/// The client, or `None` if it is ambiguous.
pub(super) fn client(before_time: &[u8]) -> Option<&[u8]> {
    let words = || before_time.split(|&byte| byte == b' ').filter(|word| !word.is_empty());
    let (mut client, mut is_list) = (None, false);
    for word in words() {
        let address = address(word);
        if address.is_some() && !is_list {
            client = address;
        }
        is_list = address.is_some() && word.ends_with(b",");
    }
    client.or_else(|| named_client(words()))
}

/// The client where no word is an address.
fn named_client<'l>(mut words: impl Iterator<Item = &'l [u8]>) -> Option<&'l [u8]> {
    let first = words.next()?;
    let (second, third, has_more) = (words.next(), words.next(), words.next().is_some());
    match (without_port(first), second) {
        // A field with a port is the host, unless it is an address and there is no other candidate.
        (Some(name), None | Some(b"-")) => address(name),
        (Some(_), client) => client,
        (None, None | Some(b"-")) => Some(first),
        (None, _) if !has_more => Some(first),
        (None, client) => client.filter(|_| third == Some(b"-")),
    }
}

/// The address that a word is, or begins with if it is a list.
fn address(word: &[u8]) -> Option<&[u8]> {
    let is_around = |byte: &u8| matches!(byte, b'"' | b'[' | b']');
    let start = word.iter().position(|byte| !is_around(byte))?;
    let is_end = |byte: &u8| is_around(byte) || *byte == b',';
    let length = word[start..].iter().position(is_end).unwrap_or(word.len() - start);
    let address = &word[start..start + length];
    // Strip the zone ID of a link-local address.
    let number = address.split(|&byte| byte == b'%').next()?;
    let is_address = std::str::from_utf8(number).is_ok_and(|text| text.parse::<IpAddr>().is_ok());
    is_address.then_some(address)
}

/// Strips a port such as `:80`.
fn without_port(word: &[u8]) -> Option<&[u8]> {
    let colon = memchr::memrchr(b':', word)?;
    let port = &word[colon + 1..];
    (!port.is_empty() && port.iter().all(u8::is_ascii_digit)).then(|| &word[..colon])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_found_behind_the_host_that_was_asked_and_a_host_is_none() {
        for (before, expected) in [
            ("192.0.2.9 - -", "192.0.2.9"),
            ("192.0.2.9 - Bob B.", "192.0.2.9"),
            ("2001:db8::7 bob -", "2001:db8::7"),
            ("fe80::1%eth0 - -", "fe80::1%eth0"),
            ("192.0.2.9", "192.0.2.9"),
            ("www.example.com:443 192.0.2.9 - -", "192.0.2.9"),
            ("www.example.com:443 ::1 0 alice", "::1"),
            ("www.example.com 192.0.2.9 - Bob B.", "192.0.2.9"),
            ("www.example.com - 192.0.2.9 - -", "192.0.2.9"),
            ("192.0.2.9 www.example.com -", "192.0.2.9"),
            ("192.0.2.1:80 198.51.100.7 - -", "198.51.100.7"),
            ("192.0.2.1 198.51.100.7 - -", "198.51.100.7"),
            ("[2001:db8::1]:443 198.51.100.7 - -", "198.51.100.7"),
            ("203.0.113.9, 10.0.0.1, 10.0.0.2 - -", "203.0.113.9"),
            ("\"203.0.113.9,10.0.0.1\" - -", "203.0.113.9"),
            ("10.0.0.1 203.0.113.9, 10.0.0.2 -", "203.0.113.9"),
            ("Mar 24 10:00:01 web1 nginx: 192.0.2.9 - -", "192.0.2.9"),
            ("192.0.2.9:51234 - -", "192.0.2.9"),
            ("client.example.net - -", "client.example.net"),
            ("client.example.net bob -", "client.example.net"),
            ("client.example.net - Bob B.", "client.example.net"),
            ("www.example.com:443 client.example.net - -", "client.example.net"),
            ("www.example.com client.example.net - -", "client.example.net"),
            ("unix: - -", "unix:"),
        ] {
            let found = client(before.as_bytes()).map(String::from_utf8_lossy);
            assert_eq!(found.as_deref(), Some(expected), "{before}");
        }
        for before in ["", "www.example.com:443 - -", "Mar 24 10:00:01 web1 nginx: client.net - -"]
        {
            assert_eq!(client(before.as_bytes()), None, "{before}");
        }
    }
}
