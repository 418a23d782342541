//! [`Engine`]: one interpreter with its sandbox, and a run in it from the arguments to the reply.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use bytes::Bytes;
use mlua::{
    HookTriggers, Lua, LuaOptions, LuaString, MultiValue, RegistryKey, StdLib, Table, Value,
    Variadic, VmState,
};
use synod_base::{Interrupt, lock};
use synod_resp::{Protocol, Reply};

use crate::call::Module;
use crate::chains::UNTRACKED_STRINGS;
use crate::convert::{self, Converter, TYPE_FIELDS};
use crate::error::{LuaError, RegisterError};
use crate::libraries::{self, json};
use crate::meter::{self, Limits, Meter};
use crate::{Flags, Function, Halt, Host, bytecode, failure, header};

type Result<T, E = mlua::Error> = std::result::Result<T, E>;

/// Whether it is a permission check, whether RESP3 is selected, and the arguments. A long argument list is
/// passed as a count and a table.
type HostRequest = (bool, bool, Option<usize>, MultiValue);

/// A value, and whether it is an error. Neither for `OK`, whose table Lua makes faster.
type HostResponse = (Value, Option<bool>);

// The host of the current run. Creating a Lua function per run would cost more than most scripts.
scoped_tls_hkt::scoped_thread_local!(
    static mut HOST_CALLBACK: for<'a> &'a mut (dyn FnMut(HostRequest) -> Result<HostResponse> + 'a)
);

/// The interval at which the hook charges the meter.
const HOOK_INSTRUCTIONS: u32 = 250;

/// Of the description of a function, and of its name.
const MAX_LABEL_BYTES: usize = 64 << 10;

/// Each gets a table that they share, and uses what those before it have put there.
const SANDBOX: [&str; 5] = [
    include_str!("lua/costs.lua"),
    include_str!("lua/patterns.lua"),
    include_str!("lua/guards.lua"),
    include_str!("lua/redis.lua"),
    include_str!("lua/entry.lua"),
];

/// What an engine runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Scripts,
    Functions,
}

pub struct Engine {
    chunk_name: &'static str,
    globals: Table,
    run: mlua::Function,
    register: mlua::Function,
    type_fields: Vec<LuaString>,
    json: json::SharedSettings,
    meter: Arc<Meter>,
    lua: Lua,
}

impl Engine {
    /// Of the last run.
    pub fn steps_spent(&self) -> usize {
        self.meter.steps_spent()
    }

    pub fn memory_bytes(&self) -> usize {
        self.meter.live_bytes()
    }

