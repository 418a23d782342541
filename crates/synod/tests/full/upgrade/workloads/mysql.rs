//! Writes through the MySQL port, to two shards on a real database server.

use synod_testkit::{TIMEOUT, wait_for};

use super::{Outcome, Target, Workload};
use crate::sql_support::{Client, DATABASE, Server};
use crate::upgrade::cluster::{Address, Cluster};

pub fn prepare(cluster: &Cluster, server: &Server) {
    for database in [DATABASE, "second"] {
        cluster.released_cli(0, &format!("sql add-shard {}", server.create_database(database)));
    }
    cluster.released_cli(0, "sql shard pairs --by side%2");
    wait_for("the MySQL port", TIMEOUT, || connect(&cluster.address(0)))
        .execute("CREATE TABLE pairs (side INT, name VARCHAR(30), PRIMARY KEY (side, name))");
}

/// A transaction inserts one row into each shard.
#[derive(Default)]
pub struct Transactions(Option<Client>);

impl Workload for Transactions {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let Some(mut client) = self.0.take().or_else(|| connect(&to.address)) else {
            return Outcome::Rejected;
        };
        let insert = |side| format!("INSERT INTO pairs VALUES ({side}, '{}')", to.key(number));
        for statement in ["BEGIN", &insert(0), &insert(1), "COMMIT"] {
            if let Err(error) = client.try_execute(statement) {
                println!("{}: {statement}: {error}", to.name);
                return if statement == "COMMIT" { Outcome::Unknown } else { Outcome::Rejected };
            }
        }
        self.0 = Some(client);
        Outcome::Acknowledged
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        let mut client = wait_for("the MySQL port", TIMEOUT, || connect(&from.address));
        // A commit that was interrupted is completed in the background.
        wait_for("the same transactions in both shards", TIMEOUT, || {
            let [first, second] = [0, 1].map(|side| {
                let rows = client.rows(format!("SELECT name FROM pairs WHERE side = {side}"));
                from.numbers(rows.iter().map(|row| row[0].as_str()))
            });
            (first == second).then_some(first)
        })
    }
}

fn connect(address: &Address) -> Option<Client> {
    Client::open(&format!("mysql://root:any@{}/{DATABASE}", address.mysql)).ok()
}
