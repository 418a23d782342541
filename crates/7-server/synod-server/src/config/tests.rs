//! Flags, the file, the environment and a program give the same values and errors.

use std::ffi::OsStr;
use std::fmt::Debug;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use synod_protocol::{
    Listener, Protocol, Service, SettingType, TypedSetting, declare_settings, setting_type,
};

use super::settings::*;
use crate::{Builder, ConfigError, ExtraOptions, RedisMode, ServerOptions};

const OWN: Protocol = Protocol {
    listeners: &[PORT],
    settings: SETTINGS,
    ..Protocol::new(|_, _| Ok(Service::default()))
};
const PORT: Listener = Listener::new("own", "listen-own", "Its port");

declare_settings! {
    const SETTINGS;
    /// A number
    /// in a range
    LIMIT: u8 = "own-limit", setting_type!(u8, "N", in 1..=9);
    /// Has a variable that is always set, because tests cannot change their environment
    SEARCH: String = "own-search", SettingType::TEXT, env: "PATH";
}

fn builder() -> Builder {
    Builder::standalone().protocol(OWN)
}

fn read(text: &str, flags: &[&str]) -> Result<(ServerOptions, ExtraOptions), ConfigError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let first = ["server", "--config", file.path().to_str().unwrap()];
    builder().args([&first[..], flags].concat())?.into_options()
}

/// What a program, a flag and the file make of a value, which is `written` in TOML.
fn from_each_source<T>(
    setting: &TypedSetting<T>,
    value: T,
    written: &str,
) -> [Result<Option<T>, ConfigError>; 3] {
    let untyped = setting.untyped();
    let flag = format!("--{}={}", untyped.name, written.replace(['\'', '[', ']'], ""));
    let results = [
        builder().set(setting, value).and_then(Builder::into_options),
        read("", &[&flag]),
        read(&format!("{} = {written}", untyped.config_key()), &[]),
    ];
    results.map(|result| Ok(result?.1.settings.value(setting)))
}

#[test]
fn every_source_gives_the_same_value() {
    fn check<T: Clone + PartialEq + Debug>(setting: &TypedSetting<T>, value: T, written: &str) {
        for result in from_each_source(setting, value.clone(), written) {
            assert_eq!(result.unwrap().as_ref(), Some(&value));
        }
    }
    check(&LIMIT, 9, "9");
    check(&PORT.addresses(), vec!["a:1".into(), "b:2".into()], "['a:1','b:2']");
    check(&PORT.addresses(), Vec::new(), "[]");
    check(&QUOTA_BYTES, 8 << 30, "'8GiB'");
    check(&DISK_RESERVE_BYTES, 4096, "4096");
    check(&JOIN_TIMEOUT, Duration::from_secs(60), "'1m'");
    check(&JOIN_TIMEOUT, Duration::from_millis(300), "300");
    check(&KEEP_HISTORY, Duration::from_hours(24), "'1d'");
    check(&SCRUB_EVERY, None, "'never'");
    check(&JOBS, false, "false");
    check(&REDIS_MODE, RedisMode::Cluster, "'cluster'");
    check(&PARTITION_THREADS, crate::MAX_PARTITION_THREADS, "64");
    check(&INITIAL_CLUSTER, vec![("n1".into(), "a:1".into())], "'n1=a:1'");
}

