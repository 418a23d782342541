//! Writes through the MySQL port, to two shards on a real database server.

use std::ops::Range;

use super::{Address, Cli, Failure, Result, Target, Workload, eventually, require_equal};
use crate::sql_support::{Client, DATABASE, Server};

pub fn prepare(cli: Cli, address: &Address, server: &Server) {
    for database in [DATABASE, "second"] {
        cli(&format!("sql add-shard {}", server.create_database(database)));
    }
    cli("sql shard pairs --by side%2");
    eventually("the MySQL port", || connect(address))
        .execute("CREATE TABLE pairs (side INT, name VARCHAR(30), PRIMARY KEY (side, name))");
}

/// A transaction inserts one row into each shard.
#[derive(Default)]
pub struct Transactions(Option<Client>);

impl Transactions {
    fn on_both_sides(&mut self, to: &Target, statement: impl Fn(u8) -> String) -> Result<()> {
        let mut client = self.0.take().map_or_else(|| connect(&to.address), Ok)?;
        for statement in ["BEGIN", &statement(0), &statement(1)] {
            client.try_execute(statement).map_err(Failure::rejected)?;
        }
        client.try_execute("COMMIT").map_err(Failure::unknown)?;
        self.0 = Some(client);
        Ok(())
    }
}

impl Workload for Transactions {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let name = to.key(number);
        self.on_both_sides(to, |side| format!("INSERT INTO pairs VALUES ({side}, '{name}')"))
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let mut client = connect(&from.address)?;
        let mut read = |side: u8| {
            let rows = client.try_rows(format!("SELECT name FROM pairs WHERE side = {side}"));
            Ok(from.numbers(rows.map_err(Failure::unknown)?.iter().map(|row| row[0].as_str())))
        };
        // A commit that was interrupted is completed in the background.
        let first = read(0)?;
        require_equal("the two shards", &first, &read(1)?).map(|()| first)
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        let names = Vec::from_iter(numbers.map(|number| from.key(number))).join("', '");
        self.on_both_sides(from, |side| {
            format!("DELETE FROM pairs WHERE side = {side} AND name IN ('{names}')")
        })
    }
}

pub fn connect(address: &Address) -> Result<Client> {
    let (user, options) = match &address.login {
        Some(login) => (login.user(), format!("?ssl-ca={}", login.ca_file.display())),
        None => ("root:any".to_owned(), String::new()),
    };
    Client::open(&format!("mysql://{user}@{}/{DATABASE}{options}", address.mysql))
        .map_err(Failure::rejected)
}
