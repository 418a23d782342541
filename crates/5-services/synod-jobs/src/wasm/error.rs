//! The reasons for rejecting a WebAssembly module.

/// Why a module cannot be used. It is cached and cloned, so the engine's errors are kept as text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum ModuleError {
    #[error("WebAssembly cannot run on this machine: {reason}")]
    NoEngine { reason: String },
    #[error("it is not valid WebAssembly in binary or text format: {reason}")]
    Syntax { reason: String },
    #[error("{reason}")]
    Invalid { reason: String },
    #[error("it has {count} {what}, which exceeds the limit of {limit}")]
    TooCostly { what: String, count: u64, limit: u64 },
    #[error(
        "it has {tables} tables, the largest with {largest} elements: the limit is {max_tables} \
         tables with {max_elements} elements in total"
    )]
    TablesTooLarge { tables: usize, largest: u64, max_tables: usize, max_elements: usize },
    #[error("it does not export its memory as `memory`")]
    MissingMemory,
    #[error("export {name} is missing: expected {expected}")]
    MissingExport { name: &'static str, expected: String },
    #[error("export {name} must be {expected}")]
    ExportType { name: &'static str, expected: String },
    #[error("unknown export {name}: see docs/formats/wasm.md")]
    UnknownExport { name: String },
    #[error("it exports both synod_combine and synod_combine_add_u64; export only one of them")]
    TwoCombiners,
    #[error("unknown import {name}: only {known} from {host} are available")]
    UnknownImport { name: String, known: String, host: &'static str },
    #[error("import {name} must be {expected}")]
    ImportType { name: String, expected: String },
    #[error("the compiler panicked")]
    CompilerPanicked,
}
