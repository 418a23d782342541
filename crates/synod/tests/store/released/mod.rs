//! Compatibility with released versions: their data directories open and keep their contents, and
//! their flags, routes, metrics and library names still exist. See `tests/released/README.md`.

mod credentials;
mod names;
#[allow(deprecated, reason = "a released name may remain as a deprecated alias")]
mod names_e6f3728;
mod nodes;
mod replay;
mod secure;
mod wal_bypass;

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use synod_testkit::cluster::Cluster;
use synod_testkit::redis::Client;
use synod_testkit::{TIMEOUT, fixture, http, succeed, synod, wait_for};

use credentials::credentials_and_kafka_settings_still_apply;
use nodes::{Flags, Nodes};
use replay::{Recording, check_cli_answers, check_reads, to_json};
use secure::a_secure_node_accepts_its_clients_and_its_join_token;

/// `module(commit, base port): check, ..;` makes a test of each check, which takes the `Release`.
macro_rules! releases {
    ($($module:ident($commit:literal, $base_port:literal): $($check:ident),+;)+) => {
        $(mod $module {$(
            #[test]
            fn $check() {
                super::$check(super::Release { commit: $commit, base_port: $base_port });
            }
        )+})+

        const COMMITS: &[&str] = &[$($commit),+];
    };
}

releases! {
    from_e6f3728("e6f3728", 32400):
        every_command_and_flag_still_exists,
        a_stopped_node_keeps_its_data_and_metrics,
        a_crashed_cluster_keeps_its_data;
    from_26bc4fb("26bc4fb", 32400):
        every_command_and_flag_still_exists,
        a_stopped_node_keeps_its_data_and_metrics,
        a_crashed_cluster_keeps_its_data;
    from_761868b("761868b", 32400):
        every_command_and_flag_still_exists,
        a_stopped_node_keeps_its_data_and_metrics,
        a_crashed_cluster_keeps_its_data,
        a_backup_restores_all_data,
        linked_sites_exchange_their_unsent_changes_and_new_ones,
        bulk_data_bypasses_a_wal_of_format_3;
    from_9d10359("9d10359", 31100):
        every_command_and_flag_still_exists,
        every_http_route_still_exists,
        a_stopped_node_keeps_its_data_and_metrics,
        a_crashed_cluster_keeps_its_data,
        a_backup_restores_all_data,
        an_encrypted_incremental_backup_restores_all_data,
        linked_sites_exchange_their_unsent_changes_and_new_ones,
        credentials_and_kafka_settings_still_apply,
        a_crashed_node_recovers_the_extents_of_its_wal;
    from_d34be9ce("d34be9ce", 31600):
        every_command_and_flag_still_exists,
        every_http_route_still_exists,
        a_stopped_node_keeps_its_data_and_metrics,
        a_crashed_cluster_keeps_its_data,
        a_backup_restores_all_data,
        an_encrypted_incremental_backup_restores_all_data,
        linked_sites_exchange_their_unsent_changes_and_new_ones,
        credentials_and_kafka_settings_still_apply,
        a_crashed_node_recovers_the_extents_of_its_wal,
        deleted_tables_and_topics_come_back_but_expired_rows_do_not,
        an_interrupted_move_from_etcd_can_be_finished,
        an_interrupted_move_from_redis_continues,
        segment_files_are_found_in_subdirectories,
        a_secure_node_accepts_its_clients_and_its_join_token;
}

#[test]
fn every_recorded_release_has_tests() {
    for entry in fs::read_dir(fixture("released")).unwrap() {
        let path = entry.unwrap().path();
        let is_listed = COMMITS.iter().any(|commit| path.ends_with(commit));
        assert_eq!(path.join("flags.txt").exists(), is_listed, "{path:?}");
    }
}

#[derive(Clone, Copy)]
struct Release {
    commit: &'static str,
    /// As given to `released/make`. The data directories remember their peer ports.
    base_port: u16,
}

impl Release {
    fn file(self, name: &str) -> PathBuf {
        fixture("released").join(self.commit).join(name)
    }
}

fn a_stopped_node_keeps_its_data_and_metrics(release: Release) {
    let nodes = read_write_and_restart(release, "one", &ONE);
    let (status, text) = http::get(&nodes.addresses()[0].client, "/metrics").unwrap();
    assert_eq!(status, 200);
    for metric in lines(&release.file("metrics.txt")) {
        // The lists have OpenMetrics family names, which omit the suffix of a counter's series.
        let types = [format!("# TYPE {metric} "), format!("# TYPE {metric}_total counter\n")];
        assert!(types.iter().any(|line| text.contains(line)), "{metric} is gone: {text}");
    }
}

fn a_crashed_cluster_keeps_its_data(release: Release) {
    read_write_and_restart(release, "three", &THREE);
}

fn bulk_data_bypasses_a_wal_of_format_3(release: Release) {
    let (mut nodes, recording) = (Nodes::start(release, "one", &ONE), Recording::load(release));
    recording.write(&nodes.addresses()[0]);
    wal_bypass::write_kill_and_read(&mut nodes);
    recording.check_reads_after_writes(&nodes.addresses()[0]);
}

fn a_crashed_node_recovers_the_extents_of_its_wal(release: Release) {
    replay_on(release, "extents", &EXTENTS, &[]);
}

fn deleted_tables_and_topics_come_back_but_expired_rows_do_not(release: Release) {
    replay_on(release, "deleted", &DELETED, &["--keep-deleted=36500d"]);
}

fn an_interrupted_move_from_etcd_can_be_finished(release: Release) {
    replay_on(release, "etcd-move", &ETCD_MOVE, &[]);
}

