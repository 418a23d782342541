//! `cargo xtask`: the developer's commands.
//!
//! It links no product crate, so it starts at once after any edit. The simulator and the benchmarks are
//! binaries of their own, which `launch` builds and runs. Exit codes: 0, 1 (failed), 2 (usage error).

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

mod check;
mod launch;
mod package;
mod planted;
mod release;
mod step;
mod test;
mod tidy;

/// Commands for developers of Synod.
#[derive(Parser)]
#[command(
    name = "cargo xtask",
    bin_name = "cargo xtask",
    after_help = "Examples:\n  \
        cargo xtask check                      format, project rules, lints and tests\n  \
        cargo xtask check --quick              the same without the tests\n  \
        cargo xtask test kafka                 the tests of one area, with a new seed\n  \
        cargo xtask sim --seeds 200            simulate 200 clusters under faults\n  \
        cargo xtask planted --only vote        the planted bugs with this in their name\n  \
        cargo xtask bench redis                benchmark beside redis-server"
)]
enum Command {
    /// Benchmark an optimized build beside etcd, Redis and other engines.
    Bench(launch::Forwarded),
    /// Check format, project rules, lints and tests. Changes no file.
    Check(check::Arguments),
    /// Print the configuration that a seed chooses for a step of .ci/run, as arguments of `env`.
    Configuration {
        step: String,
        #[arg(long, env = "SYNOD_SEED")]
        seed: Option<u32>,
    },
    /// Search the real binary for faults under damage, power loss, exhaustion and age.
    Faults(test::faults::Arguments),
    /// Format the code and apply the lints' suggestions.
    Fix,
    /// Write the licenses of everything in the binary to a directory.
    Licenses {
        directory: PathBuf,
        /// The binary's features beyond the default ones, such as wasm.
        #[arg(long, value_delimiter = ',')]
        features: Vec<String>,
    },
    /// Build a tarball and a Debian package in target/dist. Needs cargo-deb.
    Package(package::Arguments),
    /// Check that the simulator and the tests detect every planted bug.
    #[command(alias = "planted-jobs")]
    Planted {
        /// Only the bugs whose name contains this text.
        #[arg(long, value_name = "NAME")]
        only: Option<String>,
    },
    /// Run Valkey's test suite against `synod`. Needs Tcl and the source of Valkey.
    RedisSuite(launch::Forwarded),
    /// Build the binary, both packages, the wheel, licenses and checksums in target/dist.
    Release(release::Arguments),
    /// Simulate one cluster per seed under faults, and check every guarantee.
    #[command(disable_help_flag = true)]
    Sim {
        /// The released form of `cargo xtask planted`.
        #[arg(long)]
        planted: bool,
        #[arg(long, requires = "planted")]
        only: Option<String>,
        /// Twice as fast, with the same traces, after a build of its own. Must come first.
        #[arg(long)]
        optimized: bool,
        #[command(flatten)]
        arguments: launch::Forwarded,
    },
    /// Run the tests of the gate or of an area in one queue, and record their times.
    Test(test::Arguments),
    /// Check the project rules that rustfmt and clippy do not know.
    Tidy,
}

fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Bench(arguments) => launch::bench(&arguments),
        Command::Check(arguments) => check::check(&arguments),
        Command::Configuration { step, seed } => test::configuration::print_for_step(&step, seed),
        Command::Faults(arguments) => test::faults::faults(&arguments),
        Command::Fix => check::fix(),
        Command::Licenses { directory, features } => {
            package::licenses::write(&directory, &features)
        }
        Command::Package(arguments) => package::package(&arguments),
        Command::Planted { only } | Command::Sim { planted: true, only, .. } => {
            planted::planted(only.as_deref())
        }
        Command::RedisSuite(arguments) => launch::redis_suite(&arguments),
        Command::Release(arguments) => release::release(&arguments),
        Command::Sim { arguments, optimized, .. } => launch::sim(&arguments, optimized),
        Command::Test(arguments) => test::test(&arguments),
        Command::Tidy => tidy::tidy(&step::root()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
