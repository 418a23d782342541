//! Connects to a server and logs in, with `mysql_native_password` or `caching_sha2_password`.

use std::io;

use mysql_common::auth::plugins::caching_sha2_password::scramble_sha256;
use mysql_common::auth::plugins::mysql_native_password::scramble_native;
use synod_client::tls::{Tls, Trust, authorities, server_name};
use synod_mysql_wire::{Greeting, Login, Reader, SqlError, capability};
use synod_net::tls::Stream;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::url::TlsMode;
use crate::{Packets, ShardUrl, configure_socket};

/// A refusal by the server is returned as a [`SqlError`] inside the error.
pub(crate) async fn log_in(url: &ShardUrl, capabilities: u32) -> io::Result<(Packets, Greeting)> {
    let mut socket = TcpStream::connect(&url.address).await?;
    synod_net::descriptors::check_backend_socket(&socket)?;
    configure_socket(&socket)?;
    // Keep-alive probes start only after a request has been acknowledged.
    #[cfg(target_os = "linux")]
    rustix::net::sockopt::set_tcp_user_timeout(&socket, 20_000)?;
    let first = Packets::read_unbuffered(&mut socket).await?;
    let greeting =
        SqlError::check(&first).and(Greeting::decode(&first)).map_err(io::Error::other)?;
    let trust = choose_trust(url, &greeting, &socket)?;
    let plugin = if greeting.plugin == SHA2 { SHA2 } else { NATIVE };
    let login = Login {
        capabilities: capability::COMMON
            | capability::LOCAL_FILES
            | capabilities
            | trust.as_ref().map_or(0, |_| capability::SSL),
        collation: UTF8MB4_GENERAL_CI,
        user: url.user.clone(),
        auth_response: scramble(plugin, &greeting.nonce, &url.password)?,
        database: url.database.clone(),
        plugin: plugin.into(),
        client_name: None,
    }
    .encode();
    let mut packets = match &trust {
        None => Packets::new(Stream::Plain(socket), 1),
        Some(trust) => {
            Packets::write_unbuffered(&mut socket, 1, &login[..Login::TLS_REQUEST_SIZE]).await?;
            let config = Tls::new(trust, None).map_err(io::Error::other)?.config(&[]);
            let name = server_name(&url.address).map_err(io::Error::other)?;
            let stream = TlsConnector::from(config).connect(name, socket).await?;
            Packets::new(Stream::Tls(Box::new(stream.into())), 2)
        }
    };
    packets.write(&login);
    authenticate(&mut packets, greeting.nonce, &url.password, trust.is_some()).await?;
    Ok((packets, greeting))
}

/// `None` for a connection without TLS.
fn choose_trust(
    url: &ShardUrl,
    greeting: &Greeting,
    socket: &TcpStream,
) -> io::Result<Option<Trust>> {
    let is_offered = greeting.capabilities & capability::SSL != 0;
    Ok(match &url.tls {
        TlsMode::Disabled => None,
        TlsMode::Preferred if !is_offered || socket.peer_addr()?.ip().is_loopback() => None,
        _ if !is_offered => return Err(io::Error::other("it does not offer TLS")),
        TlsMode::Preferred | TlsMode::Required => Some(Trust::Anybody),
        TlsMode::VerifyIdentity(None) => Some(Trust::System),
        TlsMode::VerifyIdentity(Some(path)) => {
            let unreadable = |error| io::Error::other(format!("{}: {error}", path.display()));
            let pem = std::fs::read(path).map_err(unreadable)?;
            Some(Trust::Authorities(authorities(&pem).map_err(io::Error::other)?))
        }
    })
}

async fn authenticate(
    packets: &mut Packets,
    mut nonce: [u8; 20],
    password: &str,
    is_tls: bool,
) -> io::Result<()> {
    let terminated = || password.bytes().chain([0]);
    loop {
        packets.flush().await?;
        let packet = packets.read().await?;
        SqlError::check(packet).map_err(io::Error::other)?;
        let response = match packet {
            [0, ..] => return Ok(()),
            [0xfe, switch @ ..] => {
                let mut reader = Reader(switch);
                let plugin = String::from_utf8_lossy(reader.terminated());
                nonce = reader.0.first_chunk().copied().unwrap_or(nonce);
                scramble(&plugin, &nonce, password)?
            }
            [1, FAST_AUTH_SUCCESS] => continue,
            [1, PERFORM_FULL_AUTH] if is_tls => terminated().collect(),
            [1, PERFORM_FULL_AUTH] => vec![REQUEST_PUBLIC_KEY],
            [1, public_key @ ..] => {
                let masked = terminated().zip(nonce.iter().cycle()).map(|(byte, mask)| byte ^ mask);
                mysql_common::crypto::encrypt(&Vec::from_iter(masked), public_key)
                    .map_err(io::Error::other)?
            }
            _ => return Err(io::Error::other(SqlError::malformed())),
        };
        packets.write(&response);
    }
}

fn scramble(plugin: &str, nonce: &[u8; 20], password: &str) -> io::Result<Vec<u8>> {
    match plugin {
        NATIVE => Ok(scramble_native(nonce, password.as_bytes()).map_or(Vec::new(), Vec::from)),
        SHA2 => Ok(scramble_sha256(nonce, password.as_bytes()).map_or(Vec::new(), Vec::from)),
        _ => Err(io::Error::other(format!(
            "its user needs the plugin {plugin}; use {NATIVE} or {SHA2}"
        ))),
    }
}

const NATIVE: &str = "mysql_native_password";
const SHA2: &str = "caching_sha2_password";
const REQUEST_PUBLIC_KEY: u8 = 2;
const FAST_AUTH_SUCCESS: u8 = 3;
const PERFORM_FULL_AUTH: u8 = 4;
const UTF8MB4_GENERAL_CI: u8 = 45;
