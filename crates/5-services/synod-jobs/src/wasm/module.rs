//! Reads a module, checks what it exports and imports, and compiles it once for the process.
//!
//! A few compiled modules are kept, found by the SHA-256 of the file: a thousand tasks compile once, and
//! nobody gets the code of another job. The compiler works on a thread of its own (`compilers.rs`), because
//! it may take very long for few bytes (its time grows with the square of the loops of a function) and
//! cannot be stopped: after a minute nobody waits for it any more. The one engine of all modules is made
//! here, with every setting that decides what modules may do.

use super::compilers::{CompileError, Compilers, Slot, SlotCache};
use super::cost::{self, Refusal};
use super::error::ModuleError;
use super::host::{Host, IMPORTS_FROM, linker};
use super::limits;
use crate::error::JobError;
use crate::progress::Progress;
use sha2::{Digest, Sha256};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use synod_base::readable::hex;
use wasmparser::WasmFeatures;
use wasmtime::{
    Config, Engine, ExternType, FuncType, InstancePre, Module, OptLevel, RegallocAlgorithm,
    Strategy, ValType,
};

/// Longest file of a module.
const MAX_MODULE_BYTES: u64 = 16 << 20;
/// The compilation timeout. A few MiB of ordinary code take seconds.
const COMPILE_LIMIT: Duration = Duration::from_secs(60);
/// Limits concurrent compilations, including abandoned ones.
static COMPILERS: Compilers = Compilers::new(4, COMPILE_LIMIT);
/// Compiled modules that are kept.
const CACHED_MODULES: usize = 8;
/// Stack of a module. The threads of tasks have at least four times as much.
const STACK_BYTES: usize = 512 << 10;
/// What every WebAssembly binary begins with; what does not is text.
const MAGIC: &[u8] = b"\0asm";
/// Exports of the interface begin like this.
const PREFIX: &str = "synod_";

use ValType::{I32, I64};

/// What a module may export for the engine, with its type and whether it must.
const EXPORTS: [(&str, &[ValType], &[ValType], bool); 10] = [
    ("synod_abi", &[], &[I32], true),
    ("synod_buffer", &[I32], &[I32], true),
    ("synod_map", &[I32, I32], &[I64], true),
    ("synod_reduce", &[I32, I32], &[I64], false),
    ("synod_combine", &[I32, I32], &[I64], false),
    ("synod_combine_add_u64", &[], &[], false),
    ("synod_init", &[I32], &[], false),
    ("synod_finish", &[], &[I64], false),
    ("synod_more", &[], &[I64], false),
    ("_initialize", &[], &[], false),
];

/// What a module may import.
const IMPORTS: [(&str, &[ValType], &[ValType]); 3] = [
    ("count", &[I32, I32, I64], &[]),
    ("log", &[I32, I32], &[]),
    ("config", &[I32, I32, I32, I32], &[I32]),
];

/// A module that has been checked and compiled.
pub(super) struct Compiled {
    hash: [u8; 32],
    /// Its imports are resolved.
    pub instance: InstancePre<Host>,
}

impl Compiled {
    /// Whether it has a reduce function.
    pub fn reduces(&self) -> bool {
        self.exports("synod_reduce")
    }

    /// Whether it has a combiner.
    pub fn combines(&self) -> bool {
        self.exports("synod_combine")
    }

    /// Whether its values are counts to be added.
    pub fn adds(&self) -> bool {
        self.exports("synod_combine_add_u64")
    }

    fn exports(&self, name: &str) -> bool {
        self.instance.module().get_export(name).is_some()
    }

    /// The SHA-256 of its file, in hexadecimal.
    pub fn hash(&self) -> String {
        hex(&self.hash)
    }
}

/// Reads and compiles the module at `path`, which must have the SHA-256 `wanted`, if one is given. Ends soon
/// after `progress` is cancelled.
pub(super) fn load(
    path: &Path,
    wanted: Option<&str>,
    progress: &Progress,
) -> Result<Arc<Compiled>, JobError> {
    let bytes = read(path)?;
    let hash: [u8; 32] = Sha256::digest(&bytes).into();
    let is = hex(&hash);
    if let Some(wanted) = wanted
        && !wanted.eq_ignore_ascii_case(&is)
    {
        return Err(refused(path, &format!("SHA-256 mismatch: found {is}, expected {wanted}")));
    }
    // Others may want another module meanwhile, so the list is not locked while one is compiled.
    let slot = slot_of(hash);
    let compiled = COMPILERS.get(&slot, progress, move || compile(&bytes, hash).map(Arc::new));
    compiled.map_err(|fault| match fault {
        CompileError::Module(error) => refused(path, &error.to_string()),
        // Another machine may well be able to, and this one later.
        CompileError::Host(what) => JobError::io("compile module", path, io::Error::other(what)),
        CompileError::Cancelled => JobError::Cancelled,
    })
}

fn refused(path: &Path, what: &str) -> JobError {
    JobError::BadSpec { what: format!("module {}: {what}", path.display()) }
}

