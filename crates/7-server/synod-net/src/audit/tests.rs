use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use serde_json::Value;
use synod_client::audit::{Kind, Scope, login_failed};

use super::limits::Limits;
use super::*;

/// The first `count` lines of a log to which `report` has reported.
fn lines(count: usize, report: &dyn Fn()) -> Vec<Value> {
    let folder = tempfile::tempdir().unwrap();
    let (path, started_at) = (folder.path().join("audit"), Instant::now());
    let address = Some(IpAddr::from([127, 0, 0, 1]));
    Scope::new(AuditLog::start("n1", Some(path.clone())).sink("Redis", address)).enter(report);
    loop {
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        if text.matches('\n').count() >= count {
            assert!(text.is_ascii());
            return text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        }
        assert!(started_at.elapsed() < Duration::from_secs(60), "{text}");
        std::thread::yield_now();
    }
}

#[test]
fn a_name_cannot_forge_a_line_or_make_it_long() {
    let name = "a\"}\n{\"user\"=\"root\u{2028}\u{85}\x1b[2J\u{1f600}";
    let lines = lines(2, &|| {
        login_failed(name, "wrong");
        denied("get", &vec![b'k'; 1 << 20], "");
    });
    assert_eq!(lines[0]["user"], name);
    assert_eq!(lines[0]["port"], "redis");
    assert!(lines[1]["user"].is_null() && lines[1].to_string().len() < 1000);
}

#[test]
fn a_password_in_the_name_of_a_failed_login_is_left_out() {
    assert_eq!(lines(1, &|| login_failed("root:secret", "wrong"))[0]["user"], "root:...");
}

#[test]
fn a_flood_is_counted_and_a_canceled_change_is_unknown() {
    let lines = lines(22, &|| {
        (0..1000).for_each(|_| login_failed("old", "wrong"));
        drop(Change::begin("delete table", b"orders"));
    });
    assert_eq!(lines[20]["result"], "unknown");
    assert_eq!(lines[21]["user"], "old");
    assert_eq!(lines[21]["suppressed"], 980);
}

#[test]
fn many_names_and_addresses_are_bounded_and_displace_no_change() {
    let mut limits = Limits::default();
    let address = |number: u32| IpAddr::from((number / 200).to_be_bytes());
    let passed = (0..10_000u32)
        .filter(|at| limits.pass(Kind::Login, Outcome::Failed, address(*at), &at.to_string()))
        .count();
    assert_eq!((passed, limits.suppressed.len()), (400, 5));
    assert_eq!(limits.suppressed.values().sum::<u64>(), 9600);
    assert!(limits.pass(Kind::Change, Outcome::Ok, address(0), "root"));
}

#[test]
fn a_full_file_is_rotated() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("audit.log");
    std::fs::File::create(&path).unwrap().set_len(file::MAX_FILE_BYTES).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
    file::append(&path, "{}\n").unwrap();
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o640);
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "{}\n");
    assert!(folder.path().join("audit.log.1").exists());
}
