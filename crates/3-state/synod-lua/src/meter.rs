//! [`Meter`]: the remaining budget of a run. A step is about a nanosecond in an optimized build.
//!
//! Lua's garbage collector runs only when called from here. Memory therefore only grows between two checks,
//! which makes every allocation visible, and nothing is freed while the parser runs (CVE-2025-49844).

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use mlua::{Error, Lua, MultiValue, Result, Value};
use synod_base::{Interrupt, lock};

use crate::chains::{HashChains, LONG_BYTES};
use crate::watchdog::Watchdog;
use crate::{Halt, failure};

/// Less garbage is not worth a collection, and fits into the processor's cache.
const MIN_GARBAGE_BYTES: usize = 256 << 10;
/// A larger heap misses the cache and asks the system for pages.
const WARM_BYTES: usize = 16 << 20;
/// Allocation beyond this between two checks is assumed to be a few large objects, which are cheap.
const SMALL_OBJECT_BYTES: usize = 8 << 10;
/// More than Lua adds to the bytes of a string.
const STRING_HEADER_BYTES: usize = 64;
/// More slots of the stack than any function uses.
const FRAME_SLOTS: usize = 256;

/// The steps of one of Lua's instructions.
pub const INSTRUCTION: usize = 10;
/// The steps of a value that passes between Lua and Rust.
pub const VALUE: usize = 100;
/// The steps of a byte copied out of Lua. At this price no buffer outgrows the limit on memory.
pub const BYTE: usize = 2;
/// The steps of printing a number that is not whole.
pub const FRACTION: usize = 600;
/// The steps of a command.
pub const COMMAND: usize = 1000;

pub const OUT_OF_STEPS: Halt = Halt::Exceeded(
    "ERR Script exceeded the limit on work (max-script-time); nothing was changed. Raise it with \
     CONFIG SET, or split the work into smaller calls",
);
pub const OUT_OF_MEMORY: Halt = Halt::Exceeded(
    "ERR Script exceeded the limit on memory (max-script-memory); nothing was changed. Raise it \
     with CONFIG SET, or split the work into smaller calls",
);
const OPERATION_TOO_LARGE: Halt = Halt::Exceeded(
    "ERR Script exceeded the limit on work for a single operation, which grows with \
     max-script-memory; nothing was changed",
);
pub const KILLED: Halt =
    Halt::Exceeded("ERR Script killed by user with SCRIPT KILL; nothing was changed");
const OUT_OF_TIME: Halt =
    Halt::Exceeded("ERR Script exceeded the limit on time (max-script-time); nothing was changed");
const OUT_OF_STACK: Halt =
    Halt::Exceeded("ERR Script exceeded the limit on nested calls; nothing was changed");

/// What one run may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// A step is about a nanosecond.
    pub steps: usize,
    /// Of the interpreter, with its garbage.
    pub memory_bytes: usize,
}

/// The steps are those for compiling code and for loading a library.
impl Default for Limits {
    fn default() -> Self {
        Limits { steps: 400_000_000, memory_bytes: 256 << 20 }
    }
}

/// Used by one thread at a time; its fields are atomic only so that it can move between threads.
#[derive(Default)]
pub struct Meter {
    pub interrupt: Interrupt,
    max_steps: AtomicUsize,
    max_bytes: AtomicUsize,
    steps_left: AtomicUsize,
    /// `steps_left` must stay above this until the next hook. That bounds the buffers outside Lua, and how
    /// long an interrupt waits.
    operation_floor: AtomicUsize,
    charged_bytes: AtomicUsize,
    live_bytes: AtomicUsize,
    chains: Mutex<HashChains>,
    watchdog: Mutex<Watchdog>,
    halt: Mutex<Option<Halt>>,
}

impl Meter {
    pub fn new(interrupt: Interrupt) -> Self {
        Meter { interrupt, ..Meter::default() }
    }

    pub fn memory_limit(&self) -> usize {
        self.max_bytes.load(Relaxed)
    }

    pub fn set_memory_limit(&self, lua: &Lua, bytes: usize) -> Result<()> {
        if self.memory_limit() != bytes {
            lua.set_memory_limit(bytes)?;
            self.max_bytes.store(bytes, Relaxed);
            self.start_operation();
        }
        Ok(())
    }

    /// Gives a new run its whole budget.
    pub fn start(&self, lua: &Lua, steps: usize) {
        self.max_steps.store(steps, Relaxed);
        self.steps_left.store(steps, Relaxed);
        self.start_operation();
        self.charged_bytes.store(lua.used_memory(), Relaxed);
        *lock(&self.halt) = None;
        *lock(&self.chains) = HashChains::default();
        *lock(&self.watchdog) = Watchdog::default();
    }

    /// Ends a run, and tells whether it was halted.
    pub fn finish(&self, lua: &Lua) -> Option<Halt> {
        let halt = *lock(&self.halt);
        if matches!(halt, Some(Halt::Exceeded(_))) || self.needs_collection(lua.used_memory()) {
            // If it fails, the garbage waits for the next run.
            let _ = self.sweep(lua);
        }
        halt
    }

    /// What the last collection has left.
    pub fn live_bytes(&self) -> usize {
        self.live_bytes.load(Relaxed)
    }

    /// The steps used by the last run.
    pub fn steps_spent(&self) -> usize {
        self.max_steps.load(Relaxed) - self.steps_left.load(Relaxed)
    }

