//! `synod get` and `synod del`: both name keys the same way.

use std::io::Write;

use clap::Args;
use synod::Revision;
use synod::client::{Consistency, Kv};
use synod::kv::{DeleteRangeRequest, KeyRange, RangeRequest};

use super::connect::{Cluster, block_on};
use super::put::fence;
use super::{Outcome, output};

/// Which keys.
#[derive(Args, Debug)]
pub struct Keys {
    /// Key, or key prefix with --prefix
    key: String,
    /// End of the key range (exclusive); selects all keys from KEY up to this one
    #[arg(conflicts_with = "prefix")]
    range_end: Option<String>,
    /// Select all keys that start with KEY; use "" to select every key
    #[arg(long)]
    prefix: bool,
}

impl Keys {
    pub fn range(&self) -> KeyRange {
        match &self.range_end {
            _ if self.prefix => KeyRange::prefix(self.key.clone()),
            None => KeyRange::one(self.key.clone()),
            Some(end) => KeyRange { key: self.key.clone().into(), range_end: end.clone().into() },
        }
    }
}

/// Read keys and print each key and its value on separate lines
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod get greeting
  synod get services/ --prefix --limit 10 --json
  synod get greeting --rev 5           read the value at revision 5")]
pub struct Get {
    #[command(flatten)]
    keys: Keys,
    /// Read at this revision instead of the latest
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    rev: i64,
    /// Maximum number of keys to return
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    limit: i64,
    /// Print only the keys
    #[arg(long)]
    keys_only: bool,
    /// Print only the values
    #[arg(long, conflicts_with_all = ["keys_only", "json"])]
    values_only: bool,
    /// Print one JSON object per key
    #[arg(long)]
    json: bool,
    /// Read from the contacted node's local copy, which may be stale
    #[arg(long)]
    serializable: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl Get {
    pub fn run(self) -> Outcome {
        let request = RangeRequest {
            range: self.keys.range(),
            limit: self.limit,
            revision: Revision(self.rev),
            keys_only: self.keys_only,
            ..RangeRequest::default()
        };
        let consistency =
            if self.serializable { Consistency::Serializable } else { Consistency::Linearizable };
        block_on(async move {
            let (_, found) = self.cluster.connect()?.range(request, consistency).await?;
            let mut out = std::io::BufWriter::new(std::io::stdout().lock());
            for kv in &found.kvs {
                if self.json {
                    let mut object = output::json_of(kv);
                    if self.keys_only {
                        object.remove("value");
                    }
                    output::print_json(&mut out, &object)?;
                } else if self.values_only {
                    out.write_all(&kv.value)?;
                    out.write_all(b"\n")?;
                } else {
                    output::print_key_value(&mut out, kv, !self.keys_only)?;
                }
            }
            out.flush()?;
            if found.more {
                eprintln!("synod: {} of {} keys shown", found.kvs.len(), found.count);
            }
            Ok(())
        })
    }
}

/// Delete keys and print the number deleted
#[derive(Args, Debug)]
#[command(aliases = ["delete", "rm"])]
#[command(after_help = "Examples:
  synod del greeting
  synod del services/old/ --prefix")]
pub struct Del {
    #[command(flatten)]
    keys: Keys,
    /// Also print the deleted keys and their values
    #[arg(long)]
    prev: bool,
    /// Delete only if the lock of the enclosing `synod lock` command is still held
    #[arg(long)]
    fenced: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl Del {
    pub fn run(self) -> Outcome {
        let request = DeleteRangeRequest { range: self.keys.range(), prev_kv: self.prev };
        block_on(async move {
            let kv = self.cluster.connect()?;
            let (_, deleted) = match self.fenced {
                true => fence(&kv)?.delete(request).await?,
                false => kv.delete(request).await?,
            };
            let mut out = std::io::BufWriter::new(std::io::stdout().lock());
            writeln!(out, "{}", deleted.deleted)?;
            for kv in &deleted.prev_kvs {
                output::print_key_value(&mut out, kv, true)?;
            }
            out.flush()?;
            Ok(())
        })
    }
}
