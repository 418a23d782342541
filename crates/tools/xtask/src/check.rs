//! `cargo xtask check` and `fix`.

use anyhow::Result;

use crate::step::{cargo, root, run};
use crate::tidy;

/// `--all-targets` omits the test binaries that plain `cargo test` does not build.
const LINTED: [&str; 2] = ["--all-targets", "--test=*"];

/// What to check.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  cargo xtask check\n  cargo xtask check --quick")]
pub struct Arguments {
    /// Skip the tests.
    #[arg(long)]
    quick: bool,
}

/// Runs all checks, the cheap ones first. Changes no file.
pub fn check(arguments: &Arguments) -> Result<()> {
    run("format", &mut cargo(&["fmt", "--all", "--check"]))?;
    tidy::tidy(&root())?;
    for targets in LINTED {
        run("lints", &mut cargo(&["clippy", "--workspace", targets, "--", "-D", "warnings"]))?;
    }
    if !arguments.quick {
        run("cargo test", &mut cargo(&["test"]))?;
        run("the gate's tests", &mut cargo(&["xtask", "test", "gate"]))?;
    }
    println!("xtask: check passed");
    Ok(())
}

/// Applies the automatic fixes of clippy and rustfmt.
pub fn fix() -> Result<()> {
    for targets in LINTED {
        let lints = ["clippy", "--workspace", "--fix", "--allow-dirty", "--allow-staged", targets];
        run("lint suggestions", &mut cargo(&lints))?;
    }
    run("format", &mut cargo(&["fmt", "--all"]))
}
