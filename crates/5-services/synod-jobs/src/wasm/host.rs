//! What an instance may ask of its host: to count, to log, and to read its settings.
//!
//! Every address and length that it gives is checked against its memory.

use super::limits::InstanceLimits;
use super::ticker::now;
use crate::counters::Counters;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use wasmtime::{Caller, Engine, Linker, StoreHookState, Trap, UpdateDeadline};

/// Where a module's imports come from.
pub(super) const IMPORTS_FROM: &str = "synod";

/// Longest name of a counter.
const MAX_NAME_BYTES: usize = 256;
/// Longest line of the log; what follows is cut off.
const MAX_LINE_BYTES: usize = 4 << 10;
/// What one batch may log; more is counted and dropped.
const MAX_LOG_BYTES: usize = 64 << 10;

/// What the host keeps for an instance.
pub(super) struct Host {
    pub limits: InstanceLimits,
    pub settings: Arc<BTreeMap<String, String>>,
    /// What it counted since the host last looked.
    pub counters: Counters,
    /// What it logged since then.
    pub log: Log,
    /// When its call began, in ticks, and how many it may take.
    pub began: u64,
    pub left: u64,
    pub cancelled: Arc<AtomicBool>,
}

impl Host {
    /// Whether the task was cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.cancelled.load(Relaxed)
    }
}

/// Looks at every tick whether a call may go on.
pub(super) fn tick(store: StoreHookState<'_, Host>) -> wasmtime::Result<UpdateDeadline> {
    let host = store.data();
    match host.is_cancelled() || now() - host.began > host.left {
        true => Err(Trap::Interrupt.into()),
        false => Ok(UpdateDeadline::Continue(1)),
    }
}

/// Lines of the log.
#[derive(Default)]
pub(super) struct Log {
    pub lines: Vec<Vec<u8>>,
    bytes: usize,
    /// Lines that were too many.
    pub dropped: u64,
}

impl Log {
    fn add(&mut self, line: &[u8]) {
        let line = &line[..line.len().min(MAX_LINE_BYTES)];
        // An empty line takes room, too.
        self.bytes += line.len() + 1;
        if self.bytes > MAX_LOG_BYTES {
            self.dropped += 1;
        } else {
            self.lines.push(line.to_vec());
        }
    }
}

/// The functions that a module may import.
pub(super) fn linker(engine: &Engine) -> wasmtime::Result<Linker<Host>> {
    let mut linker = Linker::new(engine);
    linker.func_wrap(IMPORTS_FROM, "count", count)?;
    linker.func_wrap(IMPORTS_FROM, "log", log)?;
    linker.func_wrap(IMPORTS_FROM, "config", config)?;
    Ok(linker)
}

/// The trap for an invalid host call.
fn refused(what: String) -> wasmtime::Error {
    wasmtime::Error::msg(what)
}

/// Bytes of the caller's memory, and the host's part of the store.
fn caller_memory<'c>(
    caller: &'c mut Caller<'_, Host>,
    (start, length): (u32, u32),
    function: &str,
) -> wasmtime::Result<(Range<usize>, &'c mut [u8], &'c mut Host)> {
    let memory = caller.get_export("memory").and_then(|export| export.into_memory());
    let Some(memory) = memory else {
        return Err(refused("the module does not export its memory".to_owned()));
    };
    let (bytes, host) = memory.data_and_store_mut(caller);
    match range(start, length, bytes.len()) {
        Some(range) => Ok((range, bytes, host)),
        None => Err(refused(format!(
            "{function} was called with {length} bytes at {start}, outside the module's memory"
        ))),
    }
}

fn count(
    mut caller: Caller<'_, Host>,
    name: u32,
    length: u32,
    amount: i64,
) -> wasmtime::Result<()> {
    let (name, bytes, host) = caller_memory(&mut caller, (name, length), "count")?;
    if name.len() > MAX_NAME_BYTES {
        return Err(refused(format!(
            "a counter name of {length} bytes exceeds the limit of {MAX_NAME_BYTES} bytes"
        )));
    }
    let name = String::from_utf8_lossy(&bytes[name]);
    match u64::try_from(amount) {
        Ok(amount) => host.counters.count(&name, amount),
        Err(_) => {
            let line = format!(
                "counter {} cannot be decreased: ignored the amount {amount}",
                name.escape_debug()
            );
            host.log.add(line.as_bytes());
        }
    }
    Ok(())
}

fn log(mut caller: Caller<'_, Host>, line: u32, length: u32) -> wasmtime::Result<()> {
    let (line, bytes, host) = caller_memory(&mut caller, (line, length), "log")?;
    host.log.add(&bytes[line]);
    Ok(())
}

/// Gives the length of a setting's value, or -1, and as much of it as there is room for.
fn config(
    mut caller: Caller<'_, Host>,
    name: u32,
    length: u32,
    into: u32,
    room: u32,
) -> wasmtime::Result<i32> {
    let (name, bytes, host) = caller_memory(&mut caller, (name, length), "config")?;
    let Some(into) = range(into, room, bytes.len()) else {
        return Err(refused(format!(
            "config was called with a buffer of {room} bytes at {into}, outside the module's \
             memory"
        )));
    };
    let value = str::from_utf8(&bytes[name]).ok().and_then(|name| host.settings.get(name));
    let Some(value) = value else { return Ok(-1) };
    let copied = value.len().min(into.len());
    bytes[into][..copied].copy_from_slice(&value.as_bytes()[..copied]);
    Ok(i32::try_from(value.len()).unwrap_or(i32::MAX))
}

/// A range that lies within so many bytes.
pub(super) fn range(start: u32, length: u32, within: usize) -> Option<Range<usize>> {
    let start = start as usize;
    let end = start.checked_add(length as usize)?;
    (end <= within).then_some(start..end)
}
