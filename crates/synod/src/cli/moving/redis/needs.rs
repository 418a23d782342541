//! [`Needs`]: tests whether a server allows the commands of the way back, without running them.

use synod_resp::Reply;

use super::{items, text};
use crate::cli::Failure;
use crate::cli::import::Connection;

pub struct Needs {
    /// The commands that are disabled, or that the user may not run.
    pub refused: Vec<&'static str>,
    /// Whether the server has answered for every command.
    pub is_complete: bool,
}

impl Needs {
    /// The server must be Redis 7 or newer.
    pub fn test(connection: &mut Connection) -> Result<Needs, Failure> {
        let user = text(&connection.call(&["ACL", "WHOAMI"])?);
        let mut needs = Needs { refused: Vec::new(), is_complete: true };
        for (command, arguments) in COMMANDS {
            let words = Vec::from_iter(command.split(' ').chain(arguments.split_whitespace()));
            if is_disabled(connection, words[0])? {
                needs.refused.push(command);
                continue;
            }
            match connection.call(&[&["ACL", "DRYRUN", &user][..], &words].concat())? {
                Reply::Status(_) => {}
                Reply::Bulk(_) => needs.refused.push(command),
                _ => needs.is_complete = false,
            }
        }
        Ok(needs)
    }
}

/// Whether the server says that it has no such command, as it does after `rename-command`.
pub fn is_disabled(connection: &mut Connection, name: &str) -> Result<bool, Failure> {
    let reply = connection.call(&["COMMAND", "INFO", name])?;
    Ok(matches!(items(&reply), [Reply::Nil | Reply::NilArray]))
}

/// What `back` and `finish` run for any data, each with arguments of the right number.
const COMMANDS: [(&str, &str); 15] = [
    ("CLIENT KILL", "ID 1"),
    ("CLIENT LIST", ""),
    ("CLIENT SETNAME", "name"),
    ("CONFIG GET", "name"),
    ("CONFIG SET", "name value"),
    ("EVAL", "script 0"),
    ("EXEC", ""),
    ("FUNCTION LIST", ""),
    ("MULTI", ""),
    ("PSYNC", "? -1"),
    ("RESTORE", "key 0 value"),
    ("SCAN", "0"),
    ("SET", "key value"),
    ("TIME", ""),
    ("UNLINK", "key"),
];
