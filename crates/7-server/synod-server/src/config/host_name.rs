//! Expands `{hostname}` in advertised addresses, for an image that cannot know its container's name.

use std::io::Write;

use synod_net::tls::self_signed_lacks;

use crate::{ConfigError, ExtraOptions, ServerOptions};

pub(super) fn expand(
    options: &mut ServerOptions,
    extra: &mut ExtraOptions,
) -> Result<(), ConfigError> {
    let flags = extra.listeners().filter_map(|listener| listener.advertise);
    let given = Vec::from_iter(
        flags.filter_map(|flag| Some((flag, extra.settings.get(&flag)?.to_owned()))),
    );
    let mut urls = options.advertise_client.iter().chain(given.iter().map(|(_, urls)| urls));
    if !urls.any(|url| url.contains(PLACEHOLDER)) {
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
    for (flag, urls) in given {
        let expanded = extra.settings.set(&flag, &urls.replace(PLACEHOLDER, name));
        expanded.map_err(|why| ConfigError::Invalid(format!("--{}: {why}", flag.name)))?;
    }
    Ok(())
}

const PLACEHOLDER: &str = "{hostname}";
