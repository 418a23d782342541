//! Statement boundaries, session commands, and input that is huge or damaged.

use super::fixture::{catalog, parse, route, routes};
use crate::{Kind, SqlMode, Statement};

#[test]
fn a_request_is_split_only_between_statements() {
    for first in [
        r"SELECT ';', `;`, '\';' /* ; */",
        "BEGIN",
        "CREATE TABLE event (begin INT)",
        "CREATE TRIGGER t BEFORE INSERT ON a FOR EACH ROW SET NEW.b = 1",
        "CREATE PROCEDURE p() BEGIN IF 1 THEN BEGIN DO CASE WHEN 1 THEN 2 END; END; END IF; DO 1; END",
    ] {
        for (after, expected) in [(" DO 2", " DO 2"), (" -- done", "")] {
            let sql = format!("{first};{after}");
            let (statement, rest) =
                Statement::parse(sql.as_bytes(), &catalog(), SqlMode::default()).unwrap();
            assert_eq!((statement.sql(), rest), (first.as_bytes(), expected.as_bytes()), "{sql}");
        }
    }
}

#[test]
fn the_sql_mode_decides_what_quotes_mean() {
    let (catalog, mode) = (catalog(), SqlMode::parse("ANSI_QUOTES,NO_BACKSLASH_ESCAPES").unwrap());
    let (statement, _) = Statement::parse(br#"SELECT '\' FROM "users""#, &catalog, mode).unwrap();
    assert_eq!(statement.tables(&catalog), ["users"]);
    assert!(SqlMode::parse("ORACLE").is_err());
}

#[test]
fn session_commands_are_recognized() {
    let set = |names: &str| Kind::Set(names.split(' ').map(String::from).collect());
    for (sql, kind) in [
        (
            "START TRANSACTION READ ONLY, WITH CONSISTENT SNAPSHOT",
            Kind::Begin { read_only: Some(true), with_snapshot: true },
        ),
        ("commit work and chain", Kind::Commit { chain: true }),
        ("ROLLBACK TO SAVEPOINT `a``b`", Kind::RollbackTo("a`b".into())),
        ("KILL QUERY 7", Kind::Kill { connection_id: 7, query_only: true }),
        ("SET TRANSACTION READ WRITE", Kind::SetNextTransaction),
        ("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED", set("tx_isolation")),
        ("SET @x = 1, @@global.a = 1, B = ON, GLOBAL c = 1, d = 2, @@e = 3", set("b e")),
    ] {
        assert_eq!(parse(sql).kind(), &kind, "{sql}");
    }
    assert!(parse("SET STATEMENT max_statement_time=1 FOR CALL p()").session_use().pins_connection);
    assert_eq!(parse("DESCRIBE app.users").tables(&catalog()), ["users"]);
}

#[test]
fn long_lists_are_routed_and_deep_nesting_is_left_to_the_server() {
    let catalog = catalog();
    for (start, repeated, end, expected) in [
        ("SELECT 1 FROM users WHERE id IN (1", ", 3", ")", "single 1"),
        ("SELECT 1 FROM users WHERE id = 1", " OR id = 3", "", "single 1"),
        ("SELECT 1 FROM users WHERE id = 1", " + 1", "", "scatter 01"),
        ("INSERT INTO users (email) VALUES ('a')", ", ('b')", "", "checked 01"),
        ("SELECT 1 FROM users WHERE ", "(", "", "gather"),
        ("SELECT 1 FROM users WHERE ", "NOT ", "1", "gather"),
        ("SELECT 1 FROM ", "(SELECT 1 FROM ", "users", "gather"),
        ("SELECT 1 IN (1", ",1,1,1,1,1,1", ")", "refused"),
        ("SELECT 1 FROM users", " JOIN a", "", "gather"),
    ] {
        assert_eq!(
            route(&[start, &repeated.repeat(100_000), end].concat(), &catalog),
            expected,
            "{repeated}"
        );
    }
    let deepest =
        format!("{}SUM(id){}", "(".repeat(95), " + 1 + 1 + 1 + 1 + 1 + 1 + 1 + 1)".repeat(95));
    assert_eq!(route(&format!("SELECT 1 FROM users HAVING {deepest}"), &catalog), "scatter 01");
}

#[test]
fn damaged_statements_never_panic() {
    let (catalog, mut random) = (catalog(), fastrand::Rng::with_seed(synod_features::seed(1)));
    let words =
        |(_, sql): (_, &'static str)| sql.split_inclusive([' ', '(', ')', '.', '\'']).collect();
    let statements: Vec<Vec<&str>> = routes().map(words).collect();
    for _ in 0..100_000 {
        let mut words = random.choice(&statements).unwrap().clone();
        for _ in 0..random.usize(1..3) {
            let other = random.choice(&statements).unwrap();
            let (at, from) = (random.usize(..=words.len()), random.usize(..other.len()));
            let removed = at..words.len().min(at + random.usize(..3));
            words.splice(removed, other[from..].iter().copied().take(random.usize(..5)));
        }
        let sql = words.concat();
        assert!(std::panic::catch_unwind(|| route(&sql, &catalog)).is_ok(), "{sql}");
    }
}

#[test]
fn an_alias_is_not_expanded_without_bound() {
    let select = format!("SELECT CONCAT(name, '{}') AS a FROM users", "x".repeat(10_000));
    for (count, expected) in [(5, "scatter 01"), (1000, "gather")] {
        let sql = format!("{select} ORDER BY CONCAT(a{})", ", a".repeat(count));
        assert_eq!(route(&sql, &catalog()), expected);
    }
}