    pub fn new(kind: Kind, seed: u64, interrupt: Interrupt) -> Result<Self> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        lua.gc_stop();
        let meter = Arc::new(Meter::new(interrupt));
        meter.set_memory_limit(&lua, Limits::default().memory_bytes)?;
        meter.start(&lua, Limits::default().steps);
        let inner = Module::new(&lua, &meter)?;
        let json = libraries::install(&inner, seed)?;
        let inner = inner.table;
        inner.set("runs_scripts", kind == Kind::Scripts)?;
        let host_callback = |_: &Lua, request| match HOST_CALLBACK.is_set() {
            true => HOST_CALLBACK.with(|host_callback| host_callback(request)),
            false => Err(mlua::Error::runtime("Redis commands cannot be called in this context")),
        };
        inner.set("ask", lua.create_function(host_callback)?)?;
        for source in SANDBOX {
            lua.load(source).set_name(failure::SANDBOX).call::<()>(&inner)?;
        }
        let hooked = Arc::clone(&meter);
        let triggers = HookTriggers::new().every_nth_instruction(HOOK_INSTRUCTIONS);
        lua.set_global_hook(triggers, move |lua, _| {
            hooked.on_instructions(lua, HOOK_INSTRUCTIONS as usize)?;
            Ok(VmState::Continue)
        })?;
        Ok(Engine {
            chunk_name: if kind == Kind::Scripts { "@user_script" } else { "@user_function" },
            globals: inner.get("globals")?,
            run: inner.get("run")?,
            register: inner.get("register")?,
            type_fields: TYPE_FIELDS
                .iter()
                .map(|mark| lua.create_string(mark))
                .collect::<Result<_>>()?,
            json,
            meter,
            lua,
        })
    }

    /// Returns a registry key, because mlua has fewer than 8,000 handles.
    pub fn compile(&self, source: &[u8]) -> Result<RegistryKey, LuaError> {
        self.meter.start(&self.lua, Limits::default().steps);
        let key = bytecode::compile(&self.lua, source, self.chunk_name, &self.globals)
            .and_then(|function| self.lua.create_registry_value(function));
        self.meter.finish(&self.lua);
        key.map_err(|error| LuaError { message: failure::text(&error) })
    }

    /// Runs a library's own code.
    pub fn register(
        &self,
        chunk: &RegistryKey,
    ) -> Result<Vec<(Function, RegistryKey)>, RegisterError> {
        let outcome =
            self.metered(Limits::default().steps, || match self.register.call(chunk)? {
                Value::Table(list) => Ok(Ok(list
                    .sequence_values()
                    .map(|fields| self.registered(&fields?))
                    .collect::<Result<_>>()?)),
                message => {
                    Ok(Err(RegisterError::Raised(LuaError { message: message.to_string()? })))
                }
            });
        match outcome {
            Ok(outcome) => outcome.map_err(RegisterError::Interpreter)?,
            Err(halt @ Halt::Exceeded(line)) if halt != meter::OUT_OF_STEPS => {
                Err(RegisterError::LimitExceeded(line))
            }
            Err(_) => Err(RegisterError::Timeout),
        }
    }

    fn registered(&self, fields: &Table) -> Result<(Function, RegistryKey)> {
        let label = |text: LuaString| {
            let length = text.as_bytes().len();
            self.meter.charge(meter::VALUE + length * meter::INSTRUCTION)?;
            if length > MAX_LABEL_BYTES {
                return Err(mlua::Error::runtime("a name or description exceeds 64 KiB"));
            }
            Ok(text.to_string_lossy())
        };
        let name = label(fields.raw_get("function_name")?)?;
        header::check_name("Function", &name).map_err(mlua::Error::runtime)?;
        let description = fields.raw_get::<Option<_>>("description")?.map(label).transpose()?;
        let mut flags = Flags::declared();
        for flag in fields.raw_get::<Table>("flags")?.sequence_values() {
            let known = match flag? {
                Value::String(flag) => flags.set(&label(flag)?.to_ascii_lowercase()),
                _ => None,
            };
            known.ok_or_else(|| mlua::Error::runtime("unknown flag given"))?;
        }
        let callback = self.lua.create_registry_value(fields.raw_get::<Value>("callback")?)?;
        Ok((Function { name, description, flags }, callback))
    }

    pub fn run(
        &self,
        code: &RegistryKey,
        name: &[u8],
        keys: &[Bytes],
        args: &[Bytes],
        host: &mut dyn Host,
        limits: Limits,
    ) -> Result<Reply, Halt> {
        *lock(&self.json) = json::Settings::default();
        let mut panic = None;
        self.meter.interrupt.begin();
        let outcome = self.metered(limits.steps, || {
            self.meter.set_memory_limit(&self.lua, limits.memory_bytes)?;
            let mut host_callback = |request| {
                // A broken invariant of the host must not become an error that a script can catch.
                let response = catch_unwind(AssertUnwindSafe(|| self.call_host(host, request)));
                response.unwrap_or_else(|payload| {
                    panic = Some(payload);
                    Err(self.meter.halt(Halt::ByHost))
                })
            };
            let (is_done, value, detail) =
                HOST_CALLBACK.set(&mut host_callback, || self.enter(code, keys, args))?;
            if is_done {
                let is_resp3 = matches!(detail, Value::Boolean(true));
                return self.converter(is_resp3).reply(&value, 0);
            }
            let message = convert::line(&self.converter(false).word(&value)?.unwrap_or_default());
            let location = match detail {
                Value::String(location) => format!(", on @{}.", location.display()),
                _ => format!(", on {}:?.", self.chunk_name),
            };
            let parts = [&message[..], b" script: ", name, location.as_bytes()];
            Ok(Reply::Error(convert::line(&parts.concat())))
        });
        let is_killed = self.meter.interrupt.end();
        if let Some(payload) = panic {
            resume_unwind(payload);
        } else if is_killed && outcome.is_ok() {
            return Err(meter::KILLED);
        }
        Ok(outcome?
            .unwrap_or_else(|error| Reply::Error(convert::line(format!("ERR {error}").as_bytes()))))
    }

    /// Short argument lists are passed as varargs, because Lua builds the tables faster.
    fn enter(
        &self,
        code: &RegistryKey,
        keys: &[Bytes],
        args: &[Bytes],
    ) -> Result<(bool, Value, Value)> {
        let count = keys.len() + args.len();
        self.meter.charge(count * meter::VALUE)?;
        if count > UNTRACKED_STRINGS {
            return self.run.call((code, Value::Nil, self.strings(keys)?, self.strings(args)?));
        }
        let bytes = keys.iter().chain(args).map(Bytes::len).sum();
        let words: Variadic<LuaString> =
            self.meter.create_strings(&self.lua, count, bytes, || {
                keys.iter().chain(args).map(|word| self.lua.create_string(word)).collect()
            })?;
        self.run.call((code, keys.len(), words))
    }

    fn call_host(&self, host: &mut dyn Host, request: HostRequest) -> Result<HostResponse> {
        let (is_check, is_resp3, count, values) = request;
        self.meter.charge(meter::COMMAND)?;
        let converter = self.converter(is_resp3);
        let words = match (count, values.front()) {
            (Some(count), Some(Value::Table(table))) => {
                (1..=count).map(|at| converter.word(&table.raw_get(at)?)).collect()
            }
            _ => converter.words(&values),
        };
        let reply = match words?.as_deref() {
            None => Reply::error("ERR Command arguments must be strings or integers"),
            Some([]) => Reply::error("ERR Please specify at least one argument for this call"),
            Some(words) if is_check => match host.is_permitted(words) {
                Ok(may) => return Ok((Value::Boolean(may), Some(false))),
                Err(reply) => reply,
            },
            Some(words) => {
                host.call(words, converter.protocol).ok_or_else(|| self.meter.halt(Halt::ByHost))?
            }
        };
        if reply == Reply::OK {
            return Ok((Value::Nil, None));
        }
        Ok((converter.value(&reply)?, Some(matches!(reply, Reply::Error(_)))))
    }

    /// Runs `work` with a fresh budget. The inner error is reported to the client.
    fn metered<T>(
        &self,
        steps: usize,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<Result<T, LuaError>, Halt> {
        self.meter.start(&self.lua, steps);
        let outcome = work().map_err(|error| {
            let text = failure::text(&error);
            if text == failure::NO_MEMORY {
                self.meter.halt(meter::OUT_OF_MEMORY);
            }
            LuaError { message: text }
        });
        self.meter.finish(&self.lua).map_or(Ok(outcome), Err)
    }

    fn strings(&self, words: &[Bytes]) -> Result<Table> {
        let table = self.lua.create_table_with_capacity(words.len(), 0)?;
        for (at, word) in words.iter().enumerate() {
            table.raw_seti(at + 1, self.meter.string(&self.lua, word)?)?;
        }
        Ok(table)
    }

    fn converter(&self, is_resp3: bool) -> Converter<'_> {
        let protocol = if is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
        Converter { lua: &self.lua, meter: &self.meter, type_fields: &self.type_fields, protocol }
    }
}
