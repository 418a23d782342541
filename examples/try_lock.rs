//! Ten programs want the same lock and do not wait for it: whoever does not get it does something else, and
//! tries again later.
//!
//!     cargo run --example try_lock

use std::time::Duration;

use synod::client::{Embedded, Session, lock};
use synod::server::{Server, ServerOptions};
use tokio::task::JoinSet;
use tokio::time::sleep;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let server = Server::start(ServerOptions::new(folder.path(), "n1"))?;
    let kv = Embedded::new(server.node().clone());

    let mut programs = JoinSet::new();
    for number in 1..=10 {
        let kv = kv.clone();
        programs.spawn(async move {
            // Its lease is kept alive as long as the program lives. If it dies, the lock is free 10 s later.
            let session = Session::open(&kv, 10).await?;
            let mut in_vain = 0;
            loop {
                if let Some(held) = session.try_lock(b"printer").await? {
                    println!("{number} prints, after {in_vain} failed attempts");
                    sleep(Duration::from_millis(20)).await;
                    lock::release(&kv, &held).await?;
                    return Ok(session.close().await?);
                }
                in_vain += 1;
                sleep(Duration::from_millis(10 * number)).await;
            }
        });
    }
    while let Some(ended) = programs.join_next().await {
        ended?.map_err(|error: synod::client::OwnershipError| error)?;
    }
    println!("all clients have printed");
    Ok(server.stop()?)
}