    /// Once this has failed it fails for the rest of the run.
    pub fn charge(&self, steps: usize) -> Result<()> {
        let left = self.steps_left.load(Relaxed).saturating_sub(steps);
        self.steps_left.store(left, Relaxed);
        match left {
            _ if left > self.operation_floor.load(Relaxed) => Ok(()),
            0 => Err(self.halt(OUT_OF_STEPS)),
            _ => Err(self.halt(OPERATION_TOO_LARGE)),
        }
    }

    /// Appends to a buffer, and pays first.
    pub fn append(&self, out: &mut Vec<u8>, bytes: &[u8]) -> Result<()> {
        self.charge(bytes.len() * BYTE)?;
        out.extend_from_slice(bytes);
        Ok(())
    }

    /// Makes a string of Lua's, and pays for it.
    pub fn string(&self, lua: &Lua, bytes: &[u8]) -> Result<Value> {
        let text = self.create_strings(lua, 1, bytes.len(), || lua.create_string(bytes))?;
        if bytes.len() >= LONG_BYTES {
            self.charge_long_string(&text.as_bytes())?;
        }
        Ok(Value::String(text))
    }

    /// Runs `create`, which only makes `count` strings of `bytes` in total. Under a memory limit, mlua makes
    /// each in a protected call, at three times the cost. So the limit is lifted if they cannot reach it.
    pub fn create_strings<T>(
        &self,
        lua: &Lua,
        count: usize,
        bytes: usize,
        create: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        // Lua's table of strings may double, but stays smaller than the strings in it.
        if lua.used_memory() + count * STRING_HEADER_BYTES + bytes > self.memory_limit() / 4 {
            return create();
        }
        let limit = lua.set_memory_limit(0)?;
        let created = create();
        lua.set_memory_limit(limit)?;
        created
    }

    /// Pays for a long string that Lua has just made; the bytes are Lua's own.
    pub fn charge_long_string(&self, text: &[u8]) -> Result<()> {
        self.charge(text.len() / 8 + lock(&self.chains).record(text))
    }

    /// Charges these steps and any new allocations, and collects garbage if due.
    pub fn charge_and_collect(&self, lua: &Lua, steps: usize) -> Result<()> {
        let used = lua.used_memory();
        let grown = used.saturating_sub(self.charged_bytes.swap(used, Relaxed));
        let price = grown.min(SMALL_OBJECT_BYTES) + grown / 8;
        self.charge(steps.saturating_add(if used > WARM_BYTES { 4 * price } else { price }))?;
        if self.needs_collection(used) { self.collect(lua) } else { Ok(()) }
    }

    /// Charges for `count` executed instructions.
    pub fn on_instructions(&self, lua: &Lua, count: usize) -> Result<()> {
        if lock(&self.watchdog).is_overdue(self.max_steps.load(Relaxed)) {
            return Err(self.halt(OUT_OF_TIME));
        } else if self.interrupt.is_requested() {
            return Err(self.halt(KILLED));
        }
        self.start_operation();
        self.charge_and_collect(lua, count * INSTRUCTION)
    }

    /// Collects at the run's expense.
    pub fn collect(&self, lua: &Lua) -> Result<()> {
        self.charge(self.live_bytes.load(Relaxed) / 2)?;
        // Inside the hook Lua underrates the interrupted function's frame, and could shrink the stack below
        // it. The padding keeps that much in use.
        let padding = MultiValue::from_vec(vec![Value::Nil; FRAME_SLOTS]);
        let swept =
            lua.scope(|scope| scope.create_function(|lua, ()| self.sweep(lua))?.call(padding));
        swept.map_err(|error| match failure::text(&error).as_str() {
            failure::NO_MEMORY => self.halt(OUT_OF_MEMORY),
            _ => self.halt(OUT_OF_STACK),
        })
    }

    /// The error that ends the run. The first reason stands.
    pub fn halt(&self, reason: Halt) -> Error {
        self.steps_left.store(0, Relaxed);
        lock(&self.halt).get_or_insert(reason);
        Error::runtime("halted")
    }

    fn start_operation(&self) {
        let floor = self.steps_left.load(Relaxed).saturating_sub(BYTE * self.memory_limit());
        self.operation_floor.store(floor, Relaxed);
    }

    fn needs_collection(&self, used: usize) -> bool {
        let live = self.live_bytes.load(Relaxed);
        used > live + live.min(self.memory_limit().saturating_sub(live) / 2) + MIN_GARBAGE_BYTES
    }

    fn sweep(&self, lua: &Lua) -> Result<()> {
        lua.expire_registry_values();
        let outcome = lua.gc_collect();
        lua.gc_stop();
        lock(&self.chains).reset();
        self.live_bytes.store(lua.used_memory(), Relaxed);
        self.charged_bytes.store(lua.used_memory(), Relaxed);
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_of_any_length_stay_within_the_memory_limit() {
        for length in [8, 1000, 200_000, 2_000_000] {
            let (lua, meter, limit) = (Lua::new(), Meter::default(), 1 << 20);
            lua.gc_stop();
            meter.set_memory_limit(&lua, limit).unwrap();
            let mut text = vec![0; length];
            for number in 0..u64::MAX {
                text[length - 8..].copy_from_slice(&number.to_be_bytes());
                let created = meter.create_strings(&lua, 1, length, || lua.create_string(&text));
                // mlua's own functions for a protected call are exempt.
                assert!(lua.used_memory() <= limit + 1024, "{length}");
                if created.is_err() {
                    break;
                }
            }
        }
    }
}
