//! Copies users with their password hashes, from an ACL file or a server. Each replaces the target's user of
//! that name, except for `root`, who administers a Synod and shows no password there.
//!
//! The rules of a team's user are for that team's Redis, so such a user is neither copied nor replaced.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::acl::User;

use super::{Connection, Failure, Outcome, shown};

/// A user's name and rules.
type Line = (String, Vec<Bytes>);

/// Copies all users of a server, and returns how many.
pub fn copy(from: &mut Connection, to: &mut Connection) -> Result<u64, Failure> {
    write(list(from)?, to)
}

/// Fails if [`copy`] could not read the users, or would replace a team's. It changes nothing.
pub fn check(from: &mut Connection, to: &mut Connection) -> Outcome {
    protect_teams(&list(from)?, to)
}

/// The names of the users whose rules are for a team's Redis. It is empty for a login that may not list
/// users, which Synod does not allow to change them either.
pub fn of_teams(server: &mut Connection) -> Result<Vec<String>, Failure> {
    let users = match server.call(&["ACL", "LIST"])? {
        Reply::Error(why) if why.starts_with(b"NOPERM") => Vec::new(),
        reply => parse_list(server, &reply)?,
    };
    Ok(users.into_iter().filter(|(_, rules)| has_team(rules)).map(|(name, _)| name).collect())
}

fn list(server: &mut Connection) -> Result<Vec<Line>, Failure> {
    let reply = server.call(&["ACL", "LIST"])?;
    parse_list(server, &reply)
}

fn parse_list(from: &Connection, reply: &Reply) -> Result<Vec<Line>, Failure> {
    let Reply::Array(lines) = reply else { return Err(from.unexpected("ACL LIST", reply)) };
    let mut users = Vec::new();
    for line in lines {
        let Reply::Bulk(line) = line else { return Err(from.unexpected("ACL LIST", line)) };
        users.push(
            User::split_line(line)
                .map_err(|why| from.failure(format!("listed an invalid user: {why}")))?,
        );
    }
    Ok(users)
}

/// Like [`copy`], for a file or `-`. Nothing is written unless all its lines are valid.
pub fn copy_file(path: &Path, to: &mut Connection) -> Result<u64, Failure> {
    // The path is not shown, because it may be a mistyped URL with a password.
    let refuse = |why: String| Failure::Failed(format!("cannot import the ACL file: {why}"));
    let mut text = Vec::new();
    let read = match path == Path::new("-") {
        true => io::stdin().take(MAX_FILE_BYTES).read_to_end(&mut text),
        false => File::open(path).and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut text)),
    };
    if read.map_err(|error| refuse(error.to_string()))? as u64 == MAX_FILE_BYTES {
        return Err(refuse(format!("it must be smaller than {MAX_FILE_BYTES} bytes")));
    }
    let mut users: Vec<Line> = Vec::new();
    for (index, line) in text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).enumerate() {
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        let invalid =
            |why: String| refuse(format!("line {}: {}", index + 1, shown(why.as_bytes())));
        let user = User::split_line(line).map_err(invalid)?;
        if !has_team(&user.1) {
            User::from_line(line).map_err(invalid)?;
        }
        if users.iter().any(|other| other.0 == user.0) {
            return Err(invalid(format!("the user {} is defined twice", user.0)));
        }
        users.push(user);
    }
    write(users, to)
}

fn has_team(rules: &[Bytes]) -> bool {
    rules.iter().any(|rule| rule.starts_with(b"team="))
}

/// A user who replaced a team's would get that team's keys, and lock its applications out.
fn protect_teams(users: &[Line], to: &mut Connection) -> Outcome {
    let mut taken = of_teams(to)?;
    taken.retain(|member| users.iter().any(|(name, rules)| name == member && !has_team(rules)));
    if taken.is_empty() {
        return Ok(());
    }
    Err(to.failure(format!(
        "has users of teams that the copy would replace: {}; no user was copied, so rename them \
         in the source and try again",
        shown(taken.join(", ").as_bytes())
    )))
}

fn write(mut users: Vec<Line>, to: &mut Connection) -> Result<u64, Failure> {
    protect_teams(&users, to)?;
    // The connection's own user may lose the right to go on.
    let own = to.call(&["ACL", "WHOAMI"])?;
    if let Some(at) = users.iter().position(|user| Reply::bulk(&user.0) == own) {
        users[at..].rotate_left(1);
    }
    let (mut count, mut refused) = (0, Vec::new());
    for (name, rules) in users {
        let has =
            |wanted: &str| rules.iter().any(|rule| rule.eq_ignore_ascii_case(wanted.as_bytes()));
        let has_password = rules.iter().any(|rule| matches!(rule.first(), Some(b'#' | b'>')));
        let label = shown(name.as_bytes());
        if has_team(&rules) {
            eprintln!("note: the user {label} has rules for a team's Redis, and is not copied");
            continue;
        } else if name == "root" && has_root(to)? {
            eprintln!(
                "note: the target has its own user root, so that of the source is not copied"
            );
            continue;
        } else if name == "default" && has("on") && has("nopass") && !is_open(to)? {
            eprintln!(
                "note: the user default has no password, and is not copied to a target that needs one"
            );
            continue;
        } else if has("on") && !has("nopass") && !has_password {
            eprintln!(
                "note: the source shows no password for the user {label}; set one with ACL SETUSER"
            );
        }
        if !has("resetchannels")
            && !has("allchannels")
            && !rules.iter().any(|rule| rule.contains(&b'&'))
        {
            eprintln!(
                "note: the user {label} has no rule for channels, and gets none as in Redis 7"
            );
        }
        // The second rule keeps Synod from granting channels with keys.
        let head = ["ACL", "SETUSER", name.as_str(), "reset", "resetchannels"].map(str::as_bytes);
        let mut words = head.to_vec();
        words.extend(rules.iter().map(|rule| &rule[..]));
        match to.call(&words)? {
            Reply::Error(why) => refused.push(format!("{label} ({})", shown(&why))),
            _ => count += 1,
        }
    }
    match refused.is_empty() {
        true => Ok(count),
        false => Err(to.failure(format!("took {count} users, and refused {}", refused.join(", ")))),
    }
}

fn has_root(server: &mut Connection) -> Result<bool, Failure> {
    Ok(matches!(server.call(&["ACL", "GETUSER", "root"])?, Reply::Array(_)))
}

/// Whether the server's default user needs no password.
fn is_open(server: &mut Connection) -> Result<bool, Failure> {
    let Reply::Array(fields) = server.call(&["ACL", "GETUSER", "default"])? else {
        return Ok(false);
    };
    let Some(Reply::Array(flags)) = fields.get(1) else { return Ok(false) };
    Ok(flags.contains(&Reply::from("on")) && flags.contains(&Reply::from("nopass")))
}

const MAX_FILE_BYTES: u64 = 16 * 1024 * 1024;
