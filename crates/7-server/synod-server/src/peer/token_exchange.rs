//! Exchanges a join token for the authority's key. On the peer port of a node with `--secure`, a connection
//! without a certificate can do only this.
//!
//! The new node sends its token only after TLS has verified the peer with the token's public key. A wrong, an
//! expired and a revoked token all get the same response.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use synod_base::address::host_and_port;
use synod_client::audit::{Event, Kind, Outcome};
use synod_net::tls::Stream;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout};

use super::HELLO_TIMEOUT;
use super::dialer::Dialer;
use super::error::{DialError, ServeError};
use super::frame::{FrameReader, put_frame};
use super::hello::{MAX_HELLO_ANSWER_BYTES, MAX_HELLO_BYTES};
use crate::pki::{Authority, JoinToken, JoinTokens, PkiError};

/// Asks the peers in turn, until one decides or none is left that could.
pub(crate) async fn fetch_authority(
    token: &JoinToken,
    peers: &[String],
    time_limit: Duration,
) -> Result<Authority, PkiError> {
    let (dialer, deadline) = (Dialer::new(Some(token.tls()?)), Instant::now() + time_limit);
    loop {
        let (mut reasons, mut unverified) = (Vec::new(), 0);
        for peer in peers {
            let response = timeout(HELLO_TIMEOUT, ask(&dialer, peer, token)).await;
            let reason = match response.unwrap_or(Err(DialError::JoinTimeout)) {
                Ok(body) if body == REFUSED => {
                    let why = ServeError::InvalidToken;
                    return Err(PkiError::NotJoined(format!("{why}; see `synod join-tokens`")));
                }
                Ok(body) => match Authority::from_pem(&body) {
                    Some(authority) => return Ok(authority),
                    None => "it is starting, or its cluster has no leader".to_owned(),
                },
                Err(DialError::Tls(error)) if error.kind() == io::ErrorKind::InvalidData => {
                    unverified += 1;
                    format!("not a peer address of the token's cluster ({})", DialError::Tls(error))
                }
                Err(error) => error.to_string(),
            };
            reasons.push(format!("{peer}: {reason}"));
        }
        if unverified == peers.len() || Instant::now() >= deadline {
            return Err(PkiError::NotJoined(reasons.join("; ")));
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn ask(dialer: &Dialer, peer: &str, token: &JoinToken) -> Result<Bytes, DialError> {
    // An `http://` address must not get the token in plain text.
    let mut stream =
        dialer.dial(&dialer.address(&format!("https://{}", host_and_port(peer)))).await?;
    send(&mut stream, &token.to_string()).await?;
    FrameReader::new(stream, MAX_HELLO_ANSWER_BYTES).next().await?.ok_or(DialError::Closed)
}

/// The member's side.
pub(super) async fn serve(tokens: &JoinTokens, stream: Stream) -> Result<(), ServeError> {
    let from = stream.socket().peer_addr()?;
    let mut reader = FrameReader::new(stream, MAX_HELLO_BYTES);
    let Some(body) = reader.next().await? else { return Ok(()) };
    let token =
        JoinToken::parse(&String::from_utf8_lossy(&body)).ok_or(ServeError::InvalidToken)?;
    let record = |kind: Kind, outcome: Outcome, reason: &str| {
        let event = Event { kind, action: "join", object: token.id.as_bytes(), outcome, reason };
        tokens.audit_log.sink("peer", Some(from.ip())).record(None, event);
    };
    let (response, result) = match tokens.redeem(&token).await {
        Ok(Some(key)) => {
            record(Kind::Change, Outcome::Ok, "");
            (key, Ok(()))
        }
        Ok(None) => {
            record(Kind::Login, Outcome::Failed, "invalid join token");
            (REFUSED, Err(ServeError::InvalidToken))
        }
        Err(error) => (UNAVAILABLE, Err(ServeError::TokenUnchecked(error))),
    };
    send(reader.stream_mut(), response).await?;
    result
}

async fn send(stream: &mut Stream, text: &str) -> io::Result<()> {
    let mut out = BytesMut::new();
    put_frame(&mut out, text.as_bytes());
    stream.write_all(&out).await?;
    stream.flush().await
}

const REFUSED: &str = "refused";
const UNAVAILABLE: &str = "unavailable";
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
