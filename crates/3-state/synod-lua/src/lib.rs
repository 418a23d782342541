//! Lua scripts and functions as Valkey 9 runs them, with limits on work and memory.
//!
//! [`Scripts`] caches compiled code and runs it against a [`Host`]. The interpreter is stock Lua 5.1.
//! `meter` counts work without a clock, `bytecode` charges expensive instructions by operand size, and the
//! files in `lua/` build the read-only sandbox from Lua's own functions and from `libraries`.

mod bytecode;
mod call;
mod chains;
mod convert;
mod engine;
mod error;
mod failure;
mod header;
mod libraries;
mod meter;
mod scripts;
#[cfg(test)]
mod tests;
mod watchdog;

use bytes::Bytes;
use sha1::{Digest, Sha1};
use synod_resp::{Protocol, Reply};

pub use header::Flags;
pub use meter::Limits;
pub use scripts::Scripts;

/// Executes a script's commands. `words` is never empty.
pub trait Host {
    /// Runs a command. `None` ends the script at once, and it cannot catch that.
    fn call(&mut self, words: &[Bytes], protocol: Protocol) -> Option<Reply>;

    /// Whether the user may run this command; an error is raised in the script.
    fn is_permitted(&mut self, words: &[Bytes]) -> Result<bool, Reply>;
}

/// A script's name: its SHA-1 in lower-case hex.
pub type Sha = [u8; 40];

/// The name of this script.
#[must_use]
pub fn sha1(body: &[u8]) -> Sha {
    let digest = Sha1::digest(body);
    std::array::from_fn(|at| {
        let digit = if at % 2 == 0 { digest[at / 2] >> 4 } else { digest[at / 2] & 15 };
        b"0123456789abcdef"[usize::from(digit)]
    })
}

/// What a library has registered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Function {
    /// As registered. Lookup ignores case.
    pub name: String,
    pub description: Option<String>,
    pub flags: Flags,
}

/// What `FUNCTION LOAD` has loaded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Library {
    /// From its first line.
    pub name: String,
    /// The source, including the `#!` line.
    pub code: Bytes,
    /// In the order of their registration.
    pub functions: Vec<Function>,
}

/// What is to be run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Entry<'a> {
    /// A compiled script.
    Script(&'a Sha),
    /// A function of any library.
    Function(&'a [u8]),
}

/// Why a script was cut short. The caller undoes its commands.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Halt {
    /// [`Host::call`] returned `None`.
    ByHost,
    /// A limit was exceeded; holds the error reply.
    Exceeded(&'static str),
}
