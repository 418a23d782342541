//! Maps URL schemes to the stores that hold a job's inputs and outputs.
//!
//! The engine itself implements only local files. The caller supplies other stores through the traits in
//! `input/` and `output_store.rs`.

use crate::builtin::registry::WASM;
use crate::error::JobError;
use crate::framing::InputFormat;
use crate::input::{Confinement, InputFile, InputStore, local_path, scheme_of};
use crate::output_store::OutputStore;
use crate::progress::Progress;
use crate::read_options::ReadOptions;
use crate::spec::JobSpec;
use std::collections::BTreeMap;
use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The available input and output stores, always including local files.
#[derive(Clone, Default)]
pub struct Stores {
    pub(crate) local: Confinement,
    by_scheme: BTreeMap<String, Arc<dyn InputStore>>,
    outputs: BTreeMap<String, Arc<dyn OutputStore>>,
}

impl fmt::Debug for Stores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_scheme.keys()).finish()
    }
}

impl Stores {
    /// Local files only.
    pub fn local() -> Stores {
        Stores::default()
    }

    /// Adds an input store for names that start with `scheme://`.
    pub fn with(mut self, scheme: &str, store: Arc<dyn InputStore>) -> Stores {
        self.by_scheme.insert(scheme.to_owned(), store);
        self
    }

    /// Adds an output store for names that start with `scheme://`.
    pub fn with_output(mut self, scheme: &str, store: Arc<dyn OutputStore>) -> Stores {
        self.outputs.insert(scheme.to_owned(), store);
        self
    }

    /// Rejects inputs and outputs that are, or lie in, these local files and directories.
    pub fn protecting(mut self, paths: &[PathBuf]) -> Stores {
        self.local.protected.extend_from_slice(paths);
        self
    }

    /// Replaces the limits on what jobs may use of this machine.
    #[doc(hidden)]
    pub fn confined(self, local: Confinement) -> Stores {
        Stores { local, ..self }
    }

    /// Notes that the cluster has no authentication.
    #[doc(hidden)]
    pub fn without_users(mut self) -> Stores {
        if let Some(sandbox) = &mut self.local.sandbox {
            sandbox.has_users = false;
        }
        self
    }

    /// The store of an output; none for a folder.
    pub fn output_of(&self, name: &Path) -> Result<Option<&dyn OutputStore>, JobError> {
        match scheme_of(name) {
            None | Some("file") => self.local.check(local_path(name)).map(|()| None),
            Some(scheme) => match self.outputs.get(scheme) {
                Some(store) => {
                    self.local.check_url(name)?;
                    Ok(Some(&**store))
                }
                None => {
                    let known: String =
                        self.outputs.keys().map(|scheme| format!(", {scheme}://")).collect();
                    let what = format!(
                        "output {} is not supported here; supported outputs: directories{known}",
                        name.display()
                    );
                    Err(JobError::BadSpec { what })
                }
            },
        }
    }

    /// The store of a name.
    pub fn of(&self, name: &Path) -> Result<&dyn InputStore, JobError> {
        match scheme_of(name) {
            None | Some("file") => Ok(&self.local),
            Some(scheme) => match self.by_scheme.get(scheme) {
                Some(store) => {
                    self.local.check_url(name)?;
                    Ok(&**store)
                }
                None => {
                    let known: String =
                        self.by_scheme.keys().map(|scheme| format!(", {scheme}://")).collect();
                    let what = format!(
                        "input {} is not supported here; supported inputs: files{known}",
                        name.display()
                    );
                    Err(JobError::BadSpec { what })
                }
            },
        }
    }

    /// Finds the files that `inputs` name, in the order given; a folder's and a pattern's in
    /// bytewise order.
    pub fn expand(
        &self,
        inputs: &[PathBuf],
        format: &InputFormat,
        progress: &Progress,
    ) -> Result<Vec<InputFile>, JobError> {
        let mut files = Vec::new();
        for input in inputs {
            files.extend(self.of(input)?.list(input, format, progress)?);
        }
        Ok(files)
    }

    /// The stores for one job that has these options.
    pub(crate) fn with_options(&self, options: Option<ReadOptions>) -> Stores {
        let mut stores = self.clone();
        for store in stores.by_scheme.values_mut() {
            if let Some(own) = options.and_then(|options| store.with_options(options)) {
                *store = own;
            }
        }
        stores
    }

    /// Checks the local path of a WebAssembly module, unless the module came with the job.
    pub(crate) fn check_module(&self, spec: &JobSpec) -> Result<(), JobError> {
        let is_local = spec.job == WASM && !spec.at_hand.contains_key("module");
        let path = spec.options.get("module").filter(|_| is_local);
        path.map_or(Ok(()), |path| self.local.check(Path::new(path)))
    }

    /// All of a small file.
    pub(crate) fn read(&self, name: &Path) -> Result<Vec<u8>, JobError> {
        let unreadable = |error| JobError::io("read", name, error);
        if scheme_of(name).is_none() {
            return std::fs::read(name).map_err(unreadable);
        }
        let (store, mut bytes) = (self.of(name)?, Vec::new());
        for file in store.list(name, &InputFormat::default(), &Progress::new())? {
            store.open(&file, 0..file.bytes)?.read_to_end(&mut bytes).map_err(unreadable)?;
        }
        Ok(bytes)
    }

    /// The effective format of these inputs. A store's own framing replaces line framing, and such inputs
    /// cannot be mixed with others.
    pub(crate) fn format_of(
        &self,
        inputs: &[PathBuf],
        format: &InputFormat,
    ) -> Result<InputFormat, JobError> {
        let mut format = format.clone();
        let mut own = None;
        for (index, input) in inputs.iter().enumerate() {
            let framing = self.of(input)?.framing();
            if index > 0 && framing != own {
                let what = format!(
                    "input {} has a different record format than {}: read them in separate jobs",
                    input.display(),
                    inputs[0].display()
                );
                return Err(JobError::BadSpec { what });
            }
            own = framing;
        }
        if let Some(own) = own {
            if !format.framing.is_by_lines() && format.framing != own {
                let what = format!(
                    "input {} has its own record format: do not specify one",
                    inputs[0].display()
                );
                return Err(JobError::BadSpec { what });
            }
            format.framing = own;
            // These bytes are lengths.
            format.strip_bom = false;
        }
        Ok(format)
    }
}
