//! Every type of column and of primary key arrives unchanged, through the copy and through the binlog.

use super::jobs::{fill, hold, wait_for_job};
use crate::sql_support::{Client, Deployment, is_mysql};

/// A type, and two values that are easy to get wrong.
const COLUMNS: &[[&str; 3]] = &[
    ["BIGINT UNSIGNED", "18446744073709551615", "0"],
    ["INT(5) ZEROFILL", "7", "0"],
    ["DECIMAL(65,30)", "-12345678901234567890.000000000000000000000000000001", "0"],
    ["FLOAT", "1.2345678", "3.402823466e38"],
    ["FLOAT(9,3)", "123456.789", "-0.001"],
    ["DOUBLE", "0.1e0 + 0.2e0", "4.9e-324"],
    ["BIT(64)", "~0", "39"],
    ["YEAR", "0", "2155"],
    ["DATE", "'0000-00-00'", "'2023-02-31'"],
    ["TIME(2)", "'-838:59:58.99'", "'-00:00:00.01'"],
    ["DATETIME(6)", "'9999-12-31 23:59:59.999999'", "0"],
    ["TIMESTAMP(3) NULL", "'2021-10-31 02:30:00.123'", "0"],
    ["ENUM('2', '1', '')", "'1'", "'invalid'"],
    ["SET('4', '?', 'c')", "'4,c'", "''"],
    ["CHAR(100) DEFAULT 'é?'", "'😀''\\\\'", "''"],
    ["VARCHAR(9) CHARSET latin1", "X'81e9ff20'", "'NULL'"],
    ["VARCHAR(9) CHARSET sjis", "X'955c27'", "X'815f'"],
    ["TEXT CHARSET utf16", "'😀\\\\'", "''"],
    ["BINARY(4)", "X'00e25c'", "X'f027'"],
    ["LONGBLOB", "REPEAT(X'00275cff0a1a', 200000)", "''"],
    ["JSON", r#"'{"é😀": [1, 1.0, 1e100, "\\"", 18446744073709551615]}'"#, "'null'"],
    ["GEOMETRY", "ST_GeomFromText('LINESTRING(0 0.1, 1 1)')", "POINT(1, 2)"],
    ["INT INVISIBLE", "1", "2"],
];

/// A type of key, and its value in row `n`.
const KEYS: &[[&str; 2]] = &[
    ["MEDIUMINT", "n DIV 3 - 100"],
    ["BIGINT UNSIGNED", "~n"],
    ["DECIMAL(30,10)", "(n - 300) / 7"],
    ["DOUBLE", "ELT(n % 5 + 1, n / 7e0, -0e0, 5e-324, -1.7976931348623157e308, 1 + n * 1e-16)"],
    ["FLOAT", "(n - 300) / 7e0"],
    ["FLOAT(9,3)", "100000 + n / 70"],
    ["DOUBLE(20,10)", "(n - 300) / 7"],
    ["BIT(64)", "IF(n % 2, ~n, n)"],
    ["BIT(9)", "n % 512"],
    ["ENUM('2', '1', '')", "n % 4"],
    ["SET('4', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i')", "n % 512"],
    ["TIME", "SEC_TO_TIME((n - 300) * 9999)"],
    ["TIME(2)", "SEC_TO_TIME((n - 300) / 7)"],
    ["TIME(6)", "SEC_TO_TIME((n - 300) / 7)"],
    ["INET4", "INET_NTOA(n << 16)"],
    ["YEAR", "n % 99"],
    ["DATE", "'2020-01-01' + INTERVAL n DAY"],
    ["DATETIME(3)", "'2020-01-01' + INTERVAL n * 7000 MICROSECOND"],
    ["TIMESTAMP(3)", "IF(n < 20, '0000-00-00', '2020-01-01' + INTERVAL n * 7000 MICROSECOND)"],
    ["VARCHAR(9) COLLATE latin1_german2_ci", "CONCAT(ELT(n % 3 + 1, 'ä', 'B', 'a'), n)"],
    ["CHAR(80)", "CONCAT(n, '😀')"],
    ["BINARY(5)", "CHAR(n)"],
    ["UUID", "INSERT(INSERT(INSERT(MD5(n), 13, 1, 1 + n % 7), 17, 1, '8'), 31, 2, '00')"],
];

#[test]
fn values_and_keys_of_all_types_survive_a_move() {
    let Some(deployment) = Deployment::start(1, 2, 2) else { return };
    deployment.shard(1).execute("SET GLOBAL time_zone = '+05:30'");
    let mut source = deployment.shard(0);
    source.execute("SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'");
    let columns = list(|index, [kind, ..]| format!("c{index} {kind}"));
    source.execute(format!(
        "CREATE TABLE wide ({columns}, v INT AS (c1 + 1), s INT AS (c1 + 2) STORED, \
         id INT AUTO_INCREMENT PRIMARY KEY, CONSTRAINT named CHECK (c1 < 9), CHECK (c1 < 8))"
    ));
    insert_values(&mut source, 0);
    let mut keyed = Vec::new();
    for [kind, value] in
        KEYS.iter().filter(|[kind, _]| !["UUID", "INET4"].contains(kind) || !is_mysql())
    {
        let table = format!("keyed{}", keyed.len());
        source.execute(format!(
            "CREATE TABLE {table} (id INT, e ENUM('z', 'a'), k {kind}, u INT UNIQUE, PRIMARY KEY (k, e, id))"
        ));
        fill(&mut source, &table, &format!("n, n % 2 + 1, {value}, n"), 600);
        keyed.push(table);
    }

    let held = hold(&deployment, 0, "wide");
    let others = Vec::from_iter(keyed.iter().map(|table| format!("--with={table}.id")));
    let mut arguments = vec!["shard", "wide", "--by", "id % 2", "--no-wait"];
    arguments.extend(others.iter().map(String::as_str));
    deployment.sql(&arguments);
    // The job has verified its copy, so only this test checks what follows.
    wait_for_job(&deployment, "error", "tried again");
    insert_values(&mut source, 3);
    source.execute("FLUSH BINARY LOGS");
    for table in &keyed {
        source.execute(format!("DELETE FROM {table} WHERE id % 11 = 0"));
        source.execute(format!("UPDATE {table} SET id = id + 1001 WHERE id % 13 = 0"));
    }
    // Each row takes the unique value of another.
    source.execute("UPDATE keyed0 SET u = u + 2 ORDER BY u DESC");
    let expected = contents(&deployment, 1, &keyed);
    drop(held);
    wait_for_job(&deployment, "state", "done");
    assert_eq!(deployment.shard(1).text("SELECT id FROM wide ORDER BY id"), "1;3;5");
    let found = contents(&deployment, 2, &keyed);
    assert_eq!(found.iter().zip(&expected).find(|(found, expected)| found != expected), None);
    assert_eq!(found.len(), expected.len());
}

fn insert_values(client: &mut Client, id: usize) {
    let names = list(|index, _| format!("c{index}"));
    for row in 0..3 {
        let values = list(|_, column| column.get(row + 1).unwrap_or(&"NULL").to_string());
        client.execute(format!("INSERT INTO wide (id, {names}) VALUES ({}, {values})", id + row));
    }
}

fn contents(deployment: &Deployment, shards: usize, keyed: &[String]) -> Vec<Vec<String>> {
    let exact = list(|index, [kind, ..]| match &kind[..4] {
        "FLOA" | "ENUM" => format!("c{index} + 0e0"),
        _ => format!("MD5(c{index})"),
    });
    let mut rows = Vec::new();
    for mut shard in (0..shards).map(|shard| deployment.shard(shard)) {
        shard.execute("SET time_zone = '+00:00'");
        rows.extend(shard.rows(format!("SELECT id, v, s, {exact} FROM wide")));
        for table in keyed {
            rows.extend(shard.rows(format!("SELECT '{table}', id, e, MD5(k), u FROM {table}")));
        }
    }
    rows.sort();
    rows
}

fn list(part: impl Fn(usize, &[&str; 3]) -> String) -> String {
    Vec::from_iter(COLUMNS.iter().enumerate().map(|(index, column)| part(index, column))).join(", ")
}
