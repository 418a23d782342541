//! What a small key costs in memory and on disk, on one node, right after it was written.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::System;
use super::cases::fill;
use super::client::Client;
use crate::table::{Table, megabytes};
use crate::work_dir::WorkDir;

/// Two sizes tell what grows with the keys from what is there anyway.
const SIZES: [u64; 2] = [1_000_000, 4_000_000];

/// Measures, prints a table, and returns the figures.
pub fn run(synod: &Path, work: &WorkDir) -> Result<Value> {
    let mut table = Table::new(1, &["system", "keys", "memory", "per key", "disk", "per key"]);
    let mut figures = Vec::new();
    for system in [System::Redis(1), System::Synod(1)] {
        let servers = system.start(synod, work)?;
        let mut client = Client::connect(servers.port_of_leader()?)?;
        let mut written = 0;
        for keys in SIZES {
            fill(&mut client, "key", written..keys)?;
            written = client.count(&["DBSIZE"])?;
            ensure!(written == keys, "{system} has {written} of {keys} keys");
            let (memory, disk) = (servers.resident_bytes(), servers.disk_bytes());
            let mut row = vec![system.to_string(), keys.to_string()];
            for bytes in [memory, disk] {
                row.extend([megabytes(bytes), format!("{} B", bytes / keys)]);
            }
            table.row(row);
            figures.push(json!({
                "system": system.to_string(), "keys": keys, "resident_bytes": memory, "disk_bytes": disk,
            }));
        }
    }
    print!("\nkeys of 16 bytes with values of 3; the whole process and its whole folder\n{table}");
    Ok(json!(figures))
}
