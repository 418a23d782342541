//! Changes of users and roles, and identities, as bytes: what a log entry holds of them. A tag, then the
//! fields in order. What is not known is refused, never skipped.

use synod_base::wire;

use super::{Access, AuthCommand, AuthRevision, Identity, PasswordHash, Permission, TokenKey};

wire!(struct AuthRevision { 0 });
wire!(struct PasswordHash { 0 });
wire!(struct TokenKey { 0 });
wire!(struct Permission { access, range });
wire!(enum Access { 0 => Read, 1 => Write, 2 => ReadWrite });
wire!(enum Identity { 0 => Node, 1 => Nobody, 2 => User { name, proved_at } });
wire!(enum AuthCommand {
    1 => Enable { token_key },
    2 => Disable,
    3 => UserAdd { name, password },
    4 => UserDelete { name },
    5 => UserChangePassword { name, password },
    6 => UserGrantRole { name, role },
    7 => UserRevokeRole { name, role },
    8 => RoleAdd { role },
    9 => RoleDelete { role },
    10 => RoleGrantPermission { role, permission },
    11 => RoleRevokePermission { role, range },
    12 => UserAddPassword { name, password },
    13 => UserDropOldPassword { name },
    14 => UserDeleteWithCertificates { name },
});

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use synod_base::{Decoder, Encoder, Wire};

    use super::*;
    use crate::kv::KeyRange;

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
            AuthCommand::UserDeleteWithCertificates { name: name.clone() },
            AuthCommand::UserAddPassword { name: name.clone(), password: password.clone() },
            AuthCommand::UserDropOldPassword { name: name.clone() },
            AuthCommand::UserChangePassword { name: name.clone(), password },
            AuthCommand::UserGrantRole { name: name.clone(), role: role.clone() },
            AuthCommand::UserRevokeRole { name, role: role.clone() },
            AuthCommand::RoleAdd { role: role.clone() },
            AuthCommand::RoleDelete { role: role.clone() },
            AuthCommand::RoleGrantPermission { role: role.clone(), permission },
            AuthCommand::RoleRevokePermission { role, range },
        ] {
            let mut e = Encoder::new();
            command.put(&mut e);
            let mut d = Decoder::new(e.into_bytes());
            assert_eq!(AuthCommand::take(&mut d), Ok(command));
            assert_eq!(d.finish(), Ok(()));
        }
        let user = Identity::User { name: "ann".into(), proved_at: AuthRevision(300) };
        for identity in [Identity::Node, Identity::Nobody, user] {
            let mut e = Encoder::new();
            identity.put(&mut e);
            assert_eq!(Identity::take(&mut Decoder::new(e.into_bytes())), Ok(identity));
        }
    }

    #[test]
    fn secrets_are_not_printed() {
        let password = PasswordHash("$2b$10$secret".to_owned());
        let command = AuthCommand::UserChangePassword { name: "ann".to_owned(), password };
        assert!(!format!("{command:?}").contains("secret"));
    }
}
