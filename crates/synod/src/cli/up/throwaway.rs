//! `synod up -- COMMAND`: runs a command against a node that exists only for it.
//!
//! The node is a child process in a process group of its own, so it outlives a Ctrl-C and serves the
//! command's cleanup. At the end this process kills it and removes its data. If this process is killed first,
//! the node sees the end of its standard input, stops, and removes the data itself.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{BufRead, BufReader, ErrorKind};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};

use synod::server::protocol::Settings;
use synod_server::settings::{S3_ACCESS_KEY, S3_SECRET_KEY};
use tempfile::TempDir;

use super::children::server_command;
use super::protocols::listeners;
use super::signal_relay;
use super::variables::{Addresses, REMOVED, RootKey, variables};
use crate::cli::Outcome;
use crate::cli::child::code_of;
use crate::cli::failure::Failure;

/// Ends with the exit code of the command, whose first word is the program.
pub fn run(words: &[OsString], client_port: u16, settings: &Settings) -> Outcome {
    let mut node = ThrowawayNode::start(client_port, settings)?;
    let addresses = node.wait_until_ready()?;
    let mut regions = ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter();
    let region = regions.find_map(|name| std::env::var(name).ok().filter(|text| !text.is_empty()));
    let mut command = Command::new(&words[0]);
    for name in REMOVED {
        command.env_remove(name);
    }
    command.envs(variables(&addresses, root_key(settings).as_ref(), region.as_deref()));
    let code = match signal_relay::run(command.args(&words[1..])) {
        Ok(status) => code_of(status),
        Err(error) => {
            eprintln!("synod: cannot run `{}`: {error}", words[0].display());
            if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE }
        }
    };
    if let Some(status) = node.child.try_wait()? {
        eprintln!("synod: the node exited before the command ({status})");
    }
    if code == 0 { Ok(()) } else { Err(Failure::Code(code)) }
}

fn root_key(settings: &Settings) -> Option<RootKey> {
    let (id, secret) = settings.value(&S3_ACCESS_KEY).zip(settings.value(&S3_SECRET_KEY))?;
    Some(RootKey { id, password: synod_server::password_of_secret(&secret).to_owned(), secret })
}

/// Dropping it stops the node, and removes its data.
struct ThrowawayNode {
    child: Child,
    data: TempDir,
}

impl ThrowawayNode {
    fn start(client_port: u16, settings: &Settings) -> Result<Self, Failure> {
        let data = TempDir::with_prefix("synod-").map_err(|error| {
            Failure::Failed(format!("cannot create the node's directory: {error}; set TMPDIR"))
        })?;
        let (mut command, flags) = server_command(settings)?;
        command.args(flags).arg("--data").arg(data.path()).arg("--remove-data-at-exit");
        command.arg(format!("--listen-client=127.0.0.1:{client_port}"));
        // A port from the user's environment would keep two commands from running at once.
        command.arg("--listen-peer=127.0.0.1:0").env_remove("SYNOD_LISTEN_METRICS");
        command.env_remove("SYNOD_JOIN_TOKEN").env_remove("SYNOD_AUDIT_LOG");
        let child = command.process_group(0).spawn();
        let child = child.map_err(|why| Failure::Failed(format!("cannot start a node: {why}")))?;
        Ok(ThrowawayNode { child, data })
    }

    /// The node prints that it is ready, and then a line for each further port.
    fn wait_until_ready(&mut self) -> Result<Addresses, Failure> {
        let output = BufReader::new(self.child.stdout.take().expect("its output is piped"));
        let (mut client, mut protocols) = (None, BTreeMap::new());
        for line in output.lines() {
            let line = line?;
            let Some((what, address)) = line.rsplit_once(" at ") else { continue };
            let Ok(address) = address.parse::<SocketAddr>() else { continue };
            match listeners().find(|(listener, _)| what.ends_with(listener.name)) {
                Some((_, port)) => _ = protocols.insert(port.flag, address),
                None if what.contains(" ready") => client = Some(address),
                None => {}
            }
            if let Some(client) = client.filter(|_| protocols.len() == listeners().count()) {
                return Ok(Addresses { client, protocols });
            }
        }
        let why = "the node failed to start, so the command was not run; see the messages above";
        Err(Failure::Failed(why.into()))
    }

    fn stop(&mut self) -> std::io::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        match std::fs::remove_dir_all(&self.data) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

impl Drop for ThrowawayNode {
    fn drop(&mut self) {
        if let Err(error) = self.stop() {
            eprintln!("synod: cannot remove the node in {}: {error}", self.data.path().display());
        }
    }
}

/// The exit codes of shells.
const NOT_FOUND: u8 = 127;
const NOT_EXECUTABLE: u8 = 126;