fn read(path: &Path) -> Result<Vec<u8>, JobError> {
    let failed = |error| JobError::io("read module", path, error);
    // Before it is opened: that may wait for ever for the other end of a pipe.
    if !path.metadata().map_err(failed)?.is_file() {
        return Err(refused(path, "it is not a regular file"));
    }
    let file = File::open(path).map_err(failed)?;
    let mut bytes = Vec::new();
    file.take(MAX_MODULE_BYTES + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > MAX_MODULE_BYTES {
        return Err(refused(
            path,
            &format!("it exceeds the size limit of {MAX_MODULE_BYTES} bytes"),
        ));
    }
    Ok(bytes)
}

type ModuleSlot = Arc<Slot<Arc<Compiled>>>;

/// The cache slot of a module.
fn slot_of(hash: [u8; 32]) -> ModuleSlot {
    static SLOTS: Mutex<SlotCache<Arc<Compiled>>> = Mutex::new(SlotCache::new(CACHED_MODULES));
    SLOTS.lock().unwrap_or_else(PoisonError::into_inner).slot(hash)
}

/// The engine of all modules.
pub(super) fn engine() -> Result<&'static Engine, ModuleError> {
    static ENGINE: OnceLock<Result<Engine, ModuleError>> = OnceLock::new();
    let made = ENGINE.get_or_init(|| {
        let mut config = Config::new();
        config
            .strategy(Strategy::Cranelift)
            .cranelift_opt_level(OptLevel::Speed)
            .cranelift_regalloc_algorithm(RegallocAlgorithm::Backtracking)
            // What a module computes must not depend on the machine.
            .cranelift_nan_canonicalization(true)
            // `cost.rs` knows only these features, and the engine's defaults grow with each release.
            .wasm_features(!(WasmFeatures::WASM2 | WasmFeatures::EXTENDED_CONST), false)
            .max_wasm_stack(STACK_BYTES)
            .epoch_interruption(true);
        Engine::new(&config).map_err(|error| ModuleError::NoEngine { reason: format!("{error:#}") })
    });
    made.as_ref().map_err(Clone::clone)
}

fn compile(bytes: &[u8], hash: [u8; 32]) -> Result<Compiled, ModuleError> {
    let binary = if bytes.starts_with(MAGIC) {
        bytes.into()
    } else {
        wat::parse_bytes(bytes)
            .map_err(|error| ModuleError::Syntax { reason: error.to_string() })?
    };
    check_cost(&binary)?;
    let module = Module::new(engine()?, &*binary).map_err(rejected)?;
    check_exports(&module)?;
    check_imports(&module)?;
    limits::check(&module.resources_required())?;
    let instance = linker(engine()?).and_then(|linker| linker.instantiate_pre(&module));
    let instance = instance.map_err(rejected)?;
    let compiled = Compiled { hash, instance };
    if compiled.adds() && compiled.combines() {
        return Err(ModuleError::TwoCombiners);
    }
    Ok(compiled)
}

/// Rejects a module that exceeds a cost limit. If it cannot be parsed, the engine's validator provides the
/// error.
fn check_cost(binary: &[u8]) -> Result<(), ModuleError> {
    match cost::check(binary) {
        Ok(()) => Ok(()),
        Err(Refusal::Limit { what, count, limit }) => {
            Err(ModuleError::TooCostly { what, count, limit })
        }
        Err(Refusal::Malformed(what)) => {
            let invalid = Module::validate(engine()?, binary).err();
            Err(invalid.map_or(ModuleError::Invalid { reason: what }, rejected))
        }
    }
}

fn rejected(error: wasmtime::Error) -> ModuleError {
    ModuleError::Invalid { reason: format!("{error:#}") }
}

fn check_exports(module: &Module) -> Result<(), ModuleError> {
    if !matches!(module.get_export("memory"), Some(ExternType::Memory(_))) {
        return Err(ModuleError::MissingMemory);
    }
    for (name, parameters, results, must) in EXPORTS {
        match module.get_export(name) {
            Some(ExternType::Func(is)) if has_type(&is, parameters, results) => {}
            Some(_) => {
                return Err(ModuleError::ExportType { name, expected: shown(parameters, results) });
            }
            None if must => {
                return Err(ModuleError::MissingExport {
                    name,
                    expected: shown(parameters, results),
                });
            }
            None => {}
        }
    }
    let unknown = module
        .exports()
        .map(|export| export.name())
        .find(|name| name.starts_with(PREFIX) && !EXPORTS.iter().any(|(known, ..)| known == name));
    match unknown {
        Some(name) => Err(ModuleError::UnknownExport { name: name.to_owned() }),
        None => Ok(()),
    }
}

fn check_imports(module: &Module) -> Result<(), ModuleError> {
    for import in module.imports() {
        let (from, name) = (import.module(), import.name());
        let known = IMPORTS.iter().find(|(known, ..)| from == IMPORTS_FROM && *known == name);
        let Some((_, parameters, results)) = known else {
            let known = IMPORTS.map(|(known, ..)| known).join(", ");
            return Err(ModuleError::UnknownImport {
                name: format!("{from}.{name}"),
                known,
                host: IMPORTS_FROM,
            });
        };
        let ty = import.ty();
        if !ty.func().is_some_and(|is| has_type(is, parameters, results)) {
            return Err(ModuleError::ImportType {
                name: format!("{from}.{name}"),
                expected: shown(parameters, results),
            });
        }
    }
    Ok(())
}

fn has_type(is: &FuncType, parameters: &[ValType], results: &[ValType]) -> bool {
    let equal = |are: &mut dyn Iterator<Item = ValType>, wanted: &[ValType]| {
        let are: Vec<ValType> = are.collect();
        are.len() == wanted.len() && are.iter().zip(wanted).all(|(a, b)| ValType::eq(a, b))
    };
    equal(&mut is.params(), parameters) && equal(&mut is.results(), results)
}

fn shown(parameters: &[ValType], results: &[ValType]) -> String {
    let list =
        |types: &[ValType]| types.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    format!("a function ({}) -> ({})", list(parameters), list(results))
}
