//! A running Redis as the source: a snapshot as a replica gets it, or key by key. It is only read.

use bytes::Bytes;
use synod_rdb::{Key, RdbError, Reader, Record};
use synod_resp::Reply;

use super::connection::shown;
use super::meter::ProgressMeter;
use super::snapshot::Spool;
use super::{Address, Connection, Failure, Outcome, Snapshot, Target};
use crate::cli::output;

/// The source holds the dumps of so many keys until they are read.
const SCAN_COUNT: &str = "100";

/// So many databases are tried where `INFO` does not say which have keys.
const MAX_DATABASES_TRIED: u64 = 1024;

/// Only a rule for all keys grants this one.
const UNLIKELY_KEY: &str = "\u{1}";

/// Of the line before a snapshot.
const MAX_HEAD_BYTES: usize = 1024;

/// Says so if the source has only a part of the keys.
pub fn warn_of_cluster(from: &Address) -> Outcome {
    let about = info(&mut Connection::open(from)?, "cluster")?;
    if about.is_some_and(|about| about.contains("cluster_enabled:1")) {
        eprintln!("note: {from} is one node of a cluster; import from each master to get all keys");
    }
    Ok(())
}

/// `None`, and says why, if the source gives none.
pub fn sync(from: &Address) -> Result<Option<Snapshot>, Failure> {
    let mut connection = Connection::open(from)?;
    eprintln!("requesting a snapshot from {from}");
    let head = match ask_for_snapshot(&mut connection) {
        // Some proxies hang up on what they do not know, so any failure is a refusal.
        Err(Failure::Failed(why)) => {
            eprintln!("{why}");
            return Ok(None);
        }
        head => head?,
    };
    eprintln!("copying with SYNC: a point-in-time snapshot of all keys");
    let mut spool = Spool::new(head.parse().ok())?;
    if let Some(mark) = head.strip_prefix("EOF:") {
        let mut tail = Vec::new();
        while tail != mark.as_bytes() {
            let bytes = connection.raw(usize::MAX)?;
            spool.add(&bytes)?;
            tail.extend_from_slice(&bytes);
            tail.drain(..tail.len().saturating_sub(mark.len()));
        }
    } else {
        let total: u64 = head.parse().map_err(|_| connection.unexpected("SYNC", &Reply::Nil))?;
        while spool.length < total {
            spool.add(&connection.raw((total - spool.length).try_into().unwrap_or(usize::MAX))?)?;
        }
    }
    // An old server gathers its writes for a replica as long as that is connected.
    drop(connection);
    spool.finish(format!("the snapshot of {from}")).map(Some)
}

/// What comes before it: its length, or `EOF:` and the mark that follows it.
fn ask_for_snapshot(connection: &mut Connection) -> Result<String, Failure> {
    // They spare the source its disk and a buffer. It works without them.
    connection.call(&["REPLCONF", "capa", "eof"])?;
    connection.call(&["REPLCONF", "rdb-only", "1"])?;
    // Valkey sends no times of fields to who is older, and breaks off at the first.
    connection.call(&["REPLCONF", "version", "9.0.0"])?;
    connection.send(&["SYNC"]);
    let mut line = Vec::new();
    while !line.ends_with(b"\r\n") && line.len() < MAX_HEAD_BYTES {
        line.extend(connection.raw(1)?);
        // A sign of life while the snapshot is made.
        if line == b"\n" {
            line.clear();
        }
    }
    match line.strip_prefix(b"$") {
        Some(head) => Ok(String::from_utf8_lossy(head).trim().to_owned()),
        None => Err(connection.failure(format!("rejected SYNC: {}", shown(&line[1..])))),
    }
}

/// Gives the target every library, and every key that is there all the while.
pub fn scan(from: &Address, target: &mut Target) -> Outcome {
    eprintln!("copying with SCAN and DUMP, one key at a time: concurrent writes may be missed");
    let connection = &mut Connection::open(from)?;
    libraries(connection, target)?;
    let is_synod = info(connection, "server")?.is_some_and(|text| text.contains("synod_version:"));
    let sizes: Option<Vec<(u64, u64)>> = info(connection, "keyspace")?
        .map(|text| text.lines().filter_map(database_and_size).collect());
    let (databases, total): (Vec<u64>, _) = match &sizes {
        Some(sizes) => (
            sizes.iter().map(|(database, _)| *database).collect(),
            Some(sizes.iter().map(|(_, size)| size).sum()),
        ),
        None => ((0..MAX_DATABASES_TRIED).collect(), None),
    };
    let (mut meter, mut done) = (ProgressMeter::new("import", total, output::count), 0);
    for database in databases {
        // A connection begins in database 0, and some servers have no other, nor the command.
        if database != 0 {
            match connection.call(&["SELECT", &database.to_string()])? {
                Reply::Status(_) => {}
                Reply::Error(why) if sizes.is_none() && why.starts_with(b"ERR") => break,
                other => return Err(connection.unexpected("SELECT", &other)),
            }
        }
        if is_synod && let Reply::Error(_) = connection.call(&["EXISTS", UNLIKELY_KEY])? {
            return Err(
                connection.failure("lists only this user's keys; use one that may read all keys")
            );
        }
        let mut cursor = Some(Bytes::from("0"));
        while let Some(at) = cursor {
            let reply =
                connection.call(&[b"SCAN".as_slice(), &at[..], b"COUNT", SCAN_COUNT.as_bytes()])?;
            let [Reply::Bulk(next), Reply::Array(names)] = items(&reply) else {
                return Err(connection.unexpected("SCAN", &reply));
            };
            keys(connection, database, names, target)?;
            done += names.len() as u64;
            meter.show(done);
            cursor = Some(next.clone()).filter(|next| next != "0");
        }
    }
    Ok(())
}

