//! [`Tally`]: commands and errors, counted for `INFO`. Nodes count their clients', leaders those of scripts.

use std::collections::BTreeMap;

use synod_base::{DecodeError, Decoder, Encoder, Wire, wire};

use crate::commands::{self, Spec, shown};

/// See the module's text.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Tally {
    /// By their ids.
    commands: BTreeMap<usize, Calls>,
    /// By their codes.
    errors: BTreeMap<String, u64>,
}

/// Of one command.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Calls {
    /// It has run so often.
    pub run: u64,
    /// And has then failed so often.
    pub failed: u64,
    /// It was not let run.
    pub refused: u64,
    /// For so long clients have waited for it.
    pub micros: u64,
}

impl Tally {
    /// What is counted of this one.
    pub fn of(&mut self, spec: &Spec) -> &mut Calls {
        self.commands.entry(spec.id).or_default()
    }

    /// An error that begins with these words.
    pub fn on_error(&mut self, words: &[u8]) {
        let is_end = |byte: &u8| !byte.is_ascii_alphanumeric() && *byte != b'_';
        let code = shown(words.split(is_end).next().unwrap_or_default());
        let has_room = self.errors.len() < MAX_CODES || self.errors.contains_key(&code);
        *self.errors.entry(if has_room { code } else { "OTHER".into() }).or_default() += 1;
    }

    /// Adds another's counts.
    pub fn add(&mut self, other: &Tally) {
        for (id, more) in &other.commands {
            let own = self.commands.entry(*id).or_default();
            (own.run, own.failed) = (own.run + more.run, own.failed + more.failed);
            (own.refused, own.micros) = (own.refused + more.refused, own.micros + more.micros);
        }
        for (code, more) in &other.errors {
            *self.errors.entry(code.clone()).or_default() += more;
        }
    }

    /// Of all codes.
    #[must_use]
    pub fn errors(&self) -> u64 {
        self.errors.values().sum()
    }

    /// The section `Commandstats`.
    #[must_use]
    pub fn command_lines(&self) -> String {
        let line = |(id, Calls { run, failed, refused, micros }): (&usize, &Calls)| {
            let (name, each) = (commands::all()[*id].name, *micros as f64 / *run.max(&1) as f64);
            let time = format!("usec={micros},usec_per_call={each:.2}");
            format!(
                "cmdstat_{name}:calls={run},{time},rejected_calls={refused},failed_calls={failed}\n"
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

wire!(struct Calls { run, failed, refused, micros });

/// Commands go by their names: another version has other ids.
impl Wire for Tally {
    fn put(&self, out: &mut Encoder) {
        let named = |(id, calls): (&usize, &Calls)| (commands::all()[*id].name.to_owned(), *calls);
        Vec::from_iter(self.commands.iter().map(named)).put(out);
        Vec::from_iter(self.errors.clone()).put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let known =
            |(name, calls): (String, _)| Some((commands::named(name.as_bytes())?.id, calls));
        let commands = Vec::take(input)?.into_iter().filter_map(known).collect();
        Ok(Tally { commands, errors: Vec::<(String, u64)>::take(input)?.into_iter().collect() })
    }
}

/// Scripts can make up any number.
const MAX_CODES: usize = 128;
