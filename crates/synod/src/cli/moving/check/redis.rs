//! Checks each master of a Redis: the commands that it has counted, its settings and users, all its keys,
//! and what the way back will need.

use std::collections::BTreeMap;

use synod_resp::limits::{DATABASES, DEFAULT_BULK_BYTES, MAX_KEY_BYTES};
use synod_resp::{Reply, commands};

use super::redis_sizes::{LAYOUTS, Sizes};
use super::{Report, TIMEOUT};
use crate::cli::import::{Connection, ProgressMeter};
use crate::cli::moving::redis::needs::{Needs, is_disabled};
use crate::cli::moving::{Source, redis};
use crate::cli::{Failure, Outcome, output};

pub(super) fn check(source: &Source, report: &mut Report) -> Outcome {
    let (mut keys, mut writes_per_second, mut limit_bytes) = (0, 0, 0);
    let mut sizes = Sizes::default();
    for address in redis::masters(source, TIMEOUT)? {
        let server = &mut Connection::open(&address)?;
        let info = match server.call(&["INFO", "all"])? {
            reply @ Reply::Bulk(_) => text(&reply),
            reply => return Err(server.unexpected("INFO", &reply)),
        };
        let info: BTreeMap<&str, &str> =
            info.lines().filter_map(|own| own.split_once(':')).collect();
        writes_per_second +=
            check_commands(&info, report) / number(&info, "uptime_in_seconds").max(1);
        limit_bytes += number(&info, "maxmemory");
        check_backlog(&info, report);
        check_way_back(server, &info, report)?;
        check_settings(server, report)?;
        check_users(server, report)?;
        for database in info.keys().filter_map(|name| name.strip_prefix("db")?.parse().ok()) {
            keys += check_keys(server, database, &mut sizes, report)?;
        }
        report.source = match info.get("valkey_version") {
            Some(version) => format!("Valkey {version}"),
            None => format!("Redis {}", info.get("redis_version").unwrap_or(&"")),
        };
    }
    report.disk_bytes = sizes.synod_bytes() + keys * EXTRA_KEY_BYTES;
    convert_limit(limit_bytes, &sizes, report);
    let [keys, writes] = [(keys, "key"), (writes_per_second, "write")]
        .map(|(number, noun): (u64, &str)| synod_base::readable::counted(number as usize, noun));
    report.source += &format!(" with {keys}, and {writes} a second on average");
    report.skip("options of commands, and commands on replicas or before the last restart", "");
    Ok(())
}

/// Returns the number of writes.
fn check_commands(info: &BTreeMap<&str, &str>, report: &mut Report) -> u64 {
    let mut writes = 0;
    if !info.keys().any(|name| name.starts_with("cmdstat_")) {
        report.skip("commands, because INFO has no statistics", "");
    }
    for (name, counters) in info {
        let Some(name) = name.strip_prefix("cmdstat_") else { continue };
        let calls = counters.split(['=', ',']).nth(1).and_then(|calls| calls.parse().ok());
        let is_named = |own: &str| name == own || name.split('|').next() == Some(own);
        let shown = name.replace('|', " ").to_uppercase();
        match (commands::named(name.as_bytes()), calls.unwrap_or(0_u64)) {
            (_, 0) => {}
            (Some(spec), calls) => writes += calls * u64::from(spec.is(commands::WRITE)),
            _ if OPERATOR_COMMANDS.split(' ').any(is_named) => {
                report.note("Synod lacks these commands of replicas and operators", &shown);
            }
            _ => report.lacks("commands", &shown),
        }
    }
    writes
}

fn check_settings(server: &mut Connection, report: &mut Report) -> Outcome {
    for (name, default) in [("maxmemory-policy", "noeviction"), ("notify-keyspace-events", "")] {
        if let [_, value] = &list(server, &["CONFIG", "GET", name], report)?[..]
            && text(value) != default
        {
            report.note("repeat these with CONFIG SET", &format!("{name} {}", text(value)));
        }
    }
    Ok(())
}

/// Synod's `maxmemory` is for the whole cluster, and counts the bytes that Synod stores.
fn convert_limit(limit_bytes: u64, sizes: &Sizes, report: &mut Report) {
    let redis_bytes = sizes.redis_bytes();
    if limit_bytes > 0 && redis_bytes == 0 {
        report.skip("maxmemory, which has to be converted with the sizes of the keys", "");
    } else if limit_bytes > 0 {
        let ratio = sizes.synod_bytes() as f64 / redis_bytes as f64;
        let converted = limit_bytes.max(redis_bytes) as f64 * ratio * LIMIT_MARGIN;
        report.note(
            "after the finish, set this limit, which holds as many keys in Synod as Redis's does",
            &format!("maxmemory {}mb", (converted as u64).div_ceil(1024 * 1024)),
        );
    }
}

/// Redis allocates a replication backlog for its first replica, and counts it toward `maxmemory`.
fn check_backlog(info: &BTreeMap<&str, &str>, report: &mut Report) {
    let [limit, used, size, filled] =
        ["maxmemory", "used_memory", "repl_backlog_size", "repl_backlog_histlen"]
            .map(|name| number(info, name));
    let growth = size.saturating_sub(filled);
    if limit > 0 && used + growth > limit && info.get("maxmemory_policy") == Some(&"noeviction") {
        let text = "raise the server's maxmemory, because a move adds a replication backlog of";
        report.note(text, &output::size(growth));
    }
}

