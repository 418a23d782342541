//! Password rotation: a user has two passwords until the old one is dropped.
//!
//! A login with the old password gets a revision from before the rotation. Dropping that password raises
//! [`User::since`] to the rotation's revision, which ends those logins and keeps those with the new one.

use super::{AuthRefusal, AuthRevision, PasswordHash, User};

/// What a user keeps of its earlier passwords.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rotation {
    /// The hash before the first rotation. It only identifies access keys and SCRAM credentials.
    pub original: PasswordHash,
    /// The previous password, while it is valid.
    pub old: Option<PasswordHash>,
    /// The revision that added the current password.
    pub started_at: AuthRevision,
}

impl User {
    /// The valid passwords, newest first, each with the `proved_at` of a login at revision `now`.
    #[must_use]
    pub fn passwords(&self, now: AuthRevision) -> Vec<(PasswordHash, AuthRevision)> {
        let current = self.password.iter().map(|hash| (hash.clone(), now));
        current.chain(self.old_password().map(|hash| (hash.clone(), self.since))).collect()
    }

    /// The second valid password, during a rotation.
    #[must_use]
    pub fn old_password(&self) -> Option<&PasswordHash> {
        self.rotation.as_ref()?.old.as_ref()
    }

    /// The hash to which other credentials are bound. A rotation keeps it, and a replacement does not.
    #[must_use]
    pub fn original_password(&self) -> Option<&PasswordHash> {
        self.rotation.as_ref().map(|rotation| &rotation.original).or(self.password.as_ref())
    }

    /// Refuses a third password, so that a repeated command cannot drop the one that clients still use.
    pub(super) fn add_password(
        &mut self,
        password: PasswordHash,
        started_at: AuthRevision,
    ) -> Result<(), AuthRefusal> {
        let original = self.original_password().filter(|_| self.old_password().is_none());
        let original = original.ok_or(AuthRefusal::InvalidManagement)?.clone();
        let old = self.password.replace(password);
        self.rotation = Some(Rotation { original, old, started_at });
        Ok(())
    }

    /// Returns whether there was one.
    pub(super) fn drop_old_password(&mut self) -> bool {
        let Some(rotation) = &mut self.rotation else { return false };
        self.since = rotation.started_at;
        rotation.old.take().is_some()
    }
}
