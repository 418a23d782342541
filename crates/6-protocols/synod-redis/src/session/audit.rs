//! Reports denied and administrative commands to the audit log. Of their arguments, only names are passed.

use bytes::Bytes;
use synod_client::audit::{Change, Outcome, denied};
use synod_resp::commands::Spec;

/// A command that was refused before it ran.
pub(super) fn on_denied(spec: &Spec, words: &[Bytes], reason: &str) {
    let mut names = Vec::from_iter(spec.keys_in(words).take(MAX_NAMES));
    if names.is_empty() && (spec.name.ends_with("publish") || spec.name.ends_with("subscribe")) {
        names.extend(words.get(1));
    }
    denied(spec.name, &join(&names), reason);
}

/// Scripts and the server's own commands are denied while they run.
pub(super) fn on_error(spec: &Spec, error: &[u8]) {
    if error.starts_with(b"NOPERM") {
        denied(spec.name, b"", "NOPERM");
    }
}

/// `None` unless the command is administrative. The node's handle reports the steps of `ACL`.
pub(super) fn begin(spec: &Spec, words: &[Bytes], db: u32) -> Option<Change> {
    let object = match spec.name {
        "flushdb" => db.to_string().into_bytes(),
        "swapdb" => join(&Vec::from_iter(&words[1..])),
        "config|set" => join(&Vec::from_iter(words[2..].iter().step_by(2).take(MAX_NAMES))),
        "function|delete" | "client|kill" | "client|pause" | "client|unpause" => {
            join(&Vec::from_iter(words[2..].iter().take(MAX_NAMES)))
        }
        "flushall" | "script|flush" | "function|flush" | "function|load" => Vec::new(),
        "save" | "bgsave" | "sync" | "monitor" => Vec::new(),
        "synod.move|status" | "synod.move|changes" | "synod.move|help" => return None,
        name if name.starts_with("synod.move|") => Vec::new(),
        _ => return None,
    };
    Some(Change::begin(spec.name, &object))
}

/// Takes only the code of an error, because its text may quote an argument.
pub(super) fn finish(change: Change, reply: &[u8]) {
    match reply.split(u8::is_ascii_whitespace).next().unwrap_or_default() {
        b"+QUEUED" => change.finish(Outcome::Unknown, &"queued in a transaction"),
        b"-UNKNOWN" => change.finish(Outcome::Unknown, &"UNKNOWN"),
        [b'-', code @ ..] => change.finish(Outcome::Failed, &code.escape_ascii()),
        _ => change.succeed(),
    }
}

fn join(names: &[&Bytes]) -> Vec<u8> {
    Vec::from_iter(names.iter().map(|name| &name[..name.len().min(MAX_NAME_BYTES)])).join(&b' ')
}

const MAX_NAMES: usize = 8;
const MAX_NAME_BYTES: usize = 1024;
