//! Three programs add to a counter while a fourth prints it each second. When all have ended, it has counted
//! every addition.
//!
//!     cargo run --example counting

use std::time::Duration;

use synod::client::Embedded;
use synod::client::counter::Counter;
use synod::server::{Server, ServerOptions};
use tokio::task::JoinSet;
use tokio::time::sleep;

const ADDERS: i64 = 3;
const ADDITIONS: i64 = 50;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let server = Server::start(ServerOptions::new(folder.path(), "n1"))?;
    // With `Remote` in its place the programs may be on any machine.
    let kv = Embedded::new(server.node().clone());

    let mut adders = JoinSet::new();
    for _ in 0..ADDERS {
        let visitors = Counter::new(&kv, "visitors");
        adders.spawn(async move {
            for _ in 0..ADDITIONS {
                visitors.add(1).await?;
                sleep(Duration::from_millis(30)).await;
            }
            Ok::<_, synod::client::counter::NumberError>(())
        });
    }

    let visitors = Counter::new(&kv, "visitors");
    loop {
        let sum = visitors.value().await?;
        println!("visitors: {sum}");
        if sum == ADDERS * ADDITIONS {
            break;
        }
        sleep(Duration::from_secs(1)).await;
    }
    while let Some(ended) = adders.join_next().await {
        ended??;
    }
    Ok(server.stop()?)
}
