//! Reports schema changes and other administrative statements to the audit log, without their literals.

use synod_mysql_wire::{SqlError, code};
use synod_net::audit::{Change, Outcome};
use synod_sql::{Kind, Statement};

/// Boxed, because it is part of every statement's future.
pub(crate) fn begin(statement: &Statement) -> Option<Box<Change>> {
    matches!(statement.kind(), Kind::ImplicitCommit | Kind::Kill { .. }).then(|| {
        let sql = String::from_utf8_lossy(statement.sql());
        Box::new(Change::begin("statement", leading_words(&sql).as_bytes()))
    })
}

/// Takes only the code of an error, because its text may quote the statement.
pub(crate) fn finish(change: Change, error: Option<&SqlError>) {
    match error.map(|error| error.code) {
        None => change.succeed(),
        Some(number @ (code::SHARD_UNAVAILABLE | code::UNKNOWN)) => {
            change.finish(Outcome::Unknown, &number)
        }
        Some(number) => change.finish(Outcome::Failed, &number),
    }
}

/// The text after any leading comments, and before the first place where a literal could be.
fn leading_words(mut sql: &str) -> String {
    loop {
        sql = sql.trim_start();
        let end = match sql.as_bytes() {
            // The server executes these.
            [b'/', b'*', b'!', ..] | [b'/', b'*', b'M', b'!', ..] => "!",
            [b'/', b'*', ..] => "*/",
            [b'#', ..] | [b'-', b'-', ..] => "\n",
            _ => break,
        };
        sql = sql.split_once(end).unwrap_or_default().1;
    }
    let words = sql.split(['\'', '"', '(', '=']).next().unwrap_or_default().split_whitespace();
    Vec::from_iter(words.take_while(|word| !word.starts_with("0x")).take(MAX_WORDS)).join(" ")
}

const MAX_WORDS: usize = 32;

#[cfg(test)]
mod tests {
    #[test]
    fn no_literal_reaches_the_audit_log() {
        for (sql, kept) in [
            ("/* it's */ -- old\n DROP\nTABLE `orders`", "DROP TABLE `orders`"),
            ("CREATE USER a IDENTIFIED BY 'secret'", "CREATE USER a IDENTIFIED BY"),
            ("ALTER USER a IDENTIFIED WITH p AS 0x12", "ALTER USER a IDENTIFIED WITH p AS"),
            ("/*!50001 DROP VIEW v */", "50001 DROP VIEW v */"),
        ] {
            assert_eq!(super::leading_words(sql), kept);
        }
    }
}
