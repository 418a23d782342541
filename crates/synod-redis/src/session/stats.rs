//! [`Stats`]: the commands of this node's clients and their errors, for `INFO`. What scripts call is not counted.

use std::collections::BTreeMap;

use synod_resp::commands::{self, Spec, shown};
use synod_resp::number;

#[derive(Default)]
pub(crate) struct Stats {
    /// By the id of a command: calls, refusals, failures.
    commands: BTreeMap<usize, [u64; 3]>,
    /// By their codes.
    errors: BTreeMap<String, u64>,
    pub failed: u64,
}

impl Stats {
    pub fn on_replies(&mut self, specs: &[&Spec], mut replies: &[u8]) {
        for (spec, number) in specs.iter().zip(1..) {
            let (counts, has_failed) =
                (self.commands.entry(spec.id).or_default(), replies.starts_with(b"-"));
            counts[0] += 1;
            if has_failed {
                counts[2] += 1;
                self.on_refused(None, replies);
            }
            if number < specs.len() {
                replies = &replies[reply_length(replies)..];
            }
        }
    }

    pub fn on_refused(&mut self, spec: Option<&Spec>, error: &[u8]) {
        spec.iter().for_each(|spec| self.commands.entry(spec.id).or_default()[1] += 1);
        self.failed += 1;
        let is_end = |byte: &u8| !byte.is_ascii_alphanumeric() && *byte != b'_';
        let code = shown(error[1..].split(is_end).next().unwrap_or_default());
        if self.errors.len() < MAX_CODES || self.errors.contains_key(&code) {
            *self.errors.entry(code).or_default() += 1;
        }
    }

    pub fn command_lines(&self) -> String {
        let line = |(id, [calls, refused, failed]): (&usize, &[u64; 3])| {
            let name = commands::all()[*id].name;
            format!("cmdstat_{name}:calls={calls},rejected_calls={refused},failed_calls={failed}\n")
        };
        self.commands.iter().map(line).collect()
    }

    pub fn error_lines(&self) -> String {
        self.errors
            .iter()
            .map(|(code, count)| format!("errorstat_{code}:count={count}\n"))
            .collect()
    }
}

/// Of the first of these replies, which a partition has encoded.
pub(super) fn reply_length(replies: &[u8]) -> usize {
    let (mut at, mut missing) = (0, 1);
    while missing > 0
        && let Some([mark, rest @ ..]) = replies.get(at..)
    {
        let line = rest.split(|byte| *byte == b'\r').next().unwrap_or_default();
        (at, missing) = (at + line.len() + 3, missing - 1);
        match (mark, number::int(line)) {
            (b'$' | b'=', Some(length @ 0..)) => at += length as usize + 2,
            (b'*' | b'~' | b'>', Some(count @ 0..)) => missing += count,
            (b'%', Some(count)) => missing += 2 * count,
            _ => {}
        }
    }
    at.min(replies.len())
}

/// Scripts can make up any number.
const MAX_CODES: usize = 128;
