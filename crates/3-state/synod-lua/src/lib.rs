//! Lua scripts and functions as Redis 7.0 runs them, bounded in work and memory.
//!
//! [`Scripts`] keeps what is compiled, and runs it against a [`Host`]. The interpreter is stock Lua 5.1.
//! `meter` counts its work without a clock, `bytecode` makes costly instructions pay by size, and the files
//! in `lua/` build the read-only world that a script sees from Lua's own functions and from `libraries`.

mod bytecode;
mod call;
mod chains;
mod convert;
mod engine;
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
pub use scripts::Scripts;

/// What runs a script's commands. There is always at least one word.
pub trait Host {
    /// Runs a command. `None` ends the script at once, and it cannot catch that.
    fn call(&mut self, words: &[Bytes], protocol: Protocol) -> Option<Reply>;

    /// Whether the user may run this command; an error is raised in the script.
    fn may(&mut self, words: &[Bytes]) -> Result<bool, Reply>;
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
    /// As it was registered; it is found in any case.
    pub name: String,
    /// For people.
    pub description: Option<String>,
    /// What it declares.
    pub flags: Flags,
}

/// What `FUNCTION LOAD` has loaded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Library {
    /// From its first line.
    pub name: String,
    /// All of it, with that line.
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
    /// [`Host::call`] wanted it.
    ByHost,
    /// It passed a limit: the whole line of the error.
    Exceeded(&'static str),
}
