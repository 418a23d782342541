//! Changes of users and roles, and identities, as bytes: what a log entry holds of them. A tag, then the
//! fields in order. What is not known is refused, never skipped.

use std::sync::Arc;

use synod_base::{DecodeError, Decoder, Encoder};

use super::{Access, AuthCommand, AuthRevision, Identity, PasswordHash, Permission, TokenKey};
use crate::kv::KeyRange;

impl Identity {
    /// Writes the identity.
    pub fn encode(&self, e: &mut Encoder) {
        match self {
            Identity::Node => {
                e.u8(0);
            }
            Identity::Nobody => {
                e.u8(1);
            }
            Identity::User { name, proved_at } => {
                e.u8(2).str(name).var(proved_at.0);
            }
        }
    }

    /// Reads what [`Identity::encode`] wrote.
    pub fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(match d.u8("identity")? {
            0 => Identity::Node,
            1 => Identity::Nobody,
            2 => Identity::User {
                name: Arc::from(d.str("user")?),
                proved_at: AuthRevision(d.var("auth revision")?),
            },
            other => return Err(invalid("identity", other)),
        })
    }
}

impl Permission {
    /// Writes the permission.
    pub fn encode(&self, e: &mut Encoder) {
        e.u8(match self.access {
            Access::Read => 0,
            Access::Write => 1,
            Access::ReadWrite => 2,
        });
        encode_range(&self.range, e);
    }

    /// Reads what [`Permission::encode`] wrote.
    pub fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        let access = match d.u8("access")? {
            0 => Access::Read,
            1 => Access::Write,
            2 => Access::ReadWrite,
            other => return Err(invalid("access", other)),
        };
        Ok(Permission { access, range: decode_range(d)? })
    }
}

impl AuthCommand {
    /// Writes the command.
    pub fn encode(&self, e: &mut Encoder) {
        match self {
            AuthCommand::Enable { token_key } => e.u8(1).bytes(&token_key.0),
            AuthCommand::Disable => e.u8(2),
            AuthCommand::UserAdd { name, password } => {
                e.u8(3).str(name).bool(password.is_some());
                match password {
                    Some(password) => e.str(&password.0),
                    None => e,
                }
            }
            AuthCommand::UserDelete { name } => e.u8(4).str(name),
            AuthCommand::UserChangePassword { name, password } => {
                e.u8(5).str(name).str(&password.0)
            }
            AuthCommand::UserGrantRole { name, role } => e.u8(6).str(name).str(role),
            AuthCommand::UserRevokeRole { name, role } => e.u8(7).str(name).str(role),
            AuthCommand::RoleAdd { role } => e.u8(8).str(role),
            AuthCommand::RoleDelete { role } => e.u8(9).str(role),
            AuthCommand::RoleGrantPermission { role, permission } => {
                permission.encode(e.u8(10).str(role));
                e
            }
            AuthCommand::RoleRevokePermission { role, range } => {
                encode_range(range, e.u8(11).str(role));
                e
            }
        };
    }

    /// Reads what [`AuthCommand::encode`] wrote.
    pub fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(match d.u8("auth command")? {
            1 => AuthCommand::Enable { token_key: TokenKey(d.bytes("token key")?) },
            2 => AuthCommand::Disable,
            3 => {
                let name = d.str("user")?;
                let password = match d.bool("has a password")? {
                    true => Some(PasswordHash(d.str("password")?)),
                    false => None,
                };
                AuthCommand::UserAdd { name, password }
            }
            4 => AuthCommand::UserDelete { name: d.str("user")? },
            5 => AuthCommand::UserChangePassword {
                name: d.str("user")?,
                password: PasswordHash(d.str("password")?),
            },
            6 => AuthCommand::UserGrantRole { name: d.str("user")?, role: d.str("role")? },
            7 => AuthCommand::UserRevokeRole { name: d.str("user")?, role: d.str("role")? },
            8 => AuthCommand::RoleAdd { role: d.str("role")? },
            9 => AuthCommand::RoleDelete { role: d.str("role")? },
            10 => AuthCommand::RoleGrantPermission {
                role: d.str("role")?,
                permission: Permission::decode(d)?,
            },
            11 => {
                AuthCommand::RoleRevokePermission { role: d.str("role")?, range: decode_range(d)? }
            }
            other => return Err(invalid("auth command", other)),
        })
    }
}

fn encode_range(range: &KeyRange, e: &mut Encoder) {
    e.bytes(&range.key).bytes(&range.range_end);
}

fn decode_range(d: &mut Decoder) -> Result<KeyRange, DecodeError> {
    Ok(KeyRange { key: d.bytes("key")?, range_end: d.bytes("range end")? })
}

fn invalid(what: &'static str, value: u8) -> DecodeError {
    DecodeError::Invalid { what, value: u64::from(value) }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn every_command_and_identity_comes_back() {
        let (name, role) = ("ann".to_owned(), "cook".to_owned());
        let password = PasswordHash("$2b$10$..".to_owned());
        let range = KeyRange::prefix("soup/");
        let permission = Permission { access: Access::ReadWrite, range: range.clone() };
        for command in [
            AuthCommand::Enable { token_key: TokenKey(Bytes::from_static(b"key")) },
            AuthCommand::Disable,
            AuthCommand::UserAdd { name: name.clone(), password: Some(password.clone()) },
            AuthCommand::UserAdd { name: name.clone(), password: None },
            AuthCommand::UserDelete { name: name.clone() },
            AuthCommand::UserChangePassword { name: name.clone(), password },
            AuthCommand::UserGrantRole { name: name.clone(), role: role.clone() },
            AuthCommand::UserRevokeRole { name, role: role.clone() },
            AuthCommand::RoleAdd { role: role.clone() },
            AuthCommand::RoleDelete { role: role.clone() },
            AuthCommand::RoleGrantPermission { role: role.clone(), permission },
            AuthCommand::RoleRevokePermission { role, range },
        ] {
            let mut e = Encoder::new();
            command.encode(&mut e);
            let mut d = Decoder::new(e.into_bytes());
            assert_eq!(AuthCommand::decode(&mut d), Ok(command));
            assert_eq!(d.finish(), Ok(()));
        }
        let user = Identity::User { name: "ann".into(), proved_at: AuthRevision(300) };
        for identity in [Identity::Node, Identity::Nobody, user] {
            let mut e = Encoder::new();
            identity.encode(&mut e);
            assert_eq!(Identity::decode(&mut Decoder::new(e.into_bytes())), Ok(identity));
        }
    }

    #[test]
    fn secrets_are_not_printed() {
        let password = PasswordHash("$2b$10$secret".to_owned());
        let command = AuthCommand::UserChangePassword { name: "ann".to_owned(), password };
        assert!(!format!("{command:?}").contains("secret"));
    }
}