fn keys(
    connection: &mut Connection,
    database: u64,
    names: &[Reply],
    target: &mut Target,
) -> Outcome {
    let names = || names.iter().filter_map(bulk);
    // The times first and apart, so that they do not grow old behind large values.
    names().for_each(|name| connection.send(&[b"PTTL".as_slice(), &name[..]]));
    let mut keys = Vec::new();
    for name in names().cloned() {
        let expires_at = match connection.reply()? {
            Reply::Int(-2) => continue,
            // The time of the round trip must not push the latest possible time out of range.
            Reply::Int(left) => u64::try_from(left)
                .ok()
                .map(|left| (synod_client::system_time_ms() + left).min(i64::MAX as u64)),
            Reply::Error(why) if is_about_key(&why) => {
                target.skip_unreadable(&name, shown(&why))?;
                continue;
            }
            other => return Err(connection.unexpected("PTTL", &other)),
        };
        keys.push(Key { database, name, expires_at });
    }
    keys.iter().for_each(|key| connection.send(&[b"DUMP".as_slice(), &key.name[..]]));
    for key in keys {
        match connection.reply()? {
            Reply::Nil => {}
            Reply::Bulk(payload) => value(key, &payload, target)?,
            Reply::Error(why) if is_about_key(&why) => {
                target.skip_unreadable(&key.name, shown(&why))?;
            }
            other => return Err(connection.unexpected("DUMP", &other)),
        }
    }
    Ok(())
}

/// Other errors, such as `LOADING` or a forbidden command, would recur for the next keys.
fn is_about_key(error: &[u8]) -> bool {
    let error = String::from_utf8_lossy(error);
    match error.split(' ').next() {
        Some("ERR" | "NOPERM") => !error.contains(" command"),
        code => matches!(code, Some("MOVED" | "ASK" | "WRONGTYPE")),
    }
}

fn value(key: Key, payload: &[u8], target: &mut Target) -> Outcome {
    match Reader::of_payload(key.clone(), payload) {
        Ok(mut pieces) => pieces.try_for_each(|piece| match piece {
            Ok(piece) => target.take(piece),
            Err(error) => target.skip_unreadable(&key.name, error),
        }),
        Err(RdbError::Unsupported(kind)) => target.take(Record::Unsupported(key, kind)),
        Err(RdbError::UnknownType(kind)) => target.take(Record::Unsupported(key, kind.to_string())),
        Err(error) => target.skip_unreadable(&key.name, error),
    }
}

fn libraries(connection: &mut Connection, target: &mut Target) -> Outcome {
    let reply = connection.call(&["FUNCTION", "LIST", "WITHCODE"])?;
    if let Reply::Error(why) = &reply {
        eprintln!("note: cannot list the source's functions, so none are copied: {}", shown(why));
    }
    for pair in items(&reply).iter().flat_map(|library| items(library).chunks(2)) {
        if let [Reply::Bulk(name), Reply::Bulk(code)] = pair
            && name == "library_code"
        {
            target.take(Record::Library(code.clone()))?;
        }
    }
    Ok(())
}

fn info(connection: &mut Connection, section: &str) -> Result<Option<String>, Failure> {
    Ok(bulk(&connection.call(&["INFO", section])?).map(|text| String::from_utf8_lossy(text).into()))
}

/// Of a line like `db3:keys=7,expires=0`.
fn database_and_size(line: &str) -> Option<(u64, u64)> {
    let (database, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
    Some((database.parse().ok()?, rest.split(',').next()?.parse().ok()?))
}

fn bulk(reply: &Reply) -> Option<&Bytes> {
    if let Reply::Bulk(bytes) = reply { Some(bytes) } else { None }
}

fn items(reply: &Reply) -> &[Reply] {
    if let Reply::Array(items) = reply { items } else { &[] }
}
