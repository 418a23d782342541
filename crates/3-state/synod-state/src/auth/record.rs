//! The engine records of users, roles and the authentication state. They are in `Space::Meta`, which
//! snapshots include in full.

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, Encoder, Wire, wire};
use synod_storage::engine::EngineError;

use super::machine::{State, User};
use super::{Permission, Rotation};

/// All records begin with this.
pub const PREFIX: &[u8] = b"auth/";
const STATE: &[u8] = b"auth/state";
const USER: &[u8] = b"auth/user/";
const ROLE: &[u8] = b"auth/role/";
const GENERATION: &[u8] = b"auth/cert/";
const NEXT_GENERATION: &[u8] = b"auth/generation";

/// Where the name starts in the key of a user or a role.
pub const NAME_OFFSET: usize = USER.len();
const _: () = assert!(ROLE.len() == NAME_OFFSET && GENERATION.len() == NAME_OFFSET);

/// What a record holds.
pub enum Record {
    State(State),
    User(String, User),
    Role(String, Vec<Permission>),
    Generation(String, u32),
    NextGeneration(u32),
}

wire!(struct State { enabled, revision, token_key });
wire!(struct Rotation { original, old, started_at });

/// A user without a rotation has the bytes of format 4. So nothing may follow a user in its record.
impl Wire for User {
    fn put(&self, out: &mut Encoder) {
        self.since.put(out);
        self.password.put(out);
        self.roles.put(out);
        if let Some(rotation) = &self.rotation {
            rotation.put(out);
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(User {
            since: Wire::take(input)?,
            password: Wire::take(input)?,
            roles: Wire::take(input)?,
            rotation: if input.remaining() > 0 { Some(Wire::take(input)?) } else { None },
        })
    }
}

/// The key of a user's record.
pub fn user_key(name: &str) -> Bytes {
    [USER, name.as_bytes()].concat().into()
}

/// The key of a role's record.
pub fn role_key(name: &str) -> Bytes {
    [ROLE, name.as_bytes()].concat().into()
}

/// The key of a user's generation.
pub fn generation_key(name: &str) -> Bytes {
    [GENERATION, name.as_bytes()].concat().into()
}

/// The key of the generation of new users.
pub fn next_generation_key() -> Bytes {
    Bytes::from_static(NEXT_GENERATION)
}

/// The record of the state.
pub fn state(state: &State) -> (Bytes, Bytes) {
    (Bytes::from_static(STATE), state.to_bytes())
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
    let value = Bytes::copy_from_slice(value);
    let record = if key == STATE {
        State::from_bytes(value).map(Record::State)
    } else if let Some(name) = name(USER) {
        User::from_bytes(value).map(|user| Record::User(name, user))
    } else if let Some(name) = name(ROLE) {
        Vec::from_bytes(value).map(|role| Record::Role(name, role))
    } else if let Some(name) = name(GENERATION) {
        u32::from_bytes(value).map(|generation| Record::Generation(name, generation))
    } else if key == NEXT_GENERATION {
        u32::from_bytes(value).map(Record::NextGeneration)
    } else {
        return Err(damaged("unknown record type".to_owned()));
    };
    record.map_err(|error| damaged(error.to_string()))
}
