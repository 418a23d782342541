//! The right to add files without replacing or deleting any. It is tried for calls that were denied.
//!
//! The commit gets the condition that its path is free, so the index decides races. Chunks, parts and aborts
//! need a free path too: otherwise they could reach another user's replacement or download of the file.

use bytes::Bytes;
use synod_base::Wire;
use synod_files::objects::property::{ACL, ARRIVAL};
use synod_files::objects::{Expect, ObjectCall, ObjectChange, ObjectQuery};
use synod_files::{
    Call, Commit, Condition, FileError, Files, NEW_FILES_PREFIX, PERMISSION_PREFIX, Version,
};
use synod_state::auth::Access;

use crate::rights::{Authorized, denied, report_denial};

/// The form in which a call is allowed.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Admission {
    Unchanged,
    IfAbsent,
}

impl Admission {
    /// Turns the failure of a condition that the client has not asked for into a denial.
    pub fn explain(self, answer: Result<Bytes, FileError>) -> Result<Bytes, FileError> {
        let answer = answer?;
        if self == Admission::IfAbsent
            && let Ok(Err(FileError::Exists(path))) =
                Result::<bool, FileError>::from_bytes(answer.clone())
        {
            let denial = occupied(&path);
            report_denial(&denial);
            return Err(denial);
        }
        Ok(answer)
    }
}

impl Authorized {
    pub fn may_add(&self, path: &str) -> bool {
        let key = format!("{NEW_FILES_PREFIX}{path}");
        self.server.users.borrow().allows(&self.who, Access::Write, &key)
    }

    pub async fn admit_addition(
        &self,
        call: &mut Call,
        denial: FileError,
    ) -> Result<Admission, FileError> {
        match call {
            Call::Begin(path)
            | Call::Abort(Version { path, .. })
            | Call::Write { upload: Version { path, .. }, .. }
                if self.may_add(path) =>
            {
                self.require_free(path).await
            }
            Call::Stat(path) | Call::Renew(Version { path, .. }) if self.may_add(path) => {
                Ok(Admission::Unchanged)
            }
            Call::Commit(Commit { upload, condition, .. }) if self.may_add(&upload.path) => {
                let vacant = Condition::Vacant(upload.path.clone());
                restrict(condition, &Condition::Always, vacant).ok_or(denial)
            }
            _ => Err(denial),
        }
    }

    pub async fn admit_addition_of_object(
        &self,
        call: &mut ObjectCall,
        denial: FileError,
    ) -> Result<Admission, FileError> {
        use ObjectCall::{Change, Query};
        use ObjectChange::{AbortMultipart, Begin, Complete, CreateMultipart, Put, PutPart};
        match call {
            Change(change) if change.sets(ACL) || change.sets(ARRIVAL) => Err(denial),
            Change(
                Begin(path)
                | CreateMultipart { path, .. }
                | AbortMultipart(Version { path, .. })
                | PutPart { upload: Version { path, .. }, .. },
            ) if self.may_add(path) => self.require_free(path).await,
            Change(
                Put { path, expect, .. } | Complete { upload: Version { path, .. }, expect, .. },
            ) if self.may_add(path) => {
                restrict(expect, &Expect::Anything, Expect::Absent).ok_or(denial)
            }
            Query(ObjectQuery::Multipart(upload) | ObjectQuery::Parts { upload, .. })
                if self.may_add(&upload.path) =>
            {
                Ok(Admission::Unchanged)
            }
            _ => Err(denial),
        }
    }

    async fn require_free(&self, path: &str) -> Result<Admission, FileError> {
        let objects = Files::new(self.server.service.clone()).objects();
        match Box::pin(objects.head(path)).await {
            Ok(_) => Err(occupied(path)),
            Err(FileError::NotFound(_) | FileError::NoBucket(_)) => Ok(Admission::Unchanged),
            Err(error) => Err(error),
        }
    }
}

/// `None` if the commit has a condition that allows a replacement.
fn restrict<T: PartialEq>(condition: &mut T, always: &T, absent: T) -> Option<Admission> {
    if *condition == *always {
        *condition = absent;
        return Some(Admission::IfAbsent);
    }
    (*condition == absent).then_some(Admission::Unchanged)
}

fn occupied(path: &str) -> FileError {
    denied(
        "a path that does not exist yet, or write on the key",
        &format!("{PERMISSION_PREFIX}{path}"),
    )
}
