//! Describes where a node runs, so that a schedule can tell a clone of its volume from a restart.

use std::net::SocketAddr;
use std::path::Path;

/// The same after a restart, and after a container was created again.
pub(super) fn describe(peer_urls: Vec<String>) -> String {
    let is_container = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some()
        || std::env::var_os("ECS_CONTAINER_METADATA_URI_V4").is_some()
        || ["/.dockerenv", "/run/.containerenv"].iter().any(|path| Path::new(path).exists());
    // Either file may be missing or empty.
    let read = |path: &str| std::fs::read_to_string(path).ok().filter(|id| !id.trim().is_empty());
    let machine = read("/etc/machine-id").or_else(|| read("/proc/sys/kernel/hostname"));
    stable_parts(&machine.unwrap_or_default(), peer_urls, is_container)
}

fn stable_parts(machine: &str, peer_urls: Vec<String>, is_container: bool) -> String {
    let address = |url: String| url.rsplit("://").next().map(String::from);
    let mut parts = Vec::from_iter(peer_urls.into_iter().filter_map(address));
    parts.sort_unstable();
    if is_container {
        // Each new container may get another host name and IP address.
        parts.retain(|address| address.parse::<SocketAddr>().is_err());
    } else {
        parts.push(machine.trim().into());
    }
    parts.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_machine_is_another_host_but_a_recreated_container_is_not() {
        for is_container in [false, true] {
            let host =
                |machine: &str, url: &str| stable_parts(machine, vec![url.into()], is_container);
            assert_eq!(host("a", "http://n1:2380"), host("a", "https://n1:2380"));
            assert_ne!(host("a", "n1.live:2380"), host("a", "n1.test:2380"));
            assert_eq!(host("a", "n1:2380") == host("b", "n1:2380"), is_container);
            assert_eq!(host("a", "127.0.0.1:1") == host("a", "127.0.0.1:2"), is_container);
        }
    }
}
