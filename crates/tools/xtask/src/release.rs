//! `cargo xtask release`: everything that a release consists of, for this machine's architecture.
//!
//! It adds the bare binary, its licenses and the Python wheel to what `package` builds. It publishes nothing.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::package::{self, licenses};
use crate::step::{output, program, root, run};

#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// The Python whose pip builds the wheel.
    #[arg(long, value_name = "PROGRAM", default_value = "python3")]
    python: PathBuf,
    #[command(flatten)]
    package: package::Arguments,
}

pub fn release(arguments: &Arguments) -> Result<()> {
    output(program(&arguments.python).args(["-m", "pip", "--version"]))
        .context("the wheel needs a Python with pip: install one, or name it with --python")?;
    package::build(&arguments.package)?;

    let (prefix, dist, name) = (package::prefix(), package::dist(), package::name());
    fs::copy(prefix.join("bin/synod"), dist.join(&name)).context("cannot copy the binary")?;
    for file in licenses::FILES {
        fs::copy(prefix.join(package::DOCUMENTS).join(file), dist.join(format!("{name}.{file}")))
            .with_context(|| format!("cannot copy {file}"))?;
    }
    let mut pip = program(&arguments.python);
    pip.args(["-m", "pip", "wheel", "--quiet", "--disable-pip-version-check", "--no-deps"]);
    run("Python wheel", pip.arg("--wheel-dir").arg(&dist).arg(root().join("sdk/python")))?;
    package::write_checksums()
}
