//! Gets the authority's key and writes the node's certificates, before the node boots.
//!
//! The key is stored first, and all other files follow from it. A start after a crash repeats the same steps.

use std::sync::Arc;
use std::time::Duration;

use synod_base::address::{self, host_and_port};
use synod_client::background::essential;
use synod_client::tls::WORKER_NAME;
use synod_protocol::Settings;

use super::authority::Ca;
use super::directory::{CLIENT_CONFIG, Directory, KEY, PEER_CA, SERVER};
use super::renewal::Renewal;
use super::{Authority, JoinToken, PkiError, is_secure};
use crate::data_folder::{DataFolder, load_peer_urls};
use crate::peer::fetch_authority;
use crate::settings::{AUTHORITY_KEY, CERT_HOSTS, CERT_LIFETIME, JOIN, JOIN_TOKEN, S3_DOMAINS};
use crate::{ExtraOptions, InitialState, ServerOptions, is_repair_pending};

/// Also starts the renewals, because a node may wait long for its peers. `None` without `--secure`.
pub(crate) async fn prepare(
    options: &ServerOptions,
    extra: &ExtraOptions,
    client_urls: Vec<String>,
) -> Result<Option<Arc<Authority>>, PkiError> {
    if !is_secure(&extra.settings) {
        return Ok(None);
    }
    let files = Directory::of(&options.data);
    let authority = Arc::new(find_authority(options, &extra.settings, &files).await?);
    let renewal = Renewal {
        authority: authority.clone(),
        files: files.clone(),
        hosts: hosts(options, extra, &client_urls),
        lifetime: extra.settings.value(&CERT_LIFETIME).unwrap_or(DEFAULT_LIFETIME),
    };
    let has_same_key = renewal.has_ca(PEER_CA, Ca::Peers);
    let written = renewal.issue().and_then(|issued_at| {
        // The operator may have entered a new password.
        if files.read(CLIENT_CONFIG)?.is_none_or(|text| text.is_empty()) {
            files.write(CLIENT_CONFIG, &client_config(options, &authority, &client_urls))?;
        }
        Ok(issued_at)
    });
    let issued_at = match written {
        // A node must be able to restart on a full disk.
        Err(error @ PkiError::File { .. }) if has_same_key => {
            tracing::warn!("starting with the existing certificates: {error}");
            None
        }
        written => Some(written?),
    };
    tokio::spawn(essential("certificate-renewal", renewal.run(issued_at)));
    Ok(Some(authority))
}

async fn find_authority(
    options: &ServerOptions,
    given: &Settings,
    files: &Directory,
) -> Result<Authority, PkiError> {
    // The boot reports an identity that cannot be read.
    let is_new = matches!(DataFolder::stored_identity(&options.data), Ok(None));
    if let Some(path) = given.value(&AUTHORITY_KEY) {
        // The clients of the key's cluster would trust the empty one, which has the same root password.
        let is_alone =
            options.initial_state == InitialState::New && options.initial_cluster.is_empty();
        if is_new && is_alone && !is_repair_pending(&options.data) {
            return Err(PkiError::NoMembers(options.name.clone()));
        }
        return match std::fs::read(&path) {
            Ok(pem) => Authority::from_pem(&pem).ok_or(PkiError::BadKey(path)),
            Err(source) => Err(PkiError::File { path, source }),
        };
    }
    let token = given.value(&JOIN_TOKEN).filter(|text| !text.is_empty());
    let token = token.map(|text| JoinToken::parse(&text).ok_or(PkiError::BadToken)).transpose()?;
    if let Some(pem) = files.read(KEY)? {
        let stored = Authority::from_pem(&pem).ok_or_else(|| PkiError::BadKey(files.path(KEY)))?;
        if token.is_some_and(|token| token.public_key != stored.public_key) {
            return Err(PkiError::OtherCluster(files.path(KEY)));
        }
        return Ok(stored);
    }
    let authority = match token {
        Some(token) => {
            let peers = given.value(&JOIN).unwrap_or_default();
            fetch_authority(&token, &peers, options.join_timeout).await?
        }
        // Clients trust the previous key.
        None if files.path(PEER_CA).exists() => return Err(PkiError::LostKey(files.path(KEY))),
        None if is_only_member(options) => {
            if !is_new {
                tracing::warn!(
                    "creating a new authority for existing data: clients need the new ca.pem, and \
                     users keep their passwords; to keep an earlier one, give --authority-key"
                );
            }
            Authority::generate()?
        }
        None if is_new && options.initial_state != InitialState::New => {
            return Err(PkiError::NoToken);
        }
        None => return Err(PkiError::NoKey),
    };
    files.write(KEY, &authority.key_pem)?;
    Ok(authority)
}

fn is_only_member(options: &ServerOptions) -> bool {
    options.initial_state == InitialState::New
        && options.initial_cluster.iter().all(|(name, _)| *name == options.name)
        && load_peer_urls(&options.data).is_ok_and(|peers| peers.is_empty())
}

/// The names and addresses under which clients and peers may reach this node.
fn hosts(options: &ServerOptions, extra: &ExtraOptions, client_urls: &[String]) -> Vec<String> {
    let mut urls = options.advertised_peer_urls();
    urls.extend([client_urls, &options.listen_client[..], &options.listen_peer[..]].concat());
    urls.extend_from_slice(&options.listen_metrics);
    for listener in extra.listeners() {
        urls.extend(listener.listen_urls(&extra.settings));
        urls.extend(listener.advertised_urls(&extra.settings));
    }
    let mut hosts = Vec::from(["localhost", "127.0.0.1", "::1", WORKER_NAME].map(String::from));
    for (host, _) in urls.iter().filter_map(|url| host_and_port(url).rsplit_once(':')) {
        hosts.push(host.trim_matches(['[', ']']).to_owned());
    }
    let further = extra.settings.value(&CERT_HOSTS).unwrap_or_default();
    hosts.extend(address::entries(&further).map(String::from));
    if let Some(domains) = extra.settings.value(&S3_DOMAINS) {
        hosts.extend(
            address::entries(&domains).flat_map(|own| [own.to_owned(), format!("*.{own}")]),
        );
    }
    hosts.retain(|host| !host.is_empty());
    hosts.sort_unstable();
    hosts.dedup();
    hosts
}

fn client_config(options: &ServerOptions, authority: &Authority, client_urls: &[String]) -> String {
    let mut text = format!(
        "# For SYNOD_CLIENT_CONFIG. Paths are relative to this file.\n\
         endpoints = {:?}\nuser = \"root:{}\"\n",
        client_urls.join(","),
        authority.first_root_password()
    );
    let generated = Directory::of(&options.data).path(SERVER);
    if options.client_tls.identity.as_ref().is_some_and(|own| own.certificate == generated) {
        text.push_str("cacert = \"ca.pem\"\ncert = \"client.pem\"\nkey = \"client.pem\"\n");
    }
    text
}

const DEFAULT_LIFETIME: Duration = Duration::from_hours(90 * 24);
