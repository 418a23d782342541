//! `synod members move`: new peer addresses for a stopped member.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;

use super::Outcome;
use super::failure::Failure;
use super::output::plain;

/// Give a stopped member a new peer address; it needs no leader
#[derive(Args, Debug)]
#[command(
    after_help = "Run it on each member that moves, with the addresses of all that move. Then start the node
with its new --listen-peer or --advertise-peer. The members reject any copy of the directory from
before the move. A new client address needs only a restart.

Examples:
  synod members move --data n3-data n3=10.1.0.3:2380
  synod members move --data n1-data n1=10.1.0.1:2380,n2=10.1.0.2:2380,n3=10.1.0.3:2380"
)]
pub struct Move {
    /// Names and new peer addresses of the members that move, including this one
    #[arg(required = true, value_name = "NAME=HOST:PORT,..", value_delimiter = ',', value_parser = entry)]
    addresses: Vec<(String, String)>,
    /// Data directory of the stopped member
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
}

impl Move {
    pub async fn run(self) -> Outcome {
        let moved = synod_server::move_member(&self.data, &self.addresses).await;
        let (name, address) = moved.map_err(|error| {
            Failure::Failed(format!("cannot move {}: {error}", self.data.display()))
        })?;
        let name = plain(&name);
        Ok(writeln!(io::stdout(), "{name} moves to {address} when it is started there")?)
    }
}

fn entry(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.split_once('=').map(|(name, address)| (name.trim(), address));
    let (name, address) =
        parts.filter(|(name, _)| !name.is_empty()).ok_or("expected NAME=HOST:PORT")?;
    Ok((name.into(), address.into()))
}
