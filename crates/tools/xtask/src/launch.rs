//! Commands that are binaries of their own: builds one, and replaces this process with it.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;

use anyhow::{Context, Result};

use crate::step::{build, cargo, program, run, target};

/// Cargo's arguments.
pub const BUILD_OPTIMIZED_SIM: [&str; 3] = ["build", "--profile=sim", "--package=synod-sim"];

/// Relative to the target directory.
pub const OPTIMIZED_SIM: &str = "sim/synod-sim";

/// Arguments that the launched binary parses, `--help` included.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct Forwarded {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// The simulator, in the profile of the tests or optimized.
pub fn sim(forwarded: &Forwarded, is_optimized: bool) -> Result<()> {
    if is_optimized {
        run("optimized simulator", &mut cargo(&BUILD_OPTIMIZED_SIM))?;
        return exec(OPTIMIZED_SIM, &[], forwarded);
    }
    build(&["synod-sim"])?;
    exec("debug/synod-sim", &[], forwarded)
}

/// Valkey's suite, in the profile of the tests.
pub fn redis_suite(forwarded: &Forwarded) -> Result<()> {
    build(&["synod", "synod-bench"])?;
    exec("debug/synod-bench", &["redis-suite"], forwarded)
}

/// The benchmarks, optimized. Naming the packages keeps the features of tests out of `synod`.
pub fn bench(forwarded: &Forwarded) -> Result<()> {
    if forwarded.arguments.iter().any(|argument| argument == "-h" || argument == "--help") {
        build(&["synod-bench"])?;
        return exec("debug/synod-bench", &["bench"], forwarded);
    }
    let arguments = ["build", "--release", "-p", "synod", "-p", "synod-bench"];
    run("optimized build", cargo(&arguments).args(["--bin", "synod-bench"]))?;
    exec("release/synod-bench", &["bench"], forwarded)
}

fn exec(binary: &str, subcommand: &[&str], forwarded: &Forwarded) -> Result<()> {
    let path = target().join(binary);
    let error = program(&path).args(subcommand).args(&forwarded.arguments).exec();
    Err(error).with_context(|| format!("cannot run {}", path.display()))
}
