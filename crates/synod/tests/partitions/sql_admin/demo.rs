//! `synod sql demo`. Its account has only the privileges that `docs/guides/sql.md` lists.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, binary, leave_out, refused, synod, wait_for};
use tempfile::TempDir;

use super::assert_contains;
use crate::sql_support::{Client, is_mysql, program};

#[test]
fn the_printed_commands_work_and_a_second_run_has_the_same_rows() {
    if Command::new(program()).arg("--version").output().is_err() {
        return leave_out("the demo's database server", "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(7));
    let is_open = |port| TcpStream::connect(ports.address(port)).is_ok();
    let connect =
        |port| Client::open(&format!("mysql://demo@{}/demo", ports.address(port))).unwrap();
    let start = |first| {
        let mut command = synod(&["sql", "demo", "--client-port", &ports.number(0).to_string()]);
        command.args(["--mysql-port", &ports.number(first).to_string()]);
        if is_mysql() {
            command.arg("--server").arg(program());
        }
        let mut demo = Process::start("demo", command.current_dir(folder.path()), folder.path());
        wait_for("the demo", 5 * TIMEOUT, || {
            assert!(demo.is_running(), "{}", demo.stderr());
            demo.stdout().contains("Ctrl-C").then_some(())
        });
        demo
    };
    let mut demo = start(1);
    assert_eq!(connect(3).text("SELECT id FROM users"), "1;3;5;7;9");
    for line in demo.stdout().lines().filter(|line| line.starts_with("  ")) {
        let script = line.replace("  synod", "\"$0\"");
        let output = Command::new("sh").args(["-c", &script]).arg(binary()).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    }
    connect(1).execute("ALTER TABLE users ADD age INT");
    connect(1).execute("UPDATE users SET age = 1");
    assert!(demo.interrupt().success());
    assert!(!(0..7).any(is_open));

    let mut demo = start(4);
    assert_eq!(connect(4).number("SELECT SUM(age) FROM users"), 11);
    assert_eq!(connect(5).text("SELECT id FROM users"), "1;2;3;4;5");
    assert_eq!(pid_files(folder.path()), 2);
    demo.kill();
    wait_for("the servers to stop", TIMEOUT, || (!(0..7).any(is_open)).then_some(()));
    // MySQL closes its port first, and still needs its data directory.
    wait_for("their shutdown", 5 * TIMEOUT, || (pid_files(folder.path()) == 0).then_some(()));
}

fn pid_files(folder: &Path) -> usize {
    let data = |shard| folder.join(format!("synod-sql-demo/shard{shard}/data"));
    let files = (0..2).flat_map(|shard| data(shard).read_dir().unwrap().flatten());
    files.filter(|file| file.path().extension() == Some("pid".as_ref())).count()
}

#[test]
fn without_a_server_it_names_the_package() {
    let error = refused(&["sql", "demo", "--server", "./no-such-server"], 1);
    assert_contains(&error, "apt install mariadb-server");
}
