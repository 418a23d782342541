//! Pairs the client port's addresses, and reads the flags that refer to listeners by name.

use std::collections::BTreeMap;

use synod_base::address;
use synod_protocol::{Endpoint, Settings};

use super::ConfigError::{self, Invalid};
use super::settings::{CLIENT_CERT_PORTS, LISTENER_USERS};
use crate::{ExtraOptions, ServerOptions};

/// Moves the names from the options into `extra`. Call it once the port's TLS is configured.
pub(super) fn pair_client_addresses(
    options: &mut ServerOptions,
    extra: &mut ExtraOptions,
) -> Result<(), ConfigError> {
    let listen = address::urls(&options.listen_client);
    let advertise = address::endpoints(&options.advertise_client);
    let has_names =
        listen.iter().chain(&advertise).any(|url| Endpoint::parse(url, &[]).name.is_some());
    // As in etcd, every client is then told all addresses.
    if !has_names {
        return Ok(());
    }
    let mut endpoints = Endpoint::pair(&listen, &advertise, &[])
        .map_err(|why| Invalid(format!("--listen-client and --advertise-client: {why}")))?;
    for Endpoint { url, advertised, .. } in &mut endpoints {
        // The name had the place of the scheme, which etcd's clients need.
        if let Some(advertised) = advertised.as_mut().filter(|text| !text.contains("://")) {
            advertised
                .insert_str(0, if options.client_tls.is_for(url) { "https://" } else { "http://" });
        }
    }
    options.listen_client = endpoints.iter().map(|entry| entry.url.clone()).collect();
    options.advertise_client =
        endpoints.iter().filter_map(|entry| entry.advertised.clone()).collect();
    extra.client_endpoints = endpoints;
    Ok(())
}

/// Refuses a flag that would have no effect on the listener that it names.
pub(super) fn check_security(
    options: &ServerOptions,
    extra: &ExtraOptions,
) -> Result<(), ConfigError> {
    let mut endpoints = extra.client_endpoints.clone();
    let settings = extra.settings.clone().or(options.protocol_settings());
    for listener in [synod_redis_server::LISTENER, synod_kafka_server::LISTENER] {
        let paired = listener.endpoints(&settings);
        endpoints
            .extend(paired.map_err(|why| Invalid(format!("--{}: {why}", listener.listen.name)))?);
    }
    let (users, certified) = (listener_users(&settings), certified_listeners(&settings));
    let flags = users.keys().map(|name| ("--listener-users", name));
    for (flag, name) in flags.chain(certified.iter().map(|name| ("--client-cert-ports", name))) {
        if !endpoints.iter().any(|entry| entry.name.as_ref() == Some(name)) {
            return Err(Invalid(format!(
                "{flag}: no client, Redis or Kafka listener is named {name}"
            )));
        }
    }
    let plain = endpoints.iter().filter(|entry| !options.client_tls.is_for(&entry.url));
    match plain.flat_map(|entry| &entry.name).find(|name| certified.contains(name)) {
        Some(name) => Err(Invalid(format!("--client-cert-ports: the listener {name} has no TLS"))),
        None => Ok(()),
    }
}

/// The user of each listener that has one.
pub(crate) fn listener_users(settings: &Settings) -> BTreeMap<String, String> {
    let text = settings.value(&LISTENER_USERS);
    text.map(|text| parse_users(&text).expect("the setting was validated")).unwrap_or_default()
}

pub(super) fn parse_users(text: &str) -> Result<BTreeMap<String, String>, &'static str> {
    let mut users = BTreeMap::new();
    for entry in address::entries(text) {
        let pair =
            entry.split_once('=').filter(|(name, user)| !name.is_empty() && !user.is_empty());
        let (name, user) = pair.ok_or("expected NAME=USER, such as INTERNAL=app")?;
        if users.insert(name.into(), user.into()).is_some() {
            return Err("a listener has two users");
        }
    }
    Ok(users)
}

/// The names of listeners in `--client-cert-ports`. Those of ports are in lower case.
pub(crate) fn certified_listeners(settings: &Settings) -> Vec<String> {
    let ports = settings.value(&CLIENT_CERT_PORTS).unwrap_or_default();
    let names = address::entries(&ports).filter(|port| port.starts_with(char::is_uppercase));
    names.map(String::from).collect()
}
