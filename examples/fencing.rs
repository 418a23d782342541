//! The lock that people write by hand, "set the key if it is absent, with a time to live", and how it loses
//! an update: its owner pauses for longer than that, another one takes the lock, and the first one writes
//! what it had worked out before. With a fencing token the late write is refused.
//!
//!     cargo run --example fencing

use std::time::Duration;

use synod::client::{Embedded, Kv, OwnershipError, lock};
use synod::kv::PutRequest;
use synod::server::{Server, ServerOptions};
use synod::{LeaseId, client::ClientError};
use tokio::time::sleep;

/// Longer than the leases of 2 s below: a garbage collection, a laptop that sleeps, a slow disk.
const PAUSE: Duration = Duration::from_secs(4);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let server = Server::start(ServerOptions::new(folder.path(), "n1"))?;
    let kv = Embedded::new(server.node().clone());

    for fenced in [false, true] {
        write(&kv, "balance", 100).await?;
        let late = kv.lease_grant(LeaseId::NONE, 2).await?.1.id;
        let held = lock::lock(&kv, b"account", late).await?;
        let seen = read(&kv, "balance").await?;
        sleep(PAUSE).await;

        // The lease has ended, so another program gets the lock, and adds 50.
        let other = kv.lease_grant(LeaseId::NONE, 2).await?.1.id;
        let others = lock::lock(&kv, b"account", other).await?;
        write(&kv, "balance", read(&kv, "balance").await? + 50).await?;
        lock::release(&kv, &others).await?;

        // The first one goes on, and knows nothing of that: it adds 1 to what it has seen.
        if fenced {
            let (key, value) = ("balance".into(), (seen + 1).to_string().into());
            let put = PutRequest { key, value, ..PutRequest::default() };
            match held.fence(&kv).put(put).await {
                Err(OwnershipError::NotOwner) => {
                    println!("with the token: the late write is rejected")
                }
                other => println!("with the token: {other:?}"),
            }
        } else {
            write(&kv, "balance", seen + 1).await?;
        }
        println!("100 + 50: {}", read(&kv, "balance").await?);
    }
    Ok(server.stop()?)
}

async fn read(kv: &Embedded, key: &'static str) -> Result<i64, Box<dyn std::error::Error>> {
    let (_, found) = kv.get(key).await?;
    Ok(std::str::from_utf8(&found.ok_or("key not found")?.value)?.parse()?)
}

async fn write(kv: &Embedded, key: &'static str, number: i64) -> Result<(), ClientError> {
    let value = number.to_string().into();
    kv.put(PutRequest { key: key.into(), value, ..PutRequest::default() }).await.map(drop)
}
