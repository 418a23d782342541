//! Authorization. Every operation of a request, however deeply nested, is checked before any is executed.

use synod_base::LeaseId;

use super::{Access, Auth, AuthAnswer, AuthQuestion, AuthRefusal, Identity, Permission, ROOT};
use crate::kv::{Command, KeyRange, Kv, PutRequest, TxnOp, TxnRequest};

type AuthResult = Result<(), AuthRefusal>;

impl Auth {
    /// Checks that the caller is authenticated, if that is required.
    pub fn check_known(&self, identity: &Identity) -> AuthResult {
        self.privileges_of(identity).map(|_| ())
    }

    /// Checks that the caller has unrestricted access.
    pub fn check_root(&self, identity: &Identity) -> AuthResult {
        match self.privileges_of(identity)? {
            Privileges::Unrestricted => Ok(()),
            Privileges::User(_) => Err(AuthRefusal::PermissionDenied),
        }
    }

    /// Checks access to the whole range.
    pub fn check(&self, identity: &Identity, access: Access, range: &KeyRange) -> AuthResult {
        self.privileges_of(identity)?.check(access, range)
    }

    /// Checks that the caller may execute this command.
    pub fn check_command(&self, identity: &Identity, command: &Command, kv: &Kv) -> AuthResult {
        let privileges = match self.privileges_of(identity)? {
            Privileges::Unrestricted => return Ok(()),
            user => user,
        };
        match command {
            Command::Put(put) => privileges.check_put(put, kv),
            Command::DeleteRange(delete) => privileges.check_delete(&delete.range, delete.prev_kv),
            Command::Txn(txn) => privileges.check_txn(txn, kv),
            Command::LeaseGrant { .. } => Ok(()),
            Command::LeaseRevoke { id } => privileges.check_lease(*id, Access::Write, kv),
            Command::Compact { .. } => Err(AuthRefusal::PermissionDenied),
        }
    }

    /// Checks that the caller may execute this transaction.
    pub fn check_txn(&self, identity: &Identity, txn: &TxnRequest, kv: &Kv) -> AuthResult {
        self.privileges_of(identity)?.check_txn(txn, kv)
    }

    /// Checks access to all keys attached to a lease.
    pub fn check_lease(
        &self,
        identity: &Identity,
        id: LeaseId,
        access: Access,
        kv: &Kv,
    ) -> AuthResult {
        self.privileges_of(identity)?.check_lease(id, access, kv)
    }

    /// Answers a query if the caller is permitted. Every user may read its own roles.
    pub fn ask(
        &self,
        identity: &Identity,
        question: &AuthQuestion,
    ) -> Result<AuthAnswer, AuthRefusal> {
        let own =
            |wanted: &str| matches!(identity, Identity::User { name, .. } if **name == *wanted);
        match question {
            AuthQuestion::Password { .. } if *identity != Identity::Node => {
                return Err(AuthRefusal::PermissionDenied);
            }
            AuthQuestion::Password { .. } => {}
            AuthQuestion::IsPermitted(Permission { access, range }) => {
                self.check(identity, *access, range)?;
            }
            AuthQuestion::User { name } if own(name) => self.check_known(identity)?,
            AuthQuestion::Role { role } if self.has_role(identity, role) => {
                self.check_known(identity)?
            }
            _ => self.check_root(identity)?,
        }
        self.answer(question)
    }

    fn has_role(&self, identity: &Identity, role: &str) -> bool {
        let Identity::User { name, .. } = identity else { return false };
        self.user(name).is_some_and(|user| user.roles.contains(role))
    }

    fn privileges_of(&self, identity: &Identity) -> Result<Privileges<'_>, AuthRefusal> {
        let (name, proved_at) = match identity {
            _ if !self.is_enabled() => return Ok(Privileges::Unrestricted),
            Identity::Node => return Ok(Privileges::Unrestricted),
            Identity::Nobody => return Err(AuthRefusal::UserEmpty),
            Identity::User { name, proved_at } => (&**name, *proved_at),
        };
        let (Some(user), Some(range_permissions)) =
            (self.user(name), self.range_permissions.get(name))
        else {
            return Err(AuthRefusal::PermissionDenied);
        };
        if proved_at < user.since {
            return Err(AuthRefusal::OldRevision);
        }
        if self.is_of_other_generation(name, proved_at) {
            return Err(AuthRefusal::PermissionDenied);
        }
        Ok(match user.roles.contains(ROOT) {
            true => Privileges::Unrestricted,
            false => Privileges::User(range_permissions),
        })
    }
}

#[derive(Clone, Copy)]
enum Privileges<'a> {
    Unrestricted,
    User(&'a super::permissions::RangePermissions),
}

impl Privileges<'_> {
    fn check(self, access: Access, range: &KeyRange) -> AuthResult {
        match self {
            Privileges::User(range_permissions) if !range_permissions.allow(access, range) => {
                Err(AuthRefusal::PermissionDenied)
            }
            _ => Ok(()),
        }
    }

    /// Attaching a key to a lease requires write access to all keys of that lease, as revoking it does.
    fn check_put(self, put: &PutRequest, kv: &Kv) -> AuthResult {
        let range = KeyRange::one(put.key.clone());
        let access = if put.prev_kv { Access::ReadWrite } else { Access::Write };
        self.check(access, &range)?;
        self.check_lease(put.lease, Access::Write, kv)
    }

    fn check_delete(self, range: &KeyRange, prev_kv: bool) -> AuthResult {
        self.check(if prev_kv { Access::ReadWrite } else { Access::Write }, range)
    }

    fn check_lease(self, id: LeaseId, access: Access, kv: &Kv) -> AuthResult {
        match (self, kv.lease(id)) {
            (Privileges::User(range_permissions), Some(lease))
                if !range_permissions.allow_all(access, &lease.keys) =>
            {
                Err(AuthRefusal::PermissionDenied)
            }
            _ => Ok(()),
        }
    }

    /// Both branches, whichever will run: a refusal must not tell what the comparisons have found.
    fn check_txn(self, txn: &TxnRequest, kv: &Kv) -> AuthResult {
        let Privileges::User(_) = self else { return Ok(()) };
        for compare in &txn.compare {
            self.check(Access::Read, &compare.range)?;
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                TxnOp::Range(range) => self.check(Access::Read, &range.range)?,
                TxnOp::Put(put) => self.check_put(put, kv)?,
                TxnOp::DeleteRange(delete) => self.check_delete(&delete.range, delete.prev_kv)?,
                TxnOp::Txn(inner) => self.check_txn(inner, kv)?,
            }
        }
        Ok(())
    }
}
