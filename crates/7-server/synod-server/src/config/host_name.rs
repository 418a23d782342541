//! Expands `{hostname}` in advertised client addresses, for an image that cannot know its container's name.

use std::io::Write;

use synod_net::tls::self_signed_lacks;

use crate::{ConfigError, ServerOptions};

pub(super) fn expand(options: &mut ServerOptions) -> Result<(), ConfigError> {
    if !options.advertise_client.iter().any(|url| url.contains(PLACEHOLDER)) {
        return Ok(());
    }
    let name =
        std::fs::read_to_string("/proc/sys/kernel/hostname").map_err(ConfigError::HostName)?;
    let mut name = name.trim();
    // Clients trust the existing certificate, so a new host name must not replace it.
    if self_signed_lacks(&options.data, name) {
        _ = writeln!(
            std::io::stderr(),
            "synod: WARNING: advertising localhost, because the self-signed certificate is not for \
             {name}; delete fixtures/client in the data directory to get a new one"
        );
        name = "localhost";
    }
    for url in &mut options.advertise_client {
        *url = url.replace(PLACEHOLDER, name);
    }
    Ok(())
}

const PLACEHOLDER: &str = "{hostname}";
