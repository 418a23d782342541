//! A job in WebAssembly as its spec sets it up.

use super::limits::Limits;
use super::module::{self, Compiled};
use crate::error::JobError;
use crate::named_job::{JobOption, NamedJob, Options};
use crate::own_files::CacheFile;
use crate::progress::Progress;
use crate::spec::JobSpec;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Options that begin like this are for the module.
const ARGUMENT: &str = "arg.";
const MODULE: &str = "module";
const HASH: &str = "hash";
const MEMORY: &str = "memory_mb";
const TIMEOUT: &str = "timeout_ms";
const GIVEN: &str = "given_mb";
const OUTPUT: &str = "output";

/// A job whose functions are those of a module. `ADDS`: its values are counts that the engine adds up by
/// itself, before they travel.
pub struct Wasm<const ADDS: bool> {
    pub(super) module: Arc<Compiled>,
    pub(super) path: PathBuf,
    pub(super) limits: Limits,
    /// The module's settings, without what their options begin with.
    pub(super) arguments: BTreeMap<String, String>,
    /// Whether records of output are written without a line feed.
    pub(super) bare: bool,
}

impl<const ADDS: bool> NamedJob for Wasm<ADDS> {
    const NAME: &'static str = "wasm";
    const ABOUT: &'static str = "run a WebAssembly module in a sandbox";
    const OPTIONS: &'static [JobOption] = &[
        JobOption::new(MODULE, "PATH", "module file, .wasm or .wat; copied to the cluster, if any"),
        JobOption::new(HASH, "HEX", "expected SHA-256; default: the module's hash at submission"),
        JobOption::new(MEMORY, "N", "MiB of memory for each task; default: 64"),
        JobOption::new(TIMEOUT, "N", "timeout per batch of records, in ms; default: 10000"),
        JobOption::new(GIVEN, "N", "task output limit in MiB, more for big inputs; default: 4096"),
        JobOption::new(OUTPUT, "KIND", "lines, or bare (no line feeds); default: lines"),
        JobOption::new("arg.NAME", "VALUE", "a setting that the module can read"),
    ];
    const TAKES_ANY_OPTION: bool = true;

    fn from_options(options: &Options<'_>) -> Result<Self, JobError> {
        Wasm::load(options, &Progress::new())
    }

    fn own_files(spec: &JobSpec) -> Result<Vec<CacheFile>, JobError> {
        let module = spec.options.get(MODULE).map(|path| CacheFile {
            name: MODULE.to_owned(),
            path: PathBuf::from(path),
            is_archive: false,
        });
        Ok(module.into_iter().collect())
    }
}

impl<const ADDS: bool> Wasm<ADDS> {
    /// Builds the job from its options. Waits for the module to compile unless `progress` is cancelled.
    pub(super) fn load(options: &Options<'_>, progress: &Progress) -> Result<Self, JobError> {
        let mut arguments = BTreeMap::new();
        for (name, value) in &options.spec().options {
            if let Some(name) = name.strip_prefix(ARGUMENT) {
                arguments.insert(name.to_owned(), value.clone());
            } else if !Self::OPTIONS.iter().any(|option| option.name == name) {
                return Err(options.bad(name, "known"));
            }
        }
        let memory_mb = options.number(MEMORY, 1..=1_024)?.unwrap_or(64_usize);
        let timeout_ms = options.number(TIMEOUT, 10..=600_000)?.unwrap_or(10_000);
        let given_mb = options.number(GIVEN, 1..=1 << 20)?.unwrap_or(4_096_u64);
        let bare = options.choice(OUTPUT, &[("lines", false), ("bare", true)])?;
        let Some(path) = options.text(MODULE) else {
            return Err(options.bad(MODULE, "the path of a module"));
        };
        let path = PathBuf::from(path);
        let here = options.spec().at_hand.get(MODULE).unwrap_or(&path);
        let module = module::load(here, options.text(HASH), progress)?;
        if options.spec().reduces != Some(0) && !module.reduces() {
            let what = format!(
                "module {} does not export synod_reduce: it can only run without reduce tasks",
                path.display()
            );
            return Err(JobError::BadSpec { what });
        }
        let (memory_bytes, output_bytes) = (memory_mb << 20, given_mb << 20);
        let limits = Limits { memory_bytes, timeout_ms, output_bytes };
        Ok(Wasm { module, path, limits, arguments, bare })
    }
}

/// Gives the spec the whole path of the module and the hash of what is there now, so that every task
/// on every node sees the same code or fails.
pub(crate) fn prepare_wasm_job(spec: &mut JobSpec, progress: &Progress) -> Result<(), JobError> {
    let Some(path) = spec.options.get(MODULE) else { return Ok(()) };
    let path =
        std::path::absolute(path).map_err(|error| JobError::io("find", Path::new(path), error))?;
    let module = module::load(&path, spec.options.get(HASH).map(String::as_str), progress)?;
    spec.options.insert(HASH.to_owned(), module.hash());
    let Some(path) = path.to_str() else {
        let what = format!("module {}: the directory name is not valid UTF-8", path.display());
        return Err(JobError::BadSpec { what });
    };
    spec.options.insert(MODULE.to_owned(), path.to_owned());
    Ok(())
}
