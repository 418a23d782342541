//! Checks each master of a Redis: the commands that it has counted, its settings and users, and all its keys.

use std::collections::BTreeMap;

use synod_resp::limits::{DATABASES, DEFAULT_BULK_BYTES, MAX_KEY_BYTES};
use synod_resp::{Reply, commands};

use super::{Report, TIMEOUT};
use crate::cli::import::{Connection, ProgressMeter};
use crate::cli::moving::{Source, redis};
use crate::cli::{Failure, Outcome, output};

pub(super) fn check(source: &Source, report: &mut Report) -> Outcome {
    let (mut keys, mut writes_per_second) = (0, 0);
    for address in redis::masters(source, TIMEOUT)? {
        let server = &mut Connection::open(&address)?;
        let info = match server.call(&["INFO", "all"])? {
            reply @ Reply::Bulk(_) => text(&reply),
            reply => return Err(server.unexpected("INFO", &reply)),
        };
        let info: BTreeMap<&str, &str> =
            info.lines().filter_map(|own| own.split_once(':')).collect();
        let uptime: Option<u64> = info.get("uptime_in_seconds").and_then(|own| own.parse().ok());
        writes_per_second += check_commands(&info, report) / uptime.unwrap_or(0).max(1);
        check_settings(server, report)?;
        check_users(server, report)?;
        for database in info.keys().filter_map(|name| name.strip_prefix("db")?.parse().ok()) {
            keys += check_keys(server, database, report)?;
        }
        report.source = match info.get("valkey_version") {
            Some(version) => format!("Valkey {version}"),
            None => format!("Redis {}", info.get("redis_version").unwrap_or(&"")),
        };
    }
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
    for (name, default) in
        [("maxmemory", "0"), ("maxmemory-policy", "noeviction"), ("notify-keyspace-events", "")]
    {
        if let [_, value] = &list(server, &["CONFIG", "GET", name], report)?[..]
            && text(value) != default
        {
            report.note("repeat these with CONFIG SET", &format!("{name} {}", text(value)));
        }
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

/// Returns their number. Neither command counts as an access to a key.
fn check_keys(server: &mut Connection, database: u32, report: &mut Report) -> Result<u64, Failure> {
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
        for key in keys {
            match server.reply()? {
                Reply::Status(kind) if TYPES.iter().any(|own| kind == *own) => {}
                kind @ Reply::Status(_) => report.lacks("types of values", &text(&kind)),
                _ => report.skip(REFUSED, "TYPE"),
            }
            match server.reply()? {
                Reply::Int(size @ 0..) => {
                    report.disk_bytes += size as u64 + EXTRA_KEY_BYTES;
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
const TYPES: [&str; 7] = ["none", "string", "list", "set", "zset", "hash", "stream"];
const OPERATOR_COMMANDS: &str = "psync sync replconf replicaof slaveof failover cluster migrate \
    restore-asking config debug module latency save bgsave bgrewriteaof shutdown acl|load acl|save";
/// An allowance for what a small key takes on Synod's disk beyond its size in Redis's memory
/// (docs/reference/measurements.md).
const EXTRA_KEY_BYTES: u64 = 40;
