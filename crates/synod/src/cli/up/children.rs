//! The processes of a local cluster: started, waited for, stopped in order.
//!
//! Each child holds the end of a pipe as its standard input and stops when that ends, so no child
//! outlives this process, however it dies. A child that dies alone does not end the others: that a
//! cluster goes on without it is the point.

use std::borrow::Cow;
use std::ffi::OsString;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::time::Duration;

use synod::server::protocol::Settings;
use synod_server::settings::S3_SECRET_KEY;
use tokio::sync::mpsc;

use super::NodePlan;
use crate::cli::Outcome;
use crate::cli::connect::block_on;
use crate::cli::failure::Failure;
use crate::cli::signals::{self, StopSignals};
use crate::cli::{systemd, threads};

/// A child that has not stopped by then is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The nodes' processes. Dropping them kills those that still run.
pub struct Children {
    nodes: Vec<NodeProcess>,
    /// What they print: that they are ready, and which further ports they have.
    lines: mpsc::UnboundedReceiver<String>,
}

struct NodeProcess {
    name: String,
    client: String,
    child: Child,
    /// Dropped, it tells the child to stop.
    stdin: Option<ChildStdin>,
    /// To start it by hand again.
    command_line: String,
    ended: Option<ExitStatus>,
}

impl Children {
    /// Starts one process for each node, each with these arguments, too.
    pub fn start(plan: &[NodePlan]) -> Result<Self, Failure> {
        // A node prints one line, and one more per listener.
        let (sender, lines) = mpsc::unbounded_channel();
        let mut children = Children { nodes: Vec::new(), lines };
        let cluster: Vec<String> =
            plan.iter().map(|node| format!("{}={}", node.name, node.peer_url)).collect();
        for node in plan {
            let mut process = NodeProcess::start(node, &cluster.join(","))?;
            let stdout = process.child.stdout.take();
            children.nodes.push(process);
            let sender = sender.clone();
            threads::start(move || {
                for line in stdout.map(BufReader::new).into_iter().flat_map(BufRead::lines) {
                    // The other side may be stopping already.
                    drop(line.map(|line| sender.send(line)));
                }
            })?;
        }
        Ok(children)
    }

    /// Says when all serve, then waits for Ctrl-C or for the last child to end.
    pub fn supervise(mut self) -> Outcome {
        block_on(async move {
            let mut stop = StopSignals::listen()?;
            let mut child_ended = signals::children()?;
            let (mut waiting, mut ports) = (self.nodes.len(), Vec::new());
            loop {
                // Before waiting: one may have ended before the signal was listened to.
                self.note_ended(waiting > 0)?;
                tokio::select! {
                    () = stop.next() => break,
                    _ = child_ended.recv() => {}
                    Some(line) = self.lines.recv() => {
                        if line.contains(" ready") {
                            waiting -= 1;
                            if waiting == 0 {
                                self.announce()?;
                                systemd::notify_ready();
                            }
                        } else {
                            ports.push(line);
                        }
                    }
                }
                if waiting == 0 {
                    // Who has waited for the word `ready` may read no further.
                    ports.drain(..).for_each(|line| drop(writeln!(std::io::stdout(), "{line}")));
                }
            }
            self.stop(&mut stop).await
        })
    }

    fn announce(&self) -> std::io::Result<()> {
        let mut out = std::io::stdout().lock();
        for node in &self.nodes {
            writeln!(out, "{} at {} pid {}", node.name, node.client, node.child.id())?;
        }
        let clients: Vec<&str> = self.nodes.iter().map(|node| node.client.as_str()).collect();
        writeln!(out, "synod ready: {} nodes, clients at {}", self.nodes.len(), clients.join(","))?;
        out.flush()
    }

    /// Says which children have ended; fails if that was too early, or the last.
    fn note_ended(&mut self, starting: bool) -> Outcome {
        for node in self.nodes.iter_mut().filter(|node| node.ended.is_none()) {
            let Some(status) = node.child.try_wait()? else { continue };
            node.ended = Some(status);
            if starting {
                let why = format!(
                    "node {} failed to start ({status}); see the messages above",
                    node.name
                );
                return Err(Failure::Failed(why));
            }
            eprintln!(
                "synod: node {} exited ({status}); the other nodes keep running; restart it \
                 with: {}",
                node.name, node.command_line
            );
        }
        if self.nodes.iter().all(|node| node.ended.is_some()) {
            return Err(Failure::Failed("all nodes have exited; see the messages above".into()));
        }
        Ok(())
    }

    /// Lets every child stop in order; kills those that do not, or all at a second Ctrl-C.
    async fn stop(&mut self, again: &mut StopSignals) -> Outcome {
        let mut child_ended = signals::children()?;
        for node in &mut self.nodes {
            node.stdin = None;
        }
        let deadline = tokio::time::Instant::now() + STOP_TIMEOUT;
        loop {
            let mut running = 0;
            for node in self.nodes.iter_mut().filter(|node| node.ended.is_none()) {
                node.ended = node.child.try_wait()?;
                running += u32::from(node.ended.is_none());
            }
            if running == 0 {
                return Ok(());
            }
            tokio::select! {
                _ = child_ended.recv() => {}
                () = again.next() => break,
                () = tokio::time::sleep_until(deadline) => break,
            }
        }
        Err(Failure::Failed("some nodes did not stop in time and were killed".into()))
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.ended.is_none()) {
            // Our own children; one may have ended just now.
            drop(node.child.kill());
            drop(node.child.wait());
        }
    }
}

impl NodeProcess {
    fn start(node: &NodePlan, initial_cluster: &str) -> Result<Self, Failure> {
        let data = node.data.to_string_lossy().into_owned();
        let arguments = [
            "--name",
            &node.name,
            "--data",
            &data,
            "--listen-client",
            &node.client,
            "--listen-peer",
            &node.peer,
            "--initial-cluster",
            initial_cluster,
            "--skip-taken-ports",
        ];
        let (mut command, more) = server_command(&node.settings)?;
        let mut child = command.args(arguments).args(&more).spawn().map_err(|error| {
            Failure::Failed(format!("cannot start {}: {error}", command.get_program().display()))
        })?;
        Ok(NodeProcess {
            name: node.name.clone(),
            client: node.client.clone(),
            stdin: child.stdin.take(),
            child,
            command_line: ["synod", "server"]
                .into_iter()
                .chain(arguments)
                .map(Cow::Borrowed)
                .chain(more.iter().map(|argument| argument.to_string_lossy()))
                .collect::<Vec<_>>()
                .join(" "),
            ended: None,
        })
    }
}

/// `synod server` as a child that stops with this process, and the flags that give it these settings.
pub fn server_command(settings: &Settings) -> std::io::Result<(Command, Vec<OsString>)> {
    let mut flags = synod_server::flags::arguments(settings);
    // Other users of the machine can read a process's arguments.
    flags.retain(|word| !word.as_encoded_bytes().starts_with(b"--s3-secret-key="));
    let secret = S3_SECRET_KEY.untyped().env.zip(settings.value(&S3_SECRET_KEY));
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(["server", "--stop-with-stdin"])
        .envs(secret)
        // This process reports readiness, once all nodes are ready.
        .env_remove(systemd::NOTIFY_SOCKET)
        // The nodes share this terminal, so administrative changes are not printed by default.
        .env("SYNOD_LOG", std::env::var_os("SYNOD_LOG").unwrap_or_else(|| "warn".into()))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    Ok((command, flags))
}
