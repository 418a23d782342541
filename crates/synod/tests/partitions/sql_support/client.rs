//! A blocking MySQL client. A call that takes too long fails the test.

use synod_mysql_shards::{Connection, Head, ShardUrl};
use synod_mysql_wire::{Format, OkPacket, SqlError};
use synod_testkit::TIMEOUT;
use tokio::runtime::{Builder, Runtime};

pub struct Client {
    connection: Connection,
    runtime: Runtime,
}

impl Client {
    pub fn open(url: &str) -> Result<Client, SqlError> {
        Client::open_with(url, 0)
    }

    /// With further capability flags.
    pub fn open_with(url: &str, capabilities: u32) -> Result<Client, SqlError> {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let url = ShardUrl::parse(url).unwrap();
        let connection =
            block_on(&runtime, Connection::open_with(&url, url.address.clone(), capabilities))?;
        Ok(Client { connection, runtime })
    }

    /// Runs asynchronous code on the underlying connection.
    pub fn with<T>(&mut self, work: impl AsyncFnOnce(&mut Connection) -> T) -> T {
        block_on(&self.runtime, work(&mut self.connection))
    }

    pub fn try_execute(&mut self, sql: impl AsRef<str>) -> Result<OkPacket, SqlError> {
        self.with(async |connection| connection.execute(sql.as_ref()).await)
    }

    /// The rows as text, with NULL as `NULL`.
    pub fn try_rows(&mut self, sql: impl AsRef<str>) -> Result<Vec<Vec<String>>, SqlError> {
        self.with(async |connection| {
            connection.send_query(sql.as_ref()).await?;
            let mut rows = Vec::new();
            if let Head::Columns(columns) = connection.read_head().await? {
                while let Some(payload) = connection.read_row().await? {
                    let cells = Format::Text.split(&columns, payload)?.into_iter();
                    let texts = cells.map(|cell| String::from_utf8_lossy(cell.unwrap_or(b"NULL")));
                    rows.push(texts.map(String::from).collect());
                }
            }
            if connection.last_ok().status & synod_mysql_wire::status::MORE_RESULTS != 0 {
                connection.read_ok().await?;
            }
            Ok(rows)
        })
    }

    #[track_caller]
    pub fn execute(&mut self, sql: impl AsRef<str>) -> OkPacket {
        expect_success(sql.as_ref(), self.try_execute(&sql))
    }

    #[track_caller]
    pub fn rows(&mut self, sql: impl AsRef<str>) -> Vec<Vec<String>> {
        expect_success(sql.as_ref(), self.try_rows(&sql))
    }

    /// The whole result, as in `1,ann;2,bob`.
    #[track_caller]
    pub fn text(&mut self, sql: impl AsRef<str>) -> String {
        Vec::from_iter(self.rows(sql).iter().map(|row| row.join(","))).join(";")
    }

    /// A result that is one integer.
    #[track_caller]
    pub fn number(&mut self, sql: impl AsRef<str>) -> i64 {
        let text = self.text(sql);
        text.parse().expect(&text)
    }

    /// The error of a statement that must fail.
    #[track_caller]
    pub fn error(&mut self, sql: impl AsRef<str>) -> SqlError {
        self.try_rows(&sql).expect_err(sql.as_ref())
    }
}

fn block_on<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    let _context = runtime.enter();
    runtime.block_on(tokio::time::timeout(2 * TIMEOUT, future)).expect("the server answers")
}

#[track_caller]
fn expect_success<T>(sql: &str, result: Result<T, SqlError>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("{sql:.500}: {error}"),
    }
}
