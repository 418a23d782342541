//! `synod explain raft|paxos`. The run and its wording are in `synod-explain`.

use std::io::Write;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use synod_base::ConsensusProtocol;
use synod_explain::{DEFAULT_SEED, Fault, Scenario, Value};

use super::Outcome;
use super::failure::Failure;

/// Show step by step how Raft or Paxos agrees on a value (no server needed)
#[derive(Args, Debug)]
#[command(
    after_help = "This runs Synod's real consensus code on three nodes and a virtual network.

Examples:
  synod explain raft                       propose \"hello world\" and print each step
  synod explain paxos --fault crash        the leader crashes with the value in flight
  synod explain raft --html raft.html      a sequence diagram to step through in a browser"
)]
pub struct Explain {
    /// Consensus protocol: raft or paxos
    protocol: ConsensusProtocol,
    /// Selects the timeouts and delays; the same seed gives the same run
    #[arg(long, value_name = "N", default_value_t = DEFAULT_SEED)]
    seed: u64,
    /// What goes wrong during the run
    #[arg(long, value_enum)]
    fault: Option<FaultName>,
    /// Value to propose, of 1 to 40 characters
    #[arg(long, value_name = "TEXT", default_value = "hello world")]
    value: Value,
    /// Add a fourth node that receives the log but does not vote
    #[arg(long, visible_alias = "learner")]
    observer: bool,
    /// Write a self-contained HTML page to this file instead of printing the steps
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FaultName {
    /// The leader crashes with the value in flight, and restarts from its disk
    Crash,
    /// The leader is cut off, and its value is overwritten after the network heals
    Partition,
    /// Two nodes campaign at once
    Duel,
}

impl Explain {
    pub fn run(self) -> Outcome {
        let Explain { protocol, seed, fault, value, observer: has_observer, html } = self;
        let fault = fault.map(|name| match name {
            FaultName::Crash => Fault::Crash,
            FaultName::Partition => Fault::Partition,
            FaultName::Duel => Fault::Duel,
        });
        let trace = synod_explain::run(&Scenario { protocol, seed, fault, value, has_observer });
        let Some(path) = html else {
            return Ok(write!(std::io::stdout(), "{}", synod_explain::to_text(&trace))?);
        };
        std::fs::write(&path, synod_explain::to_html(&trace)).map_err(|error| {
            let path = path.display();
            Failure::Failed(format!("cannot write {path}: {error}; give --html another file"))
        })?;
        Ok(writeln!(std::io::stdout(), "Wrote {}. Open it in a browser.", path.display())?)
    }
}
