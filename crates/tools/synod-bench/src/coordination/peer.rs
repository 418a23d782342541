//! The recipes of etcd's Go client, as a program.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::work_dir::{WorkDir, root, target};

/// The built program.
pub struct Peer(PathBuf);

impl Peer {
    /// Builds it with the packages that `.ci/install bench` has fetched; `None` if they are not there.
    pub fn build(work: &WorkDir) -> Option<Peer> {
        let clients = target().join("clients/go");
        let program = work.fresh("go").ok()?.join("recipes");
        let mut build = Command::new(clients.join("bin/go"));
        build.current_dir(root().join("crates/synod/tests/clients/go")).env("GOPATH", &clients);
        build.env("GOPROXY", "off").env("CGO_ENABLED", "0");
        build.args(["build", "-modcacherw", "-buildvcs=false", "-o"]).arg(&program).arg("./bench");
        build.status().is_ok_and(|status| status.success()).then_some(Peer(program))
    }

    /// How often a second it does this.
    pub fn run(&self, load: &str, endpoint: SocketAddr, clients: u32, seconds: f64) -> Result<f64> {
        let mut command = Command::new(&self.0);
        command.args([&endpoint.to_string(), load, &clients.to_string(), &seconds.to_string()]);
        let output = command.output()?;
        if !output.status.success() {
            bail!("the recipes on etcd: {}", String::from_utf8_lossy(&output.stderr));
        }
        let count: f64 = String::from_utf8(output.stdout)?.trim().parse().context("a number")?;
        Ok(count / seconds)
    }
}
