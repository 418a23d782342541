//! A table of users, divided into ranges of ids. A user is found by id with one hop, and by email through a
//! second row, which one transaction writes together with the first although it lies in another range.
//!
//!     cargo run --example users_table

use std::time::Duration;

use serde::{Deserialize, Serialize};
use synod::server::{Server, ServerOptions};
use synod::tables::{Expect, Router, Scheme, Span, Splitting, Tables, Txn};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Serialize, Deserialize)]
struct User {
    name: String,
    password_hash: String,
    email: String,
}

/// The least there is, to keep the example quick. Real passwords want `bcrypt::DEFAULT_COST`.
const COST: u32 = 4;

/// False if the id or the email is taken.
async fn sign_up(tables: &impl Tables, id: u64, name: &str, password: &str) -> Result<bool> {
    let email = format!("{name}@example.org");
    let user = User { name: name.into(), password_hash: bcrypt::hash(password, COST)?, email };
    let txn = Txn::default()
        .when(id, Expect::Absent)
        .when(user.email.as_str(), Expect::Absent)
        .put(id, serde_json::to_vec(&user)?)
        .put(user.email.as_str(), id.to_string());
    Ok(tables.transact("users", txn).await?.succeeded)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let server = Server::start(ServerOptions::new(folder.path(), "n1"))?;
    assert!(server.wait_ready(Duration::from_secs(60)));
    // `synod::client::Remote` does the same on a cluster.
    let tables = Router::new(server.node().clone());

    tables.create_table("users", Scheme::Range(Splitting::default())).await?;
    // Ranges split by themselves when they are large or busy; these are neither.
    tables.split("users", 1000).await?;
    let table = tables.split("users", 2000).await?;

    for (id, name) in [(2500, "cleo"), (7, "ann"), (1200, "bob"), (8, "ann")] {
        if !sign_up(&tables, id, name, "open sesame").await? {
            println!("{id}: the email of {name} is taken");
        }
    }

    let id = tables.get_row("users", "bob@example.org").await?.ok_or("no such email")?;
    let row = tables.get_row("users", str::from_utf8(&id)?).await?.ok_or("no such user")?;
    let bob: User = serde_json::from_slice(&row)?;
    println!("{} may log in: {}", bob.name, bcrypt::verify("open sesame", &bob.password_hash)?);

    let mut next = Some(0.into());
    while let Some(from) = next {
        let page = tables.scan("users", Span { from, to: Some(3000.into()) }, 100).await?;
        for (id, row) in page.rows {
            let user: User = serde_json::from_slice(&row)?;
            println!("{id}: {} in range {}", user.email, table.locate(&id)?);
        }
        next = page.next;
    }
    Ok(server.stop()?)
}
