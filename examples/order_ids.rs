//! Two shops number their orders without asking each other. No number is given twice, and sorted by number
//! the orders stand in the order of their times.
//!
//!     cargo run --example order_ids

use std::collections::BTreeMap;
use std::time::Duration;

use synod::client::Embedded;
use synod::client::ids::{IdSettings, IdSource, Layout};
use synod::server::{Server, ServerOptions};
use tokio::time::sleep;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let server = Server::start(ServerOptions::new(folder.path(), "n1"))?;
    let kv = Embedded::new(server.node().clone());

    // Each borrows a machine number from the cluster; after that an id costs no request.
    let north = IdSource::open(&kv, "order-ids", IdSettings::default()).await?;
    let south = IdSource::open(&kv, "order-ids", IdSettings::default()).await?;
    println!("machines {} and {}", north.machine(), south.machine());

    let mut orders = BTreeMap::new();
    for order in 1..=6 {
        let shop = if order % 2 == 0 { &north } else { &south };
        orders.insert(shop.next().await?, order);
        sleep(Duration::from_millis(20)).await;
    }
    for (id, order) in &orders {
        let parts = Layout::SONYFLAKE.decode(*id).ok_or("not a valid Sonyflake ID")?;
        println!("{id}: order {order}, by machine {}", parts.machine);
    }
    assert!(orders.values().is_sorted());

    north.close().await?;
    south.close().await?;
    Ok(server.stop()?)
}
