//! A service that is found by its name, and restarted without a failed call. Beside a `synod up`:
//!
//!     cargo build --example greeting && alias greeting=$PWD/target/debug/examples/greeting
//!     greeting serve 127.0.0.1:8001 & greeting serve 127.0.0.1:8002 & greeting serve 127.0.0.1:8003 &
//!     curl '127.0.0.1:8001/greeting?name=Ann'
//!     greeting call Ann                # by name: over HTTP, and with gRPC's four kinds of call
//!     greeting load 2000               # so many calls a second until Ctrl-C; kill instances meanwhile
//!
//! Words after the address are tags. With `gateway`, `synod gateway` serves it as the host `greeting`.

mod calls;
mod server;

use synod::client::{Remote, RemoteOptions};
use synod::registry::Registry;
use tokio::signal::unix::{SignalKind, signal};

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let endpoints = std::env::var("SYNOD_ENDPOINTS").unwrap_or_else(|_| "127.0.0.1:2379".into());
    let registry = Registry::new(&Remote::new(&[endpoints], RemoteOptions::default())?);
    let words: Vec<String> = std::env::args().skip(1).collect();
    match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["serve", address, ref tags @ ..] => {
            server::serve(&registry, address, tags, shutdown_signal()?).await
        }
        ["call", name] => calls::each_kind(&registry, name).await,
        ["load", rate] => calls::load(&registry, rate.parse()?, shutdown_signal()?).await,
        _ => {
            Err("expected one of: serve HOST:PORT [TAG..], call NAME, load CALLS_PER_SECOND".into())
        }
    }
}

fn shutdown_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}
