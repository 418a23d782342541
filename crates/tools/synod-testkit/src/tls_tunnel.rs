//! Lets a client that knows only plain TCP talk to a port with TLS.

use std::io;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::LazyLock;

use synod_client::tls::{Tls, server_name};
use tokio::runtime::{Builder, Handle};
use tokio_rustls::TlsConnector;

use crate::TIMEOUT;

/// Opens a TLS connection, and returns a plain one whose bytes go through it. If either ends, so does the
/// other. After an error, the server has received no data.
pub fn connect(address: &str, tls: &Tls) -> io::Result<TcpStream> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let near_end = TcpStream::connect(listener.local_addr()?)?;
    let far_end = listener.accept()?.0;
    RUNTIME.block_on(async {
        let server = tokio::net::TcpStream::connect(address).await?;
        server.set_nodelay(true)?;
        let handshake =
            TlsConnector::from(tls.config(&[])).connect(server_name(address).unwrap(), server);
        let mut server = tokio::time::timeout(TIMEOUT, handshake).await??;
        far_end.set_nodelay(true)?;
        far_end.set_nonblocking(true)?;
        let mut far_end = tokio::net::TcpStream::from_std(far_end)?;
        // The client learns of a failure when its end is closed.
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut far_end, &mut server).await });
        Ok(near_end)
    })
}

/// It runs until the test's process ends.
static RUNTIME: LazyLock<Handle> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let handle = runtime.handle().clone();
    std::thread::spawn(move || runtime.block_on(std::future::pending::<()>()));
    handle
});
