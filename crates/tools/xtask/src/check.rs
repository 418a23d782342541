//! `cargo xtask check` and `fix`.

use anyhow::Result;

use crate::step::{cargo, root, run};
use crate::tidy;

/// `--all-targets` omits the test binary `full`, which plain `cargo test` does not build.
const LINTED: [&str; 2] = ["--all-targets", "--test=full"];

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
        run("lints", &mut cargo(&["clippy", targets, "--", "-D", "warnings"]))?;
    }
    if !arguments.quick {
        run("tests", &mut cargo(&["test", "--workspace"]))?;
    }
    println!("xtask: check passed");
    Ok(())
}

/// Applies the automatic fixes of clippy and rustfmt.
pub fn fix() -> Result<()> {
    for targets in LINTED {
        let lints = ["clippy", "--fix", "--allow-dirty", "--allow-staged", targets];
        run("lint suggestions", &mut cargo(&lints))?;
    }
    run("format", &mut cargo(&["fmt", "--all"]))
}
