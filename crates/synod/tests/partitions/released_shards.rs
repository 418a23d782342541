//! The shard map that a released version stored, in front of real servers with the rows that it placed.
//! `tests/released/deployments.sh` has recorded both.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use synod_testkit::cluster::Node;
use synod_testkit::port::Ports;
use synod_testkit::unpack::unpack;
use synod_testkit::{TIMEOUT, fixture, wait_for};
use tempfile::TempDir;

use crate::sql_support::{PASSWORD, Server, USER};

#[test]
fn the_shard_map_of_761868b_finds_every_row_and_continues_its_ids() {
    check_release("761868b", [32433, 32434], |_| ());
}

#[test]
fn the_shard_map_of_9d10359_finds_every_row_and_keeps_foreign_keys_and_programs() {
    check_release("9d10359", [31133, 31134], check_catalog_format_2);
}

#[test]
fn the_shard_map_of_d34be9ce_finds_every_row_and_keeps_its_schema_changes() {
    check_release("d34be9ce", [31633, 31634], |port| {
        check_catalog_format_2(port);
        check_schema_changes(port, 31634);
    });
}

/// The ports are those in the URLs of the shard map. `check_more` gets the router's port.
fn check_release(commit: &str, shard_ports: [u16; 2], check_more: fn(u16)) {
    let archive = fixture("released").join(commit).join("sql.tar.zst");
    let directory = TempDir::new().unwrap();
    unpack(&archive, directory.path());
    let directory = directory.path().join("sql");
    let [Some(_first), Some(_second)] = shard_ports.map(|port| start_shard(&directory, port))
    else {
        return;
    };
    let (mut node, port) = (Node::new("n1", &directory), Ports::claim(1));
    node.arguments = vec![format!("--listen-mysql={}", port.address(0))];
    node.start();
    node.wait_ready();
    wait_for("the router", TIMEOUT, || query(port.number(0), "SELECT * FROM plain").ok());
    for table in ["by_modulo", "by_hash", "by_range", "copied", "plain"] {
        check_table(port.number(0), table);
    }
    for port in shard_ports {
        assert_eq!(query(port, "SELECT COUNT(*) FROM copied").unwrap(), "22\n");
    }
    check_more(port.number(0));
}

fn check_catalog_format_2(port: u16) {
    let run = |statements: &str| query(port, statements).unwrap();
    // The stored keys have capitals, which the collation ignores.
    for name in ["zoë", "émile", "øyvind", "łukasz", "чехов", "σαπφώ", "鲁迅", "漱石"]
    {
        assert_eq!(
            run(&format!("SELECT title FROM books WHERE author = '{name}'")),
            "OLD\n",
            "{name}"
        );
    }
    assert_eq!(run("SELECT COUNT(*) FROM titles; CALL count_books()"), "8\n8\n");
    let book = "INSERT INTO books VALUES ('Åsa', 'new')";
    assert!(query(port, book).unwrap_err().contains("ERROR 1452"));
    run(&format!("DELETE FROM authors; INSERT INTO authors VALUES ('Åsa'); {book}"));
    assert_eq!(run("SELECT title FROM titles"), "NEW\n");
}

/// `odd_shard` is the port of the server that has the odd IDs.
fn check_schema_changes(port: u16, odd_shard: u16) {
    let run = |statements: &str| query(port, statements).unwrap();
    assert_eq!(run("SELECT value FROM readings WHERE id = 1"), "0.1\n");
    assert_eq!(run("SELECT value FROM readings WHERE id = 2"), "0.2\n");
    run("ALTER TABLE altered ADD note TEXT; INSERT INTO altered VALUES (2, 2.5, 'new')");
    assert_eq!(run("SELECT * FROM altered ORDER BY id"), "1\t1.00\tNULL\n2\t2.50\tnew\n");
    // The name of a dropped table keeps its rule.
    run("CREATE TABLE dropped (id INT PRIMARY KEY); INSERT INTO dropped VALUES (1), (2)");
    assert_eq!(query(odd_shard, "SELECT id FROM dropped").unwrap(), "1\n");
}

fn check_table(port: u16, table: &str) {
    let (reads, rows): (String, String) = (1..=20)
        .map(|id| (format!("SELECT name FROM {table} WHERE id = {id};"), format!("row {id}\n")))
        .unzip();
    assert_eq!(query(port, &reads).unwrap(), rows, "{table}");
    query(port, &format!("INSERT INTO {table} (name) VALUES ('new')")).unwrap();
    let newest = query(port, &format!("SELECT name FROM {table} WHERE id > 20 ORDER BY id"));
    assert_eq!(newest.unwrap(), "generated\nnew\n", "{table}");
}

fn start_shard(dumps: &Path, port: u16) -> Option<Server> {
    let server = Server::start_with(&[&format!("--port={port}")])?;
    let dump = File::open(dumps.join(format!("{port}.sql"))).unwrap();
    let output = client(port).stdin(dump).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    Some(server)
}

fn query(port: u16, statements: &str) -> Result<String, String> {
    let output = client(port).args(["shop", "-Ne", statements]).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn client(port: u16) -> Command {
    let mut command = Command::new("mariadb");
    command.args([
        "--no-defaults",
        "--skip-ssl",
        "--default-character-set=utf8mb4",
        "-h127.0.0.1",
        "-u",
        USER,
        &format!("-p{PASSWORD}"),
    ]);
    command.arg(format!("--port={port}"));
    command
}