#[test]
fn every_source_rejects_a_value_for_the_same_reason() {
    fn check<T: Debug>(setting: &TypedSetting<T>, value: T, written: &str, reason: &str) {
        for result in from_each_source(setting, value, written) {
            let error = result.unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
    check(&LIMIT, 10, "10", "from 1 to 9");
    check(&JOB_SLOTS, 0, "0", "from 1 to");
    check(&JOB_AHEAD_PERCENT, 101, "101", "from 0 to 100");
    check(&JOB_MEMORY, 12, "'12'", "the minimum is 1M");
    check(&TRANSFER_RATE, 1024, "'1KiB'", "at least 1MiB");
    check(&MEMORY_BUDGET, 1 << 20, "'1MiB'", "at least 64MiB");
    check(&MAX_REQUEST_BYTES, 0, "0", "10485760");
    check(&DATA, "".into(), "''", "the path is empty");
}

#[test]
fn flags_override_the_environment_which_overrides_the_file() {
    let file = "name = 'a'\nlisten_client = ['127.0.0.1:1']\ninsecure = true\nown_search = 'file'";
    let (options, extra) = read(file, &["--name=b", "--check-commands"]).unwrap();
    assert_eq!((&*options.name, options.insecure, options.check_commands), ("b", true, true));
    assert_eq!([options.listen_client, options.listen_peer], [["127.0.0.1:1"], ["127.0.0.1:2380"]]);
    assert_eq!(extra.settings.value(&SEARCH).unwrap(), std::env::var("PATH").unwrap());
    let (_, extra) = read(file, &["--own-search=flag"]).unwrap();
    assert_eq!(extra.settings.value(&SEARCH).unwrap(), "flag");
}

#[test]
fn jobs_are_on_unless_switched_off_and_commands_are_left_to_the_addresses() {
    let jobs = read("", &[]).unwrap().0.jobs;
    assert_eq!((jobs.enabled, jobs.slots, jobs.commands), (true, None, None));
    assert_eq!((jobs.ahead_percent, jobs.memory_bytes), (10, None));
    let file = "jobs = true\njob_slots = 3\njob_commands = true\njob_ahead_percent = 0\njob_memory = '512M'";
    let jobs =
        read(file, &["--jobs=false", "--job-commands=false", "--job-memory=9M"]).unwrap().0.jobs;
    assert_eq!((jobs.enabled, jobs.slots, jobs.commands), (false, Some(3), Some(false)));
    assert_eq!((jobs.ahead_percent, jobs.memory_bytes), (0, Some(9 << 20)));
}

#[test]
fn the_file_takes_one_advertised_address_or_a_list() {
    for (value, expected) in [("'x:1'", ["x:1", "x:1"]), ("['x:1', 'y:2']", ["x:1", "y:2"])] {
        let file = format!("listen_kafka = ['a:1', 'b:2']\nadvertise_kafka = {value}");
        let endpoints =
            synod_kafka_server::LISTENER.endpoints(&read(&file, &[]).unwrap().1.settings);
        let advertised = endpoints.unwrap().into_iter().map(|entry| entry.advertised.unwrap());
        assert_eq!(Vec::from_iter(advertised), expected);
    }
}

#[test]
fn client_addresses_pair_up_only_with_names() {
    for (listen, advertise, urls, paired_count) in [
        ("a:1,b:2", "x:1,y:2", "x:1,y:2", 0),
        ("IN://a:1,OUT://b:2", "OUT://y:2,IN://x:1", "http://x:1,http://y:2", 2),
    ] {
        let flags = ["--listen-client", listen, "--advertise-client", advertise];
        let (options, extra) = read("", &flags).unwrap();
        assert_eq!(options.advertise_client.join(","), urls);
        assert_eq!(extra.client_endpoints.len(), paired_count);
    }
}

#[test]
fn an_error_in_the_file_has_its_line() {
    for bad in [
        "listen_clients = []",
        "job_memory = '12'",
        "join_timeout_ms = 'soon'",
        "initial_cluster_state = 'old'",
        "data = ",
        "redis_mode = 'x'",
        "open_dns = 1",
        "listen_dns = 'a:1'",
        "partition_threads = 65",
        "consensus = 'zab'",
    ] {
        let error = read(&format!("name = 'a'\n{bad}"), &[]).unwrap_err().to_string();
        assert!(error.contains(": line 2: "), "{error}");
    }
}

#[test]
fn the_packaged_file_is_valid_with_every_example_enabled() {
    let text = include_str!("../../../../../packaging/synod.toml");
    assert!(read(text, &[]).unwrap().0.initial_cluster.is_empty());
    let examples = text.lines().filter(|line| !line.starts_with("# "));
    let enabled = Vec::from_iter(examples.map(|line| line.trim_start_matches('#')));
    let settings = super::file::parse(&enabled.join("\n"), crate::PROTOCOLS).unwrap();
    assert!(settings.value(&INITIAL_CLUSTER).is_some());
}

#[test]
fn a_path_need_not_be_utf8() {
    let path = OsStr::from_bytes(b"caf\xe9");
    let builder = builder().args([OsStr::new("server"), OsStr::new("--data"), path]).unwrap();
    assert_eq!(builder.into_options().unwrap().0.data, path);
}

#[test]
fn a_setting_is_declared_exactly_once_and_appears_in_the_help() {
    assert!(matches!(Builder::standalone().set(&LIMIT, 1), Err(ConfigError::Setting { .. })));
    let twice = builder().protocol(OWN).args(["server"]).unwrap_err();
    assert_eq!(twice.to_string(), "--listen-own is declared twice");
    let help = read("", &["--help"]).unwrap_err();
    assert!(matches!(help, ConfigError::Help(text) if text.contains("A number in a range")));
}

#[test]
fn settings_that_contradict_the_secure_setup_are_rejected() {
    for (flags, reason) in [
        ("--join-token=t", "requires --join"),
        ("--join=a:1", "requires a --name"),
        ("--cert-lifetime=1d", "require --secure"),
        ("--secure --cert-lifetime=1s", "from 5s"),
        ("--secure --insecure", "cannot be used with"),
        ("--secure --peer-auto-tls", "makes the peer certificates"),
        ("--secure --client-ca=ca.pem", "requires --cert"),
        ("--secure --listen-peer=0.0.0.0:1", "--advertise-peer"),
        ("--secure --client-cert-ports=own,dns", "no port `dns`"),
        ("--auto-tls --client-cert-ports=redis", "requires --client-ca"),
    ] {
        let error = read("", &Vec::from_iter(flags.split(' '))).unwrap_err().to_string();
        assert!(error.contains(reason), "{flags}: {error}");
    }
}
