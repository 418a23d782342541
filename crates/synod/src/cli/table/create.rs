//! `synod table create`: from flags to a table's settings.

use std::io::Write;
use std::time::Duration;

use clap::{Args, ValueEnum};
use synod::tables::{Scheme, Settings, Splitting, Tables};

use super::{Named, show};
use crate::cli::failure::Failure;
use crate::cli::{Outcome, parse};

/// Make a table; its settings cannot be changed afterwards
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  synod table create users --by range --split-size 16MiB
  synod table create carts --partitions 64
  synod table create redis --slots 8
  synod table create orders --by modulo --partitions 8 --no-cross-partition")]
pub struct Create {
    /// What decides a key's partition
    #[arg(long, value_enum, default_value_t = By::Hash)]
    by: By,
    /// How many partitions, by hash or modulo [default: 1]
    #[arg(long, value_name = "N")]
    partitions: Option<u32>,
    /// For the table `redis`: among how many partitions Redis's 16,384 slots are divided
    #[arg(long, value_name = "N",
        conflicts_with_all = ["by", "partitions", "split_size", "split_rate", "merge_after"])]
    slots: Option<u32>,
    /// Copies of each partition, as far as there are nodes
    #[arg(long, value_name = "N", default_value_t = Settings::default().replicas)]
    replicas: u32,
    /// Split a range above this size [default: 64MiB]
    #[arg(long, value_name = "SIZE", value_parser = parse::size)]
    split_size: Option<u64>,
    /// Split a range above so many requests a second [default: 5000]
    #[arg(long, value_name = "N")]
    split_rate: Option<u64>,
    /// Merge two ranges that were under a quarter of both limits for so long [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    merge_after: Option<Duration>,
    /// Refuse transactions over several partitions
    #[arg(long)]
    no_cross_partition: bool,
    #[command(flatten)]
    named: Named,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum By {
    Hash,
    Modulo,
    Range,
}

impl Create {
    pub async fn run(self) -> Outcome {
        let settings = Settings {
            scheme: self.scheme().map_err(|why| Failure::WrongUse(why.into()))?,
            replicas: self.replicas,
            cross_partition: !self.no_cross_partition,
        };
        let table = self.named.cluster.connect()?.create_table(&self.named.table, settings).await?;
        Ok(writeln!(std::io::stdout(), "{}", show::headline(&table))?)
    }

    fn scheme(&self) -> Result<Scheme, &'static str> {
        if let Some(count) = self.slots {
            return Ok(Scheme::Slots(count));
        }
        let usual = Splitting::default();
        let seconds = self.merge_after.map(|time| time.as_secs_f64().ceil() as u64);
        match self.by {
            By::Range if self.partitions.is_some() => {
                Err("a table by range begins with one partition; leave out --partitions")
            }
            By::Range => Ok(Scheme::Range(Splitting {
                bytes: self.split_size.unwrap_or(usual.bytes),
                rate: self.split_rate.unwrap_or(usual.rate),
                merge_after_seconds: seconds.unwrap_or(usual.merge_after_seconds),
            })),
            _ if self.split_size.or(self.split_rate).or(seconds).is_some() => {
                Err("--split-size, --split-rate and --merge-after need --by range")
            }
            By::Hash => Ok(Scheme::Hash(self.partitions.unwrap_or(1))),
            By::Modulo => Ok(Scheme::Modulo(self.partitions.unwrap_or(1))),
        }
    }
}
