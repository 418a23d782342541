//! Moving from Redis or Valkey, and back. `crates/synod/DESIGN.md` describes the method.
//!
//! The steps are separate processes, possibly on different machines. All their state is in the two servers.

mod back;
mod changes;
mod claim;
mod copier;
mod destination;
mod digest;
mod dump;
mod fence;
mod finish;
mod first_copy;
mod follow;
mod heartbeat;
mod key_names;
pub(super) mod needs;
mod position;
mod recopy;
mod record_file;
mod repair;
mod replica;
mod restore;
mod spool;
mod stream;
mod synod_port;
mod topology;
mod verify;
mod witness;

use std::fmt::Display;
use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use synod_resp::Reply;

use super::{Abandon, Source};
use crate::cli::import::{Address, Connection};
use crate::cli::{Failure, Outcome};
pub(super) use back::back;
pub(super) use finish::finish;
pub(super) use follow::follow;
use synod_port::Synod;
use topology::Topology;
pub(super) use verify::verify;

/// The servers that have the data: one, unless the source is a cluster.
pub(super) fn masters(source: &Source, timeout: Duration) -> Result<Vec<Address>, Failure> {
    let masters = Topology::new(source, timeout)?.masters()?;
    Ok(masters.into_iter().map(|master| master.address).collect())
}

pub(super) fn abandon(Abandon { source, target }: &Abandon) -> Outcome {
    let mut synod = Synod::connect(target)?;
    let status = synod.status()?;
    if status.is_copy() && status.source != Topology::new(source, target.cluster.timeout)?.label {
        return failed(format!("Synod has a copy of {}; specify that URL", status.source));
    }
    synod.checked(&["SYNOD.MOVE", "ABANDON"])?;
    let data = if status.is_copy() { "deleted its copy" } else { "kept its data" };
    report(format!("abandoned: Synod has {data} and accepts writes"));
    report(format!("Redis is unchanged; if it answers NOREPLICAS, reset its {}", fence::SETTING));
    Ok(())
}

/// Prints a line of progress. A move continues even if nobody reads it.
fn report(line: impl Display) {
    drop(writeln!(io::stdout(), "{line}"));
}

fn warn(line: impl Display) {
    drop(writeln!(io::stderr(), "warning: {line}"));
}

fn failed<T>(why: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::Failed(why.into()))
}

fn message(failure: Failure) -> String {
    match failure {
        Failure::Failed(why) | Failure::WrongUse(why) => why,
        Failure::Code(code) => format!("exit code {code}"),
    }
}

/// Like `Connection::call`, but an error reply is a failure.
fn checked(connection: &mut Connection, words: &[&str]) -> Result<Reply, Failure> {
    match connection.call(words)? {
        error @ Reply::Error(_) => {
            Err(connection.unexpected(&words[..words.len().min(2)].join(" "), &error))
        }
        reply => Ok(reply),
    }
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) | Reply::Status(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Int(number) => number.to_string(),
        _ => String::new(),
    }
}

fn items(reply: &Reply) -> &[Reply] {
    if let Reply::Array(items) = reply { items } else { &[] }
}

/// A value in an array of names and values, or nil.
fn entry<'a>(map: &'a Reply, name: &str) -> &'a Reply {
    static NIL: Reply = Reply::Nil;
    let mut pairs = items(map).as_chunks::<2>().0.iter();
    pairs.find(|pair| text(&pair[0]) == name).map_or(&NIL, |pair| &pair[1])
}

/// A field of `INFO`, or the empty string.
fn field<'a>(info: &'a str, name: &str) -> &'a str {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap_or("")
}

/// The value of `name=value` in a line of `INFO` or `CLIENT LIST`.
fn attribute<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split([',', ' ']).find_map(|part| part.strip_prefix(name)?.strip_prefix('='))
}

/// The sum of an attribute over the fields of `INFO` that `is_wanted` selects by name.
fn total(info: &str, name: &str, is_wanted: fn(&str) -> bool) -> u64 {
    let fields = info.lines().filter_map(|line| line.split_once(':'));
    let wanted = fields.filter(|(field, _)| is_wanted(field));
    wanted.filter_map(|(_, value)| attribute(value, name)?.parse::<u64>().ok()).sum()
}

fn key_count(info: &str) -> u64 {
    total(info, "keys", |field| field.starts_with("db"))
}

/// The numbers of the databases that have keys, from `INFO keyspace`.
fn databases(info: &str) -> impl Iterator<Item = &str> {
    info.lines().filter_map(|line| Some(line.strip_prefix("db")?.split_once(':')?.0))
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Runs `work` on a thread for each item.
fn in_parallel<I: Send, T: Send>(
    all: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> T + Sync,
) -> Vec<T> {
    let work = &work;
    thread::scope(|scope| {
        let threads = Vec::from_iter(all.into_iter().map(|item| scope.spawn(move || work(item))));
        threads.into_iter().map(join).collect()
    })
}
