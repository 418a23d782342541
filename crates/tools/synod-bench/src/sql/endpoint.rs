//! A database at an address, reached with the `mariadb` client so that checks share no code with Synod.

use std::net::SocketAddr;
use std::process::Command;

use anyhow::Result;

use crate::work_dir::output;

#[derive(Clone, Copy)]
pub struct Endpoint {
    pub address: SocketAddr,
    pub database: &'static str,
}

impl Endpoint {
    pub fn url(self) -> String {
        format!("mysql://{USER}:{PASSWORD}@{}/{}", self.address, self.database)
    }

    /// A client that reads statements from its standard input, and exits at the first error.
    pub fn client(self) -> Command {
        let mut client = Command::new("mariadb");
        client.args(["--no-defaults", "--batch", "--unbuffered", "--skip-column-names"]);
        client.arg(format!("--host={}", self.address.ip()));
        client.arg(format!("--port={}", self.address.port()));
        client.args([format!("--user={USER}"), format!("--password={PASSWORD}")]);
        client.arg(self.database);
        client
    }

    /// Runs statements, and returns their rows with tabs between the columns.
    pub fn query(self, sql: &str) -> Result<String> {
        Ok(String::from_utf8(output(self.client().args(["--execute", sql]))?)?)
    }
}

pub const USER: &str = "bench";
pub const PASSWORD: &str = "bench";
