//! What the `sql_*` tests share: real database servers, Synod in front of them, and a blocking client.
//!
//! The servers are MariaDB, or MySQL 8 with SYNOD_TEST_SQL_SERVER=mysql. If the server is not installed, a
//! test is reported as skipped, unless SYNOD_TEST_REQUIRE_CLIENTS=1.

mod client;
mod deployment;
mod routers;
mod server;

pub use client::Client;
pub use deployment::Deployment;
pub use routers::Routers;
pub use server::{Server, is_mysql, program};

/// The logical database, which is also the name of the primary shard's database.
pub const DATABASE: &str = "app";
/// The account on every server. It has all privileges.
pub const USER: &str = "synod";
pub const PASSWORD: &str = "shard-secret";
