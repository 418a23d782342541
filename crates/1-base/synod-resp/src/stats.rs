//! Statistics for `INFO`. Nodes count their clients' commands, and leaders those of scripts.

use std::collections::BTreeMap;

use synod_base::{DecodeError, Decoder, Encoder, Wire, wire};

use crate::commands::{self, Spec, printable};

/// Call and error counters.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct CommandStats {
    /// Keyed by `Spec::id`.
    commands: BTreeMap<usize, CallStats>,
    /// Keyed by error code.
    errors: BTreeMap<String, u64>,
}

/// The counters of one command.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct CallStats {
    /// Executions, including failed ones.
    pub run: u64,
    /// Executions that returned an error.
    pub failed: u64,
    /// Calls rejected before execution.
    pub rejected: u64,
    /// The total latency seen by clients.
    pub micros: u64,
}

impl CommandStats {
    /// The counters of this command.
    pub fn of(&mut self, spec: &Spec) -> &mut CallStats {
        self.commands.entry(spec.id).or_default()
    }

    /// Counts an error reply under its first word.
    pub fn on_error(&mut self, words: &[u8]) {
        let is_end = |byte: &u8| !byte.is_ascii_alphanumeric() && *byte != b'_';
        let code = printable(words.split(is_end).next().unwrap_or_default());
        let has_room = self.errors.len() < MAX_CODES || self.errors.contains_key(&code);
        *self.errors.entry(if has_room { code } else { "OTHER".into() }).or_default() += 1;
    }

    /// Adds another's counts.
    pub fn add(&mut self, other: &CommandStats) {
        for (id, more) in &other.commands {
            let own = self.commands.entry(*id).or_default();
            (own.run, own.failed) = (own.run + more.run, own.failed + more.failed);
            (own.rejected, own.micros) = (own.rejected + more.rejected, own.micros + more.micros);
        }
        for (code, more) in &other.errors {
            *self.errors.entry(code.clone()).or_default() += more;
        }
    }

    /// The total number of error replies.
    #[must_use]
    pub fn errors(&self) -> u64 {
        self.errors.values().sum()
    }

    /// The section `Commandstats`.
    #[must_use]
    pub fn command_lines(&self) -> String {
        let line = |(id, CallStats { run, failed, rejected, micros }): (&usize, &CallStats)| {
            let (name, each) = (commands::all()[*id].name, *micros as f64 / *run.max(&1) as f64);
            let time = format!("usec={micros},usec_per_call={each:.2}");
            format!(
                "cmdstat_{name}:calls={run},{time},rejected_calls={rejected},failed_calls={failed}\n"
            )
        };
        self.commands.iter().map(line).collect()
    }

    /// The section `Errorstats`.
    #[must_use]
    pub fn error_lines(&self) -> String {
        self.errors
            .iter()
            .map(|(code, count)| format!("errorstat_{code}:count={count}\n"))
            .collect()
    }
}

wire!(struct CallStats { run, failed, rejected, micros });

/// Commands go by their names: another version has other ids.
impl Wire for CommandStats {
    fn put(&self, out: &mut Encoder) {
        let named =
            |(id, calls): (&usize, &CallStats)| (commands::all()[*id].name.to_owned(), *calls);
        Vec::from_iter(self.commands.iter().map(named)).put(out);
        Vec::from_iter(self.errors.clone()).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let known =
            |(name, calls): (String, _)| Some((commands::named(name.as_bytes())?.id, calls));
        let commands = Vec::take(input)?.into_iter().filter_map(known).collect();
        Ok(CommandStats {
            commands,
            errors: Vec::<(String, u64)>::take(input)?.into_iter().collect(),
        })
    }
}

/// Scripts can invent any number of error codes.
const MAX_CODES: usize = 128;
