//! Tells an operator what the strict sandbox guarantees on this machine.

use std::io;
use std::path::PathBuf;

use super::plan::shareable_temporary_directories;
use super::{Support, is_open, support};
use crate::input::Confinement;

/// What a worker guarantees about the commands of jobs.
#[derive(Debug)]
pub struct Promise {
    /// Whether the machine has everything that the sandbox can use.
    pub is_full: bool,
    /// Completes the sentence "The commands of jobs ..". Further sentences may follow.
    pub text: String,
}

impl Confinement {
    /// `None` if the sandbox is turned off, or is open because all clients are administrators. The first
    /// call starts a process and waits for it.
    pub fn promise(&self) -> io::Result<Option<Promise>> {
        if self.sandbox.is_none_or(|options| is_open(self, options)) {
            return Ok(None);
        }
        match support(true) {
            Ok(support) => Ok(Some(describe(self, support))),
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                let text = "are refused, because the sandbox needs Landlock (Linux 6.2 or later).";
                Ok(Some(Promise { is_full: false, text: text.into() }))
            }
            Err(error) => Err(error),
        }
    }
}

pub(super) fn describe(confinement: &Confinement, support: Support) -> Promise {
    let is_listed = confinement.directories.is_some();
    let is_shared = !support.has_namespaces;
    let summary = match (is_shared, is_listed) {
        (false, true) => {
            "are isolated: they see only their own files and processes, installed programs and \
             --job-directories."
        }
        (false, false) => {
            "are isolated from other processes and from Synod's keys and data. Without \
             --job-directories, they can use all other files and sockets of the account."
        }
        (true, _) => {
            "run without namespaces. They cannot read or write Synod's keys and data. They share \
             /tmp with the account, see all command lines, and can change the modes of its files."
        }
    };
    let lacks_tmp = !shareable_temporary_directories(confinement).contains(&PathBuf::from("/tmp"));
    let gaps = [
        (is_shared && !is_listed, "They can use all other files and sockets of the account."),
        (
            is_shared && is_listed && !support.can_limit_sockets,
            "Before Linux 7.1, they can use the account's Unix sockets.",
        ),
        (
            is_listed && !support.has_scopes,
            "Before Linux 6.12, they can use abstract Unix sockets.",
        ),
        (
            is_shared && !support.has_scopes,
            "Before Linux 6.12, they can signal the account's processes, including Synod.",
        ),
        (
            is_shared && lacks_tmp,
            "They cannot create files in /tmp, as mrjob and Java do, while Synod's files are there.",
        ),
    ];
    let mut sentences = vec![summary];
    sentences.extend(gaps.iter().filter(|(applies, _)| *applies).map(|(_, gap)| *gap));
    Promise { is_full: !is_shared && sentences.len() == 1, text: sentences.join(" ") }
}