fn check_way_back(
    server: &mut Connection,
    info: &BTreeMap<&str, &str>,
    report: &mut Report,
) -> Outcome {
    for name in OFTEN_DISABLED {
        if is_disabled(server, name)? {
            report.note("these disabled commands work in Synod unless an ACL denies them", name);
        }
    }
    let major = info.get("redis_version").and_then(|version| version.split('.').next());
    if major.is_some_and(|major| major.parse().is_ok_and(|major: u32| major < 7)) {
        report.note("the way back needs Redis 7 or newer, or Valkey", "");
        return Ok(());
    }
    let needs = Needs::test(server)?;
    for command in needs.refused {
        report.note("the way back needs these commands, which the server refuses", command);
    }
    if !needs.is_complete {
        report.skip("this user's rights for the way back, which needs ACL DRYRUN", "");
    }
    Ok(())
}

fn check_users(server: &mut Connection, report: &mut Report) -> Outcome {
    for line in list(server, &["ACL", "LIST"], report)?.iter().map(text) {
        let name = line.split(' ').nth(1).unwrap_or_default();
        if let Err(why) = synod_resp::acl::User::from_line(line.as_bytes()) {
            report.lacks("ACL rules", &format!("{name} ({why})"));
        } else if name != "default" || !line.contains(" nopass ") {
            report.note("finish with --copy-users for these users", name);
        }
    }
    Ok(())
}

/// Returns their number. `TYPE` and `MEMORY USAGE` do not count as an access to a key.
fn check_keys(
    server: &mut Connection,
    database: u32,
    sizes: &mut Sizes,
    report: &mut Report,
) -> Result<u64, Failure> {
    if database >= DATABASES {
        report.lacks("databases from 16 on", &database.to_string());
    }
    // Database 0 comes first, and some servers have no SELECT.
    if database > 0 && server.call(&["SELECT", &database.to_string()])? != Reply::OK {
        report.skip("databases that this user may not select", &database.to_string());
        return Ok(0);
    }
    let mut meter = ProgressMeter::new("check", None, output::count);
    let (mut cursor, mut count) = ("0".to_owned(), 0);
    loop {
        let page = list(server, &["SCAN", &cursor, "COUNT", "500"], report)?;
        let [next, Reply::Array(keys)] = &page[..] else { return Ok(count) };
        for key in keys.iter().map(bytes) {
            server.send(&[&b"TYPE"[..], key]);
            server.send(&[&b"MEMORY"[..], &b"USAGE"[..], key]);
        }
        let replies = keys.iter().map(|_| Ok((server.reply()?, server.reply()?)));
        let replies = replies.collect::<Result<Vec<_>, Failure>>()?;
        for (key, (kind, size)) in keys.iter().zip(replies) {
            let layout = LAYOUTS.iter().find(|layout| layout.name.as_bytes() == bytes(&kind));
            match kind {
                Reply::Status(kind) if layout.is_some() || kind == "none" => {}
                kind @ Reply::Status(_) => report.lacks("types of values", &text(&kind)),
                _ => report.skip(REFUSED, "TYPE"),
            }
            match size {
                Reply::Int(size @ 0..) => {
                    if let Some(layout) = layout {
                        sizes.add(server, bytes(key), layout, size as u64)?;
                    }
                    if size as usize > DEFAULT_BULK_BYTES {
                        report.note("these keys may exceed the limits of one command", &text(key));
                    }
                }
                Reply::Nil => {}
                _ => report.skip("the size of the data, which needs MEMORY USAGE", ""),
            }
            if bytes(key).len() > MAX_KEY_BYTES {
                report.lacks("key names above 60,000 bytes", &text(key));
            }
        }
        (cursor, count) = (text(next), count + keys.len() as u64);
        meter.show(count);
        if cursor == "0" {
            return Ok(count);
        }
    }
}

fn list(
    server: &mut Connection,
    words: &[&str],
    report: &mut Report,
) -> Result<Vec<Reply>, Failure> {
    if let Reply::Array(items) = server.call(words)? {
        return Ok(items);
    }
    report.skip(REFUSED, words[0]);
    Ok(Vec::new())
}

fn number(info: &BTreeMap<&str, &str>, name: &str) -> u64 {
    info.get(name).and_then(|value| value.parse().ok()).unwrap_or(0)
}

fn bytes(reply: &Reply) -> &[u8] {
    match reply {
        Reply::Bulk(bytes) | Reply::Status(bytes) => bytes,
        _ => &[],
    }
}

fn text(reply: &Reply) -> String {
    String::from_utf8_lossy(bytes(reply)).into_owned()
}

const REFUSED: &str = "what needs these commands, which the server refuses";
const OFTEN_DISABLED: [&str; 8] =
    ["FLUSHALL", "FLUSHDB", "KEYS", "CONFIG", "EVAL", "SCRIPT", "MONITOR", "SAVE"];
/// For the error of the estimate.
const LIMIT_MARGIN: f64 = 1.1;
const OPERATOR_COMMANDS: &str = "psync sync replconf replicaof slaveof failover cluster migrate \
    restore-asking config debug module latency save bgsave bgrewriteaof shutdown acl|load acl|save";
/// An allowance for what a small key takes on Synod's disk beyond its size in Redis's memory
/// (docs/reference/measurements.md).
const EXTRA_KEY_BYTES: u64 = 40;
