//! One instance of a module.
//!
//! Every address and length that the instance returns is checked against its memory. An instance is never
//! called again after a fault.

use super::host::{Host, Log, range, tick};
use super::limits::{InstanceLimits, Limits};
use super::module::{Compiled, engine};
use super::ticker::{Ticking, now, ticks};
use crate::counters::Counters;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use wasmtime::{Memory, Store, Trap, TypedFunc, WasmBacktrace, WasmParams, WasmResults};

/// What one batch may give back, through any number of `synod_more`.
const MAX_OUTPUT_BYTES: u64 = 1 << 30;
/// The bit of an answer that says that there is more.
const MORE: u64 = 1 << 31;

/// What a module was asked to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Entry {
    Map,
    Reduce,
    Combine,
}

impl Entry {
    fn name(self) -> &'static str {
        match self {
            Entry::Map => "synod_map",
            Entry::Reduce => "synod_reduce",
            Entry::Combine => "synod_combine",
        }
    }

    /// The argument of `synod_init`.
    fn number(self) -> u32 {
        match self {
            Entry::Map => 0,
            Entry::Reduce => 1,
            Entry::Combine => 2,
        }
    }
}

/// A trap, a timeout or a violation of the interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    /// The message, without the input position.
    pub what: String,
    pub cause: Cause,
}

/// The cause of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// Deterministic: a retry would fail the same way.
    Module,
    /// A timeout; a retry may succeed.
    Time,
    Host,
    Cancelled,
}

impl Fault {
    pub fn new(what: impl Into<String>) -> Fault {
        Fault { what: what.into(), cause: Cause::Module }
    }
}

/// Takes an answer: the memory of the instance, and which part of it.
pub(super) type Take<'t, E> = &'t mut dyn FnMut(&[u8], Range<usize>) -> Result<(), E>;

/// A running instance of a module.
pub(super) struct Guest {
    store: Store<Host>,
    memory: Memory,
    buffer: TypedFunc<u32, u32>,
    entry: TypedFunc<(u32, u32), u64>,
    more: Option<TypedFunc<(), u64>>,
    finish: Option<TypedFunc<(), u64>>,
    entry_name: &'static str,
    ticks: u64,
    _ticking: Ticking,
}

impl Guest {
    /// Starts an instance for one entry point. It is interrupted when `cancelled` is set.
    pub fn start(
        module: &Compiled,
        entry: Entry,
        limits: Limits,
        settings: Arc<BTreeMap<String, String>>,
        cancelled: Arc<AtomicBool>,
    ) -> Result<Guest, Fault> {
        let engine = engine().map_err(|error| host_fault(error.to_string()))?;
        let ticking = Ticking::begin(engine)
            .map_err(|error| host_fault(format!("cannot start the timer thread: {error}")))?;
        let host = Host {
            limits: InstanceLimits::new(limits.memory_bytes),
            settings,
            counters: Counters::default(),
            log: Log::default(),
            began: now(),
            left: ticks(limits.timeout_ms),
            cancelled,
        };
        let mut store = Store::new(engine, host);
        store.limiter(|host| &mut host.limits);
        store.epoch_deadline_callback(tick);
        store.set_epoch_deadline(1);
        let instance = match module.instance.instantiate(&mut store) {
            Ok(instance) => instance,
            Err(error) => return Err(not_started(&error, store.data())),
        };
        let memory = instance.get_memory(&mut store, "memory").ok_or_else(missing)?;
        let function = |store: &mut Store<Host>, name| instance.get_func(store, name);
        macro_rules! typed {
            ($name:expr) => {
                match function(&mut store, $name) {
                    Some(function) => Some(
                        function.typed(&store).map_err(|error| Fault::new(format!("{error:#}")))?,
                    ),
                    None => None,
                }
            };
        }
        let initialize: Option<TypedFunc<(), ()>> = typed!("_initialize");
        let abi: Option<TypedFunc<(), u32>> = typed!("synod_abi");
        let init: Option<TypedFunc<u32, ()>> = typed!("synod_init");
        let guest = Guest {
            memory,
            buffer: typed!("synod_buffer").ok_or_else(missing)?,
            entry: typed!(entry.name()).ok_or_else(missing)?,
            more: typed!("synod_more"),
            finish: typed!("synod_finish"),
            entry_name: entry.name(),
            ticks: ticks(limits.timeout_ms),
            store,
            _ticking: ticking,
        };
        guest.initialize(entry, initialize, abi, init)
    }

