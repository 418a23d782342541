//! [`Scripts`]: the compiled scripts and the loaded libraries, by their names.

use std::collections::BTreeMap;

use bytes::Bytes;
use mlua::RegistryKey;
use synod_base::Interrupt;
use synod_resp::Reply;

use crate::engine::{Engine, Kind};
use crate::{Entry, Flags, Halt, Host, Library, Limits, Sha, failure, header, sha1};

/// Beyond this much source all compiled scripts are dropped: every collection of garbage walks them.
const MAX_CACHED_BYTES: usize = 8 << 20;

/// The overhead counted per cached script.
const BYTES_PER_SCRIPT: usize = 512;

/// Scripts and functions, each kind in an interpreter of its own that is made when first needed.
#[derive(Default)]
pub struct Scripts {
    /// For the next runs.
    pub limits: Limits,
    interrupt: Interrupt,
    seed: u64,
    script_engine: Option<Engine>,
    scripts: BTreeMap<Sha, Compiled>,
    cached_bytes: usize,
    function_engine: Option<Engine>,
    /// By their names in lower case.
    functions: BTreeMap<Vec<u8>, Compiled>,
    libraries: BTreeMap<String, Library>,
}

struct Compiled {
    code: RegistryKey,
    flags: Flags,
    library: Option<String>,
}

impl Scripts {
    /// Seeds `math.random`, whose sequence continues across scripts. Seed 0 gives Redis's sequence.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        Scripts { seed, ..Scripts::default() }
    }

    /// Lets another thread stop a running script. Call it before anything is compiled.
    #[must_use]
    pub fn with_interrupt(self, interrupt: Interrupt) -> Self {
        Scripts { interrupt, ..self }
    }

    /// Makes a script ready to run. Others may be dropped for it.
    pub fn compile(&mut self, body: &[u8]) -> Result<Sha, Reply> {
        let sha = sha1(body);
        if self.scripts.contains_key(&sha) {
            return Ok(sha);
        }
        let (flags, source) = header::parse_script(body).map_err(error_reply)?;
        let code = get_or_start(
            &mut self.script_engine,
            Kind::Scripts,
            self.seed,
            self.interrupt.clone(),
        )?
        .compile(source)
        .map_err(|why| error_reply(format!("Error compiling script (new function): {why}")))?;
        if self.cached_bytes > MAX_CACHED_BYTES {
            self.scripts.clear();
            self.cached_bytes = 0;
        }
        self.cached_bytes += BYTES_PER_SCRIPT + body.len();
        self.scripts.insert(sha, Compiled { code, flags, library: None });
        Ok(sha)
    }

    /// What it declares; `None` if it is not loaded.
    #[must_use]
    pub fn flags(&self, entry: Entry) -> Option<Flags> {
        self.find(entry).map(|(_, compiled)| compiled.flags)
    }

    /// Runs a script or function. An error that it raises is a reply, and its earlier commands keep their
    /// effect.
    pub fn run(
        &mut self,
        entry: Entry,
        keys: &[Bytes],
        args: &[Bytes],
        host: &mut dyn Host,
    ) -> Result<Reply, Halt> {
        let (name, missing) = match entry {
            Entry::Script(sha) => (&sha[..], "NOSCRIPT No matching script. Please use EVAL."),
            Entry::Function(name) => (name, "ERR Function not found"),
        };
        match self.find(entry) {
            Some((engine, compiled)) => {
                engine.run(&compiled.code, name, keys, args, host, self.limits)
            }
            None => Ok(Reply::error(missing)),
        }
    }

    /// The steps used by this entry, if it ran last. A step is about a nanosecond.
    pub fn steps_spent(&self, entry: Entry) -> usize {
        self.find(entry).map_or(0, |(engine, _)| engine.steps_spent())
    }

    /// What Lua holds for scripts, without functions.
    pub fn memory_bytes(&self) -> usize {
        self.script_engine.as_ref().map_or(0, Engine::memory_bytes)
    }

    /// What Lua holds for functions.
    pub fn function_memory_bytes(&self) -> usize {
        self.function_engine.as_ref().map_or(0, Engine::memory_bytes)
    }

    /// Loads a library and tells its name. After an error the libraries are as they were.
    pub fn load_library(&mut self, code: &[u8], replace: bool) -> Result<String, Reply> {
        let (name, source) = header::parse_library(code).map_err(error_reply)?;
        if !replace && self.libraries.contains_key(&name) {
            return Err(error_reply(format!("Library '{name}' already exists")));
        }
        let engine = get_or_start(
            &mut self.function_engine,
            Kind::Functions,
            self.seed,
            self.interrupt.clone(),
        )?;
        let chunk = engine
            .compile(source)
            .map_err(|why| error_reply(format!("Error compiling function: {why}")))?;
        let registered = engine
            .register(&chunk)
            .map_err(|why| error_reply(format!("Error registering functions: {why}")))?;
        if registered.is_empty() {
            return Err(Reply::error("ERR No functions registered"));
        }
        let is_foreign = |compiled: &Compiled| compiled.library.as_ref() != Some(&name);
        for (function, _) in &registered {
            let key = function.name.as_bytes().to_ascii_lowercase();
            if self.functions.get(&key).is_some_and(is_foreign) {
                return Err(error_reply(format!("Function {} already exists", function.name)));
            }
        }
        for old in self.libraries.get(&name).iter().flat_map(|library| &library.functions) {
            self.functions.remove(&old.name.as_bytes().to_ascii_lowercase());
        }
        let mut functions = Vec::new();
        for (function, code) in registered {
            let compiled = Compiled { code, flags: function.flags, library: Some(name.clone()) };
            self.functions.insert(function.name.as_bytes().to_ascii_lowercase(), compiled);
            functions.push(function);
        }
        let code = Bytes::copy_from_slice(code);
        self.libraries.insert(name.clone(), Library { name: name.clone(), code, functions });
        Ok(name)
    }

    /// In the order of their names.
    pub fn libraries(&self) -> impl Iterator<Item = &Library> {
        self.libraries.values()
    }

    fn find(&self, entry: Entry) -> Option<(&Engine, &Compiled)> {
        match entry {
            Entry::Script(sha) => self.script_engine.as_ref().zip(self.scripts.get(sha)),
            Entry::Function(name) => {
                self.function_engine.as_ref().zip(self.functions.get(&name.to_ascii_lowercase()))
            }
        }
    }
}

fn get_or_start(
    slot: &mut Option<Engine>,
    kind: Kind,
    seed: u64,
    interrupt: Interrupt,
) -> Result<&Engine, Reply> {
    match slot {
        Some(engine) => Ok(engine),
        None => Ok(slot.insert(
            Engine::new(kind, seed, interrupt).map_err(|e| error_reply(failure::text(&e)))?,
        )),
    }
}

fn error_reply(why: impl std::fmt::Display) -> Reply {
    Reply::error(format!("ERR {why}").replace(['\r', '\n'], " "))
}
