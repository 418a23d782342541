//! The engine records of users, roles and the authentication state. They are in `Space::Meta`, which
//! snapshots include in full.

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, Encoder};
use synod_storage::engine::EngineError;

use super::machine::{State, User};
use super::{AuthRevision, PasswordHash, Permission, TokenKey};

/// All records begin with this.
pub const PREFIX: &[u8] = b"auth/";
const STATE: &[u8] = b"auth/state";
const USER: &[u8] = b"auth/user/";
const ROLE: &[u8] = b"auth/role/";

/// Where the name starts in the key of a user or a role.
pub const NAME_OFFSET: usize = USER.len();
const _: () = assert!(ROLE.len() == NAME_OFFSET);

/// What a record holds.
pub enum Record {
    State(State),
    User(String, User),
    Role(String, Vec<Permission>),
}

/// The key of a user's record.
pub fn user_key(name: &str) -> Bytes {
    [USER, name.as_bytes()].concat().into()
}

/// The key of a role's record.
pub fn role_key(name: &str) -> Bytes {
    [ROLE, name.as_bytes()].concat().into()
}

/// The record of the state.
pub fn state(state: &State) -> (Bytes, Bytes) {
    let mut e = Encoder::new();
    e.bool(state.enabled).var(state.revision.0).bytes(&state.token_key.0);
    (Bytes::from_static(STATE), e.into_bytes())
}

/// A user's record.
pub fn user(user: &User) -> Bytes {
    let mut e = Encoder::new();
    e.var(user.since.0).bool(user.password.is_some());
    if let Some(password) = &user.password {
        e.str(&password.0);
    }
    e.var(user.roles.len() as u64);
    for role in &user.roles {
        e.str(role);
    }
    e.into_bytes()
}

/// A role's record.
pub fn role(permissions: &[Permission]) -> Bytes {
    let mut e = Encoder::new();
    e.var(permissions.len() as u64);
    for permission in permissions {
        permission.encode(&mut e);
    }
    e.into_bytes()
}

/// Reads a record by its key.
pub fn decode(key: &[u8], value: &[u8]) -> Result<Record, EngineError> {
    let damaged = |what: String| {
        EngineError::Damaged(format!("record {}: {what}", String::from_utf8_lossy(key)))
    };
    let name = |prefix: &[u8]| {
        let name = key.strip_prefix(prefix)?;
        Some(String::from_utf8_lossy(name).into_owned())
    };
    let mut d = Decoder::new(Bytes::copy_from_slice(value));
    let record = if key == STATE {
        decode_state(&mut d).map(Record::State)
    } else if let Some(name) = name(USER) {
        decode_user(&mut d).map(|user| Record::User(name, user))
    } else if let Some(name) = name(ROLE) {
        decode_role(&mut d).map(|role| Record::Role(name, role))
    } else {
        return Err(damaged("unknown record type".to_owned()));
    };
    let record = record.and_then(|record| d.finish().map(|()| record));
    record.map_err(|error| damaged(error.to_string()))
}

fn decode_state(d: &mut Decoder) -> Result<State, DecodeError> {
    Ok(State {
        enabled: d.bool("enabled")?,
        revision: AuthRevision(d.var("revision")?),
        token_key: TokenKey(d.bytes("token key")?),
    })
}

fn decode_user(d: &mut Decoder) -> Result<User, DecodeError> {
    let since = AuthRevision(d.var("since")?);
    let password = match d.bool("has a password")? {
        true => Some(PasswordHash(d.str("password")?)),
        false => None,
    };
    let roles = (0..d.count("role count")?).map(|_| d.str("role")).collect::<Result<_, _>>()?;
    Ok(User { password, roles, since })
}

fn decode_role(d: &mut Decoder) -> Result<Vec<Permission>, DecodeError> {
    (0..d.count("permission count")?).map(|_| Permission::decode(d)).collect()
}
