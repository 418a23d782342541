//! What an operator sees and does from the command line on running nodes: the table of `synod status`,
//! and `synod compact`.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use synod_testkit::cluster::Cluster;
use synod_testkit::{TIMEOUT, http, refused, succeed, wait_for};

#[test]
fn status_shows_the_disk_and_the_memory_that_a_node_really_takes() {
    let mut cluster = Cluster::start(1);
    let client = cluster.nodes[0].client();
    let large = "v".repeat(100_000);
    succeed(&["put", "large", &large, "--endpoints", &client]);
    let data = cluster.nodes[0].data();
    // The node prepares its next log file in the background, so both sides grow for a moment.
    let (row, log) = wait_for("a DISK that is the folder's", TIMEOUT, || {
        let row = status_row(&client);
        let log = bytes_below(&data.join("wal"));
        let is_prepared = data.join("wal/spare-0").exists();
        let in_files = log + bytes_below(&data.join("engine"));
        (is_prepared && about(size(&row[DISK]), in_files, 1)).then_some((row, log))
    });
    assert_eq!((&*row[0], &*row[ROLE]), ("n1", "leader"));
    assert!(log > 100_000, "the value is in the log");
    assert!(size(&row[DISK]) >= log / 100 * 99, "{row:?}: the log is in it");
    let resident = cluster.nodes[0].process().resident_bytes();
    assert!(about(size(&row[MEMORY]), resident, 30), "{row:?}, resident {resident}");

    let (_, metrics) = http::get(&client, "/metrics").expect("it answers");
    let metric = |name: &str| -> u64 {
        let line = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        line.expect("the metric is there").parse().expect("a whole number")
    };
    assert!(about(metric("synod_disk_bytes"), size(&row[DISK]), 5), "{row:?}");
}

#[test]
fn metrics_come_in_the_classic_format_unless_openmetrics_is_requested() {
    let cluster = Cluster::start(1);
    let scrape = |accept: &str| {
        let mut stream = TcpStream::connect(cluster.nodes[0].client()).unwrap();
        write!(stream, "GET /metrics HTTP/1.0\r\n{accept}\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    };
    let (classic, open) = (scrape(""), scrape("Accept: application/openmetrics-text\r\n"));
    assert!(classic.contains("content-type: text/plain; version=0.0.4"), "{classic}");
    assert!(classic.contains("\n# TYPE synod_proposals_total counter\n"), "{classic}");
    assert!(open.contains("content-type: application/openmetrics-text; version=1.0.0"), "{open}");
    assert!(open.contains("\n# TYPE synod_proposals counter\n"), "{open}");
    assert!(open.ends_with("# EOF\n") && !classic.contains("# EOF"));
    for line in classic.split_once("\r\n\r\n").unwrap().1.lines().filter(|l| !l.starts_with('#')) {
        let (series, _) = line.rsplit_once(' ').unwrap();
        // A thread can end or change its kind between the two scrapes.
        let expected = match series.split_once('{') {
            Some((name @ "synod_thread_cpu_seconds_total", _)) => format!("\n{name}{{"),
            _ => format!("\n{series} "),
        };
        assert!(open.contains(&expected), "{series}");
    }
}

#[test]
fn compact_forgets_the_history_before_a_revision_and_only_that() {
    let cluster = Cluster::start(1);
    let client = cluster.nodes[0].client();
    let at = |arguments: &[&str]| succeed(&[arguments, &["--endpoints", &client]].concat());
    let refused_at =
        |arguments: &[&str]| refused(&[arguments, &["--endpoints", &client]].concat(), 1);
    at(&["put", "k", "old"]);
    at(&["put", "k", "new"]);
    assert_eq!(at(&["get", "k", "--rev", "2"]), "k\nold\n");
    assert_eq!(at(&["compact", "3"]), "compacted revision 3\n");
    let gone = refused_at(&["get", "k", "--rev", "2"]);
    assert!(gone.contains("has been compacted"), "{gone}");
    assert_eq!(at(&["get", "k", "--rev", "3"]), "k\nnew\n");
    assert_eq!(at(&["get", "k"]), "k\nnew\n");
    let again = refused_at(&["compact", "3"]);
    assert!(again.contains("has been compacted") && again.contains("later revision"), "{again}");
    let future = refused_at(&["compact", "99"]);
    assert!(future.contains("future revision") && future.contains("synod status"), "{future}");
}

/// The one node's row, cell by cell.
fn status_row(client: &str) -> Vec<String> {
    let table = succeed(&["status", "--endpoints", client]);
    let row = table.lines().nth(1).unwrap_or_else(|| panic!("no row: {table}"));
    // Columns are two spaces apart; a size has one in it.
    row.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).map(str::to_owned).collect()
}

/// Bytes, of what was written for people.
fn size(cell: &str) -> u64 {
    let (number, unit) = cell.split_once(' ').unwrap_or_else(|| panic!("not a size: {cell}"));
    let each = match unit {
        "B" => 1.0,
        "KiB" => 1024.0,
        "MiB" => 1024.0 * 1024.0,
        _ => panic!("no test takes so much: {cell}"),
    };
    (number.parse::<f64>().unwrap() * each) as u64
}

/// Whether two figures are the same within some percent.
fn about(one: u64, other: u64, percent: u64) -> bool {
    one > 0 && one.abs_diff(other) <= other / 100 * percent
}

/// Lengths of all files below a folder.
fn bytes_below(folder: &Path) -> u64 {
    let mut bytes = 0;
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let Ok(metadata) = entry.metadata() else { continue };
        bytes += if metadata.is_dir() { bytes_below(&entry.path()) } else { metadata.len() };
    }
    bytes
}

const ROLE: usize = 3;
const DISK: usize = 7;
const MEMORY: usize = 8;