    fn initialize(
        mut self,
        entry: Entry,
        initialize: Option<TypedFunc<(), ()>>,
        abi: Option<TypedFunc<(), u32>>,
        init: Option<TypedFunc<u32, ()>>,
    ) -> Result<Guest, Fault> {
        if let Some(initialize) = initialize {
            let called = self.call(&initialize, ());
            called.map_err(|error| self.fault(&error, "_initialize"))?;
        }
        if let Some(abi) = abi {
            let version = self.call(&abi, ());
            let version = version.map_err(|error| self.fault(&error, "synod_abi"))?;
            if version != ABI {
                let what = format!(
                    "it uses interface version {version}, but Synod supports version {ABI}"
                );
                return Err(Fault::new(what));
            }
        }
        if let Some(init) = init {
            let called = self.call(&init, entry.number());
            called.map_err(|error| self.fault(&error, "synod_init"))?;
        }
        Ok(self)
    }

    /// Gives it a batch and everything that comes of it to `take`: its memory, and where in it.
    pub fn run<E: From<Fault>>(&mut self, batch: &[u8], take: Take<'_, E>) -> Result<(), E> {
        self.store.data_mut().left = self.ticks;
        let length = u32::try_from(batch.len())
            .map_err(|_| Fault::new(format!("a batch of {} bytes is too large", batch.len())))?;
        let buffer = self.buffer.clone();
        let start = self.call(&buffer, length);
        let start = start.map_err(|error| self.fault(&error, "synod_buffer"))?;
        let memory = self.memory.data_mut(&mut self.store);
        if start == 0 {
            let what = format!(
                "synod_buffer could not allocate a batch of {length} bytes; the module's memory is \
                 {} bytes",
                memory.len()
            );
            return Err(Fault::new(what).into());
        }
        let Some(room) = range(start, length, memory.len()) else {
            let what = format!(
                "synod_buffer returned {length} bytes at {start}, outside the module's memory"
            );
            return Err(Fault::new(what).into());
        };
        memory[room].copy_from_slice(batch);
        let entry = self.entry.clone();
        let answer = self.call(&entry, (start, length));
        let answer = answer.map_err(|error| self.fault(&error, self.entry_name))?;
        self.take_all(answer, self.entry_name, take)
    }

    /// Tells it that there is nothing more to come.
    pub fn finish<E: From<Fault>>(&mut self, take: Take<'_, E>) -> Result<(), E> {
        let Some(finish) = self.finish.clone() else { return Ok(()) };
        self.store.data_mut().left = self.ticks;
        let answer = self.call(&finish, ());
        let answer = answer.map_err(|error| self.fault(&error, "synod_finish"))?;
        self.take_all(answer, "synod_finish", take)
    }

    fn take_all<E: From<Fault>>(
        &mut self,
        mut answer: u64,
        mut function: &'static str,
        take: Take<'_, E>,
    ) -> Result<(), E> {
        let mut given = 0;
        loop {
            let memory = self.memory.data(&self.store);
            let (start, length) = ((answer >> 32) as u32, (answer & (MORE - 1)) as u32);
            let Some(gift) = range(start, length, memory.len()) else {
                let what = format!(
                    "{function} returned {length} bytes at {start}, outside the module's memory"
                );
                return Err(Fault::new(what).into());
            };
            given += u64::from(length);
            if given > MAX_OUTPUT_BYTES {
                let what = format!(
                    "the output of one batch exceeds the limit of {MAX_OUTPUT_BYTES} bytes"
                );
                return Err(Fault::new(what).into());
            }
            take(memory, gift)?;
            if answer & MORE == 0 {
                return Ok(());
            }
            let Some(more) = self.more.clone() else {
                let what =
                    format!("{function} reported more output, but synod_more is not exported");
                return Err(Fault::new(what).into());
            };
            function = "synod_more";
            let next = self.call(&more, ());
            answer = next.map_err(|error| self.fault(&error, function))?;
        }
    }

