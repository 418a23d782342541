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

/// The words before the first place where a literal could be, without comments.
fn leading_words(mut sql: &str) -> String {
    let mut text = String::new();
    while let Some(next) = sql.chars().next().filter(|_| text.len() < MAX_BYTES) {
        let after =
            move |start: usize, end: &str| sql[start..].split_once(end).unwrap_or_default().1;
        let (kept, rest) = match sql.as_bytes() {
            // The server executes these.
            [b'/', b'*', b'!', ..] | [b'/', b'*', b'M', b'!', ..] => (" ", after(2, "!")),
            [b'/', b'*', ..] => (" ", after(2, "*/")),
            [b'#', ..] | [b'-', b'-', ..] => (" ", after(1, "\n")),
            [b'`', ..] => sql.split_at(sql.len() - after(1, "`").len()),
            [b'\'' | b'"' | b'(' | b'=', ..] => break,
            _ if next.is_whitespace() => (" ", sql.trim_start()),
            _ => sql.split_at(next.len_utf8()),
        };
        if kept != " " || !text.ends_with(' ') {
            text.push_str(kept);
        }
        sql = rest;
    }
    // By mistake, a password may have no quotes or the wrong ones.
    let is_safe = |word: &&str| !word.starts_with("0x") && !word.eq_ignore_ascii_case("identified");
    Vec::from_iter(text.split_whitespace().take_while(is_safe)).join(" ")
}

const MAX_BYTES: usize = 1024;

#[cfg(test)]
mod tests {
    #[test]
    fn no_literal_reaches_the_audit_log() {
        for (sql, kept) in [
            ("/* it's */ -- old\n DROP\nTABLE `orders`", "DROP TABLE `orders`"),
            ("CREATE USER a IDENTIFIED BY 'secret'", "CREATE USER a"),
            ("CREATE USER a identified BY `secret`", "CREATE USER a"),
            ("DROP/* it's */TABLE `a(#`, orders -- secret", "DROP TABLE `a(#`, orders"),
            ("CREATE VIEW v AS SELECT 0x12", "CREATE VIEW v AS SELECT"),
            ("/*!50001 DROP VIEW v */", "50001 DROP VIEW v */"),
        ] {
            assert_eq!(super::leading_words(sql), kept);
        }
    }
}
