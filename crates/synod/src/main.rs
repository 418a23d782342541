//! The `synod` binary: reads the command line, does what it says, ends with 0, 1 (failed) or 2 (wrong
//! use). As shells have it, a `run` or a waiting `lock` that Ctrl-C ended gives 130, and `lock` and `up`
//! pass on the exit code of the command that they ran (128 and the signal's number if a signal ended that).
//! Everything else is in `cli/`.

mod allocator;
mod cli;

use std::process::ExitCode;

fn main() -> ExitCode {
    allocator::install_error_handler();
    synod_base::version::set_commit(synod_commit::commit!());
    cli::main(std::env::args_os().collect())
}
