//! Keeps connections with an NTLM or Negotiate login apart. These schemes authenticate a connection rather
//! than a request (RFC 4559, section 6), so one that has carried their credentials never enters a pool.
//!
//! It stays with the client's connection instead. If that may carry the requests of several users, only an
//! unfinished handshake is kept, and only the next step of a handshake gets it.

use std::sync::{Arc, Mutex};

use hyper::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use hyper::http::request::Parts;
use hyper::{Response, StatusCode, Version};
use synod_base::lock;
use synod_net::tls::Stream;

use super::http1::is_silent;
use crate::downstream::Client;

/// The idle connections that belong to one client connection, with their endpoint IDs. The oldest is first.
#[derive(Default)]
pub(crate) struct PinnedConnections(Mutex<Vec<(u64, Stream)>>);

/// One request's access to the pinned connections of its client.
#[derive(Clone)]
pub(crate) struct Login {
    client: Arc<Client>,
    pub has_credentials: bool,
    /// The client uses HTTP/2, or is a trusted proxy.
    is_multiplexed: bool,
    may_use_pinned: bool,
}

impl Login {
    /// `None` if the request has nothing to do with such a login.
    pub fn of(client: &Arc<Client>, request: &Parts) -> Option<Login> {
        let mut credentials = request.headers.get_all(AUTHORIZATION).iter();
        let token = credentials.find_map(|value| token_of(value.as_bytes()));
        let is_multiplexed = request.version == Version::HTTP_2 || client.peer.is_trusted();
        let may_use_pinned = !is_multiplexed || token.is_some_and(|token| !is_first_step(token));
        let has_credentials = token.is_some();
        (has_credentials || (may_use_pinned && !lock(&client.pinned.0).is_empty())).then(|| Login {
            client: client.clone(),
            has_credentials,
            is_multiplexed,
            may_use_pinned,
        })
    }

    /// The IDs of the endpoints at which the request would find a login.
    pub fn endpoints(&self) -> Vec<u64> {
        let pinned = lock(&self.client.pinned.0);
        pinned.iter().filter(|_| self.may_use_pinned).map(|(endpoint, _)| *endpoint).collect()
    }

    pub(super) fn take(&self, endpoint: u64) -> Option<Stream> {
        let mut pinned = lock(&self.client.pinned.0);
        pinned.retain_mut(|(_, stream)| is_silent(stream));
        let position = pinned.iter().position(|(id, _)| self.may_use_pinned && *id == endpoint)?;
        Some(pinned.remove(position).1)
    }

    /// Whether the connection is kept after this response.
    pub(super) fn continues_after(&self, response: &Response<()>) -> bool {
        let challenges = response.headers().get_all(WWW_AUTHENTICATE).iter();
        let mut tokens = challenges.filter_map(|value| token_of(value.as_bytes()));
        !self.is_multiplexed
            || (response.status() == StatusCode::UNAUTHORIZED
                && tokens.any(|token| !token.is_empty()))
    }

    pub(super) fn keep(&self, endpoint: u64, stream: Stream) {
        let mut pinned = lock(&self.client.pinned.0);
        if pinned.len() == MAX_PINNED_CONNECTIONS {
            pinned.remove(0);
        }
        pinned.push((endpoint, stream));
    }
}

/// The longest token of the schemes in a header's value. It is empty if a scheme is only named.
fn token_of(value: &[u8]) -> Option<&[u8]> {
    let tokens = value.split(|byte| *byte == b',').filter_map(|item| {
        SCHEMES.iter().find_map(|scheme| {
            let (name, token) = item.trim_ascii().split_at_checked(scheme.len())?;
            name.eq_ignore_ascii_case(scheme).then(|| token.trim_ascii())
        })
    });
    tokens.max_by_key(|token| token.len())
}

/// Recognizes the Base64 of NTLM's message type 1, and of the tag 0x60 of an initial GSS-API token.
fn is_first_step(token: &[u8]) -> bool {
    token.starts_with(b"TlRMTVNTUAAB") || matches!(token, [] | [b'Y', b'A'..=b'P', ..])
}

const SCHEMES: [&[u8]; 4] = [b"NTLM", b"Negotiate", b"Nego2", b"Kerberos"];
/// For one client connection. One more closes the oldest, whose user is then asked to log in again.
const MAX_PINNED_CONNECTIONS: usize = 16;
