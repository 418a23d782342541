//! Two linked sites on this machine.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::redis::client::Client;
use crate::redis::servers::Servers;
use crate::work_dir::{WorkDir, output};

/// The prefixes have the same length, and give keys of 16 bytes.
pub const MERGING: &str = "mrg";
pub const PLAIN: &str = "key";

pub struct Pair {
    /// Takes the load.
    pub writer: Servers,
    /// Dials the writer.
    pub other: Servers,
}

impl Pair {
    pub fn start(synod: &Path, nodes: usize, work: &WorkDir) -> Result<Pair> {
        let start = |name| Servers::synod_in(synod, nodes, work.fresh(name)?);
        let pair = Pair { writer: start("writer")?, other: start("other")? };
        let (writer, other) = (pair.writer.etcd_addresses[0], pair.other.etcd_addresses[0]);
        for line in [
            format!("site init writer --prefix {MERGING}: --endpoints {writer}"),
            format!("site link {writer} --name other --endpoints {other}"),
        ] {
            output(Command::new(synod).args(line.split(' ')))?;
        }
        // A write shows when replication has started.
        let (mut client, key) = (connect(&pair.writer)?, format!("{MERGING}:start"));
        client.call(&["SET", &key, ""])?;
        client.call(&["DEL", &key])?;
        pair.sync()?;
        Ok(pair)
    }

    /// Waits until the other site has all writes on disk.
    pub fn sync(&self) -> Result<()> {
        let sites = connect(&self.writer)?.count(&["SYNOD.SYNC", "1", "110000"])?;
        ensure!(sites == 1, "the other site has not caught up in 110 s");
        Ok(())
    }
}

pub fn connect(site: &Servers) -> Result<Client> {
    Client::connect(site.port_of_leader()?)
}
