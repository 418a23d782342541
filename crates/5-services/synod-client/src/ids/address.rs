//! Finds this machine's private IP address in Linux's routing table.

use std::fs;
use std::net::Ipv4Addr;

/// The first IPv4 address of this machine that is private (10/8, 172.16/12, 192.168/16, or link-local).
#[must_use]
pub fn private_address() -> Option<Ipv4Addr> {
    first_private(&fs::read_to_string("/proc/net/fib_trie").ok()?)
}

/// In `fib_trie`, a local address is followed by the line `/32 host LOCAL`.
fn first_private(routes: &str) -> Option<Ipv4Addr> {
    let mut last = None;
    for line in routes.lines().map(str::trim) {
        if let Some(address) = line.strip_prefix("|-- ") {
            last = address.parse::<Ipv4Addr>().ok();
        }
        let is_own = line == "/32 host LOCAL";
        let private = last.filter(|address| address.is_private() || address.is_link_local());
        if is_own && private.is_some() {
            return private;
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_machines_own_private_address_is_found() {
        let routes = "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 127.0.0.1\n        /32 host LOCAL\n     \
                      |-- 10.1.0.0\n        /16 link UNICAST\n     |-- 10.1.2.3\n        /32 host LOCAL\n";
        assert_eq!(first_private(routes), Some(Ipv4Addr::new(10, 1, 2, 3)));
        assert_eq!(first_private("     |-- 8.8.8.8\n        /32 host LOCAL\n"), None);
    }
}
