//! [`Engine`]: one interpreter with its sandbox, and a run in it from the arguments to the reply.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use bytes::Bytes;
use mlua::{
    HookTriggers, Lua, LuaOptions, LuaString, MultiValue, RegistryKey, StdLib, Table, Value,
    Variadic, VmState,
};
use synod_resp::{Protocol, Reply};

use crate::call::Module;
use crate::chains::UNWATCHED_STRINGS;
use crate::convert::{self, Converter, MARKS};
use crate::libraries::{self, json};
use crate::meter::{self, Meter, locked};
use crate::{Flags, Function, Halt, Host, bytecode, failure, header};

type Result<T, E = mlua::Error> = std::result::Result<T, E>;

/// Whether it is a check of rights, whether RESP3 was chosen, and the words. Many come in a table, with their
/// count.
type Question = (bool, bool, Option<usize>, MultiValue);

/// A value, and whether it is an error. Neither for `OK`, whose table Lua makes faster.
type Answer = (Value, Option<bool>);

// Who answers during a run. A function of Lua's for each run would cost more than most scripts do.
scoped_tls_hkt::scoped_thread_local!(
    static mut ASK: for<'a> &'a mut (dyn FnMut(Question) -> Result<Answer> + 'a)
);

/// The meter is read after so many instructions.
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
    marks: Vec<LuaString>,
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

    pub fn new(kind: Kind, seed: u64) -> Result<Self> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        lua.gc_stop();
        lua.set_memory_limit(meter::MAX_MEMORY_BYTES)?;
        let meter = Arc::new(Meter::default());
        meter.start(&lua);
        let inner = Module::new(&lua, &meter)?;
        let json = libraries::install(&inner, seed)?;
        let inner = inner.table;
        inner.set("runs_scripts", kind == Kind::Scripts)?;
        let ask = |_: &Lua, question| match ASK.is_set() {
            true => ASK.with(|ask| ask(question)),
            false => Err(mlua::Error::runtime("Redis commands cannot be called in this context")),
        };
        inner.set("ask", lua.create_function(ask)?)?;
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
            marks: MARKS.iter().map(|mark| lua.create_string(mark)).collect::<Result<_>>()?,
            json,
            meter,
            lua,
        })
    }

    /// A key, since mlua has fewer than 8,000 handles.
    pub fn compile(&self, source: &[u8]) -> Result<RegistryKey, String> {
        self.meter.start(&self.lua);
        let key = bytecode::compile(&self.lua, source, self.chunk_name, &self.globals)
            .and_then(|function| self.lua.create_registry_value(function));
        self.meter.finish(&self.lua);
        key.map_err(|error| failure::text(&error))
    }

    /// Runs a library's own code.
    pub fn register(&self, chunk: &RegistryKey) -> Result<Vec<(Function, RegistryKey)>, String> {
        let outcome = self.metered(|| match self.register.call(chunk)? {
            Value::Table(list) => Ok(Ok(list
                .sequence_values()
                .map(|fields| self.registered(&fields?))
                .collect::<Result<_>>()?)),
            message => Ok(Err(message.to_string()?)),
        });
        match outcome {
            Ok(outcome) => outcome?,
            Err(halt @ Halt::Exceeded(line)) if halt != meter::OUT_OF_STEPS => Err(line.into()),
            Err(_) => Err("ERR FUNCTION LOAD timeout".into()),
        }
    }

    fn registered(&self, fields: &Table) -> Result<(Function, RegistryKey)> {
        let label = |text: LuaString| {
            let length = text.as_bytes().len();
            self.meter.spend(meter::VALUE + length * meter::INSTRUCTION)?;
            if length > MAX_LABEL_BYTES {
                return Err(mlua::Error::runtime("a name or description exceeds 64 KiB"));
            }
            Ok(text.to_string_lossy())
        };
        let name = label(fields.raw_get("function_name")?)?;
        header::check_name(&name).map_err(mlua::Error::runtime)?;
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
    ) -> Result<Reply, Halt> {
        *locked(&self.json) = json::Settings::default();
        let mut panic = None;
        let outcome = self.metered(|| {
            let mut ask = |question| {
                // A broken invariant of the host must not become an error that a script can catch.
                let answer = catch_unwind(AssertUnwindSafe(|| self.answer(host, question)));
                answer.unwrap_or_else(|payload| {
                    panic = Some(payload);
                    Err(self.meter.halt(Halt::ByHost))
                })
            };
            let (is_done, value, detail) = ASK.set(&mut ask, || self.enter(code, keys, args))?;
            if is_done {
                let is_resp3 = matches!(detail, Value::Boolean(true));
                return self.converter(is_resp3).reply(&value, 0);
            }
            let message = convert::line(&self.converter(false).word(&value)?.unwrap_or_default());
            let place = match detail {
                Value::String(place) => format!(", on @{}.", place.display()),
                _ => format!(", on {}:?.", self.chunk_name),
            };
            let parts = [&message[..], b" script: ", name, place.as_bytes()];
            Ok(Reply::Error(convert::line(&parts.concat())))
        });
        if let Some(payload) = panic {
            resume_unwind(payload);
        }
        Ok(outcome?.unwrap_or_else(|message| Reply::Error(convert::line(message.as_bytes()))))
    }

    /// Few words go loose, since Lua makes tables faster.
    fn enter(
        &self,
        code: &RegistryKey,
        keys: &[Bytes],
        args: &[Bytes],
    ) -> Result<(bool, Value, Value)> {
        let count = keys.len() + args.len();
        self.meter.spend(count * meter::VALUE)?;
        if count > UNWATCHED_STRINGS {
            return self.run.call((code, Value::Nil, self.strings(keys)?, self.strings(args)?));
        }
        let words = Variadic::from_iter(keys.iter().chain(args).map(LuaString::wrap));
        self.run.call((code, keys.len(), words))
    }

    fn answer(&self, host: &mut dyn Host, question: Question) -> Result<Answer> {
        let (is_check, is_resp3, count, values) = question;
        self.meter.spend(meter::COMMAND)?;
        let converter = self.converter(is_resp3);
        let words: Result<Option<Vec<Bytes>>> = match (count, values.front()) {
            (Some(count), Some(Value::Table(table))) => {
                (1..=count).map(|at| converter.word(&table.raw_get(at)?)).collect()
            }
            _ => values.iter().map(|value| converter.word(value)).collect(),
        };
        let reply = match words?.as_deref() {
            None => Reply::error("ERR Lua redis lib command arguments must be strings or integers"),
            Some([]) => {
                Reply::error("ERR Please specify at least one argument for this redis lib call")
            }
            Some(words) if is_check => match host.may(words) {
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

    /// Gives the work a budget. The inner error is a line for the client.
    fn metered<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<Result<T, String>, Halt> {
        self.meter.start(&self.lua);
        let outcome = work().map_err(|error| {
            let text = failure::text(&error);
            if text == failure::NO_MEMORY {
                self.meter.halt(meter::OUT_OF_MEMORY);
            }
            format!("ERR {text}")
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
        Converter { lua: &self.lua, meter: &self.meter, marks: &self.marks, protocol }
    }
}