fn an_interrupted_move_from_redis_continues(release: Release) {
    replay_on(release, "redis-move", &REDIS_MOVE, &[]);
}

fn segment_files_are_found_in_subdirectories(release: Release) {
    replay_on(release, "segments", &SEGMENTS, &[]);
}

/// Opens a fixture, and repeats the requests in the file of the same name.
fn replay_on(release: Release, fixture: &str, offsets: &[u16], flags: Flags) {
    let nodes = Nodes::start_with(release, fixture, offsets, flags);
    check_reads(&release.file(&format!("{fixture}.jsonl")), &nodes.addresses()[0]);
}

fn a_backup_restores_all_data(release: Release) {
    let (nodes, recording) =
        (Nodes::restore(&release.file("backup"), &[]), Recording::load(release));
    let address = &nodes.addresses()[0];
    let found = succeed(&["get", "key/010", "--endpoints", &address.client]);
    assert_eq!(found, "key/010\nborn again\n");
    recording.check_reads_before_writes(address);
    recording.write(address);
    recording.check_reads_after_writes(address);
}

fn an_encrypted_incremental_backup_restores_all_data(release: Release) {
    let key = tempfile::NamedTempFile::new().unwrap();
    fs::write(&key, format!("{:064}\n", 4)).unwrap();
    let flags = ["--key-file", key.path().to_str().unwrap()];
    let nodes = Nodes::restore(&release.file("incremental"), &flags);
    Recording::load(release).check_reads_after_writes(&nodes.addresses()[0]);
}

fn linked_sites_exchange_their_unsent_changes_and_new_ones(release: Release) {
    let nodes = Nodes::start(release, "sites", &SITES);
    let ports = nodes.addresses().into_iter().map(|address| address.redis_port);
    let mut sites: Vec<Client> = ports.map(Client::connect).collect();
    for count in ["111", "2111"] {
        for site in &mut sites {
            for (read, merged) in [
                ("GET cart:count", json!(count)),
                ("SMISMEMBER cart:tags a b c", json!([0, 1, 1])),
                ("HMGET cart:1 apples pears", json!(["2", "3"])),
                ("ZSCORE cart:top a", json!("1.5")),
                ("EXISTS cart:note", json!(0)),
            ] {
                wait_for(read, TIMEOUT, || (to_json(&site.ask(read)) == merged).then_some(()));
            }
        }
        for site in &mut sites {
            assert!(to_json(&site.ask("INCRBY cart:count 1000")).is_number());
        }
    }
}

fn every_command_and_flag_still_exists(release: Release) {
    let mut help = (String::new(), String::new());
    for line in lines(&release.file("flags.txt")) {
        let (command, flag) = line.rsplit_once(' ').unwrap_or(("", &line));
        if help.0 != command || help.1.is_empty() {
            let words: Vec<&str> = command.split_whitespace().chain(["--help"]).collect();
            let output = synod(&words).output().unwrap();
            assert!(output.status.success(), "synod {command} is gone");
            help = (command.to_owned(), String::from_utf8(output.stdout).unwrap());
        }
        let is_flag = |word: &str| word.split([',', '.', '[']).next() == Some(flag);
        assert!(help.1.split_whitespace().any(is_flag), "synod {line} is gone: {}", help.1);
    }
}

/// The tests in `services` check that the server implements its OpenAPI document.
fn every_http_route_still_exists(release: Release) {
    let cluster = Cluster::start(1);
    let (_, text) = http::get(&cluster.nodes[0].client(), "/synod/v1/openapi.json").unwrap();
    let document: Value = serde_json::from_str(&text).unwrap();
    for route in lines(&release.file("routes.txt")) {
        let (method, path) = route.split_once(' ').unwrap();
        assert!(document["paths"][path][method].is_object(), "{route} is gone");
    }
}

/// Opens a fixture and reads everything through every node. Then writes, restarts, and reads again,
/// so that old and new records are read side by side.
fn read_write_and_restart(release: Release, fixture: &str, offsets: &[u16]) -> Nodes {
    let answers = release.file(&format!("{fixture}.answers"));
    let recording = Recording::load(release);
    let mut nodes = Nodes::start(release, fixture, offsets);
    let addresses = nodes.addresses();
    for address in &addresses {
        check_cli_answers(&answers, address);
        recording.check_reads_before_writes(address);
    }

    succeed(&["put", "since/then", "new", "--endpoints", &addresses[0].client]);
    recording.write(&addresses[0]);
    nodes.restart();

    for address in &addresses {
        let found = succeed(&["get", "since/then", "--endpoints", &address.client]);
        assert_eq!(found, "since/then\nnew\n");
        check_cli_answers(&answers, address);
        recording.check_reads_after_writes(address);
    }
    nodes
}

/// The lines of a file that must not be empty.
fn lines(path: &Path) -> Vec<String> {
    let text = fs::read_to_string(path).unwrap_or_else(|error| panic!("{path:?}: {error}"));
    assert!(!text.is_empty(), "{path:?} is empty");
    text.lines().map(str::to_owned).collect()
}

/// The peer ports that `released/make` chose, as offsets from the base port.
const ONE: [u16; 1] = [2];
const THREE: [u16; 3] = [12, 14, 16];
const SITES: [u16; 2] = [22, 24];
const CREDENTIALS: [u16; 1] = [36];
const EXTENTS: [u16; 1] = [38];
const DELETED: [u16; 1] = [40];
const ETCD_MOVE: [u16; 1] = [46];
const REDIS_MOVE: [u16; 1] = [48];
const SEGMENTS: [u16; 1] = [50];
const SECURE: [u16; 1] = [52];