    /// Takes the counters and log lines since the last call.
    pub fn take_reports(&mut self) -> (Counters, Log) {
        let host = self.store.data_mut();
        (std::mem::take(&mut host.counters), std::mem::take(&mut host.log))
    }

    /// Calls an export. Only time inside the call is charged to the module, not the host's sorting and
    /// spilling. A call shorter than a tick is charged when a tick falls within it, which is accurate on
    /// average.
    fn call<P: WasmParams, R: WasmResults>(
        &mut self,
        function: &TypedFunc<P, R>,
        parameters: P,
    ) -> wasmtime::Result<R> {
        let host = self.store.data_mut();
        if host.is_cancelled() {
            return Err(Trap::Interrupt.into());
        }
        host.began = now();
        self.store.set_epoch_deadline(1);
        let result = function.call(&mut self.store, parameters);
        let host = self.store.data_mut();
        host.left = host.left.saturating_sub(now() - host.began);
        result
    }

    fn fault(&self, error: &wasmtime::Error, function: &str) -> Fault {
        fault(error, function, self.store.data())
    }
}

fn host_fault(what: String) -> Fault {
    Fault { what, cause: Cause::Host }
}

/// Classifies an instantiation error. Traps in the start function and exceeded limits are the module's
/// fault, and anything else is the host's.
fn not_started(error: &wasmtime::Error, host: &Host) -> Fault {
    let own = host.is_cancelled()
        || error.is::<Trap>()
        || error.is::<WasmBacktrace>()
        || host.limits.has_refused();
    match own {
        true => fault(error, "initialization", host),
        false => host_fault(format!("not enough resources to create an instance: {error:#}")),
    }
}

/// The exports were checked, with their types, when the module was read.
fn missing() -> Fault {
    Fault::new("it does not export the functions that this task needs")
}

/// The version of the interface.
const ABI: u32 = 1;

/// Describes a fault with the function name and the module's last log line.
fn fault(error: &wasmtime::Error, function: &str, host: &Host) -> Fault {
    if host.is_cancelled() {
        let what = format!("{function} was cancelled");
        return Fault { what, cause: Cause::Cancelled };
    }
    if let Some(failure) = host.limits.failure() {
        return host_fault(format!("not enough resources to run {function}: {failure}"));
    }
    let trap = error.downcast_ref::<Trap>();
    let mut cause = Cause::Module;
    let mut what = match trap {
        Some(Trap::Interrupt) => {
            cause = Cause::Time;
            format!("{function} timed out")
        }
        Some(trap) => format!("{function} stopped with {trap}"),
        None => format!("{function} failed: {}", error.root_cause()),
    };
    let frame = error.downcast_ref::<WasmBacktrace>().and_then(|trace| trace.frames().first());
    if let Some(name) = frame.and_then(|frame| frame.func_name()) {
        what += &format!(" (in {})", shortened(name.as_bytes()));
    }
    if let Some(line) = host.log.lines.last() {
        what += &format!("; the last line it logged: {}", shortened(line));
    }
    Fault { what, cause }
}

/// A text of the module's, for a message.
fn shortened(text: &[u8]) -> String {
    const SHOWN: usize = 200;
    let text = String::from_utf8_lossy(&text[..text.len().min(SHOWN)]).into_owned();
    text.escape_debug().to_string()
}
