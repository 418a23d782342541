//! Who may do what: every leaf of a request is looked at, however deep, before anything of it is done.

use synod_base::LeaseId;

use super::{Access, Auth, AuthAnswer, AuthQuestion, AuthRefusal, Identity, Permission, ROOT};
use crate::kv::{Command, KeyRange, Kv, PutRequest, TxnOp, TxnRequest};

type Verdict = Result<(), AuthRefusal>;

impl Auth {
    /// Whether this one has said who it is, if it must.
    pub fn check_known(&self, who: &Identity) -> Verdict {
        self.rights_of(who).map(|_| ())
    }

    /// Whether this one may do everything.
    pub fn check_root(&self, who: &Identity) -> Verdict {
        match self.rights_of(who)? {
            Standing::MayAll => Ok(()),
            Standing::User(_) => Err(AuthRefusal::PermissionDenied),
        }
    }

    /// Whether this one may do this in the whole range.
    pub fn check(&self, who: &Identity, access: Access, range: &KeyRange) -> Verdict {
        self.rights_of(who)?.check(access, range)
    }

    /// Whether this one may make this change.
    pub fn check_command(&self, who: &Identity, command: &Command, kv: &Kv) -> Verdict {
        let standing = match self.rights_of(who)? {
            Standing::MayAll => return Ok(()),
            user => user,
        };
        match command {
            Command::Put(put) => standing.check_put(put, kv),
            Command::DeleteRange(delete) => standing.check_delete(&delete.range, delete.prev_kv),
            Command::Txn(txn) => standing.check_txn(txn, kv),
            Command::LeaseGrant { .. } => Ok(()),
            Command::LeaseRevoke { id } => standing.check_lease(*id, Access::Write, kv),
            Command::Compact { .. } => Err(AuthRefusal::PermissionDenied),
        }
    }

    /// Whether this one may run a transaction.
    pub fn check_txn(&self, who: &Identity, txn: &TxnRequest, kv: &Kv) -> Verdict {
        self.rights_of(who)?.check_txn(txn, kv)
    }

    /// Whether this one may do this with all keys of a lease.
    pub fn check_lease(&self, who: &Identity, id: LeaseId, access: Access, kv: &Kv) -> Verdict {
        self.rights_of(who)?.check_lease(id, access, kv)
    }

    /// Answers a question, if the asker may know: everybody may look at its own roles.
    pub fn ask(&self, who: &Identity, question: &AuthQuestion) -> Result<AuthAnswer, AuthRefusal> {
        let own = |wanted: &str| matches!(who, Identity::User { name, .. } if **name == *wanted);
        match question {
            AuthQuestion::Password { .. } if *who != Identity::Node => {
                return Err(AuthRefusal::PermissionDenied);
            }
            AuthQuestion::Password { .. } => {}
            AuthQuestion::IsPermitted(Permission { access, range }) => {
                self.check(who, *access, range)?;
            }
            AuthQuestion::User { name } if own(name) => self.check_known(who)?,
            AuthQuestion::Role { role } if self.has_role(who, role) => self.check_known(who)?,
            _ => self.check_root(who)?,
        }
        self.answer(question)
    }

    fn has_role(&self, who: &Identity, role: &str) -> bool {
        let Identity::User { name, .. } = who else { return false };
        self.user(name).is_some_and(|user| user.roles.contains(role))
    }

    fn rights_of(&self, who: &Identity) -> Result<Standing<'_>, AuthRefusal> {
        let (name, proved_at) = match who {
            _ if !self.is_enabled() => return Ok(Standing::MayAll),
            Identity::Node => return Ok(Standing::MayAll),
            Identity::Nobody => return Err(AuthRefusal::UserEmpty),
            Identity::User { name, proved_at } => (&**name, *proved_at),
        };
        let (Some(user), Some(rights)) = (self.user(name), self.rights.get(name)) else {
            return Err(AuthRefusal::PermissionDenied);
        };
        if proved_at < user.since {
            return Err(AuthRefusal::OldRevision);
        }
        Ok(match user.roles.contains(ROOT) {
            true => Standing::MayAll,
            false => Standing::User(rights),
        })
    }
}

/// How somebody stands here.
#[derive(Clone, Copy)]
enum Standing<'a> {
    MayAll,
    User(&'a super::rights::Rights),
}

impl Standing<'_> {
    fn check(self, access: Access, range: &KeyRange) -> Verdict {
        match self {
            Standing::User(rights) if !rights.allow(access, range) => {
                Err(AuthRefusal::PermissionDenied)
            }
            _ => Ok(()),
        }
    }

    /// Who hangs a key on a lease can be asked to end it: only who may write all its keys.
    fn check_put(self, put: &PutRequest, kv: &Kv) -> Verdict {
        let range = KeyRange::one(put.key.clone());
        let access = if put.prev_kv { Access::ReadWrite } else { Access::Write };
        self.check(access, &range)?;
        self.check_lease(put.lease, Access::Write, kv)
    }

    fn check_delete(self, range: &KeyRange, prev_kv: bool) -> Verdict {
        self.check(if prev_kv { Access::ReadWrite } else { Access::Write }, range)
    }

    fn check_lease(self, id: LeaseId, access: Access, kv: &Kv) -> Verdict {
        match (self, kv.lease(id)) {
            (Standing::User(rights), Some(lease)) if !rights.allow_all(access, &lease.keys) => {
                Err(AuthRefusal::PermissionDenied)
            }
            _ => Ok(()),
        }
    }

    /// Both branches, whichever will run: a refusal must not tell what the comparisons have found.
    fn check_txn(self, txn: &TxnRequest, kv: &Kv) -> Verdict {
        let Standing::User(_) = self else { return Ok(()) };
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
