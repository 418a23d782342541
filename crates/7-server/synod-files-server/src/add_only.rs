//! The right to add files without replacing or deleting any. It is tried for calls that were denied.
//!
//! The commit gets the condition that its path is free, so the index decides races. The index also records
//! who has opened an upload with this right, and the right covers no other uploads.

use bytes::Bytes;
use synod_base::Wire;
use synod_files::objects::property::ACL;
use synod_files::objects::{Applied, Contents, Expect, ObjectCall, ObjectChange, ObjectQuery};
use synod_files::{
    Call, Commit, Condition, ContentId, FileError, Files, Layout, NEW_FILES_PREFIX,
    PERMISSION_PREFIX, Version,
};
use synod_node::Identity;
use synod_state::auth::Access;

use crate::rights::{Authorized, denied, report_denial};

/// The form in which a call is allowed.
#[derive(PartialEq)]
pub(crate) enum Admission {
    Unchanged,
    IfAbsent,
    /// The sender becomes the uploader of the new upload to this path.
    OpensFile(String),
    /// The same for an object or a multipart upload.
    OpensObject(String),
}

impl Admission {
    /// Turns the failure of a condition that the client has not asked for into a denial.
    fn explain(&self, answer: Result<Bytes, FileError>) -> Result<Bytes, FileError> {
        let answer = answer?;
        if *self == Admission::IfAbsent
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
    /// Completes an admitted call. Until its uploader is recorded, an upload needs the full right.
    pub async fn finish(
        &self,
        admission: Admission,
        answer: Result<Bytes, FileError>,
    ) -> Result<Bytes, FileError> {
        let answer = admission.explain(answer)?;
        let upload = match admission {
            Admission::Unchanged | Admission::IfAbsent => return Ok(answer),
            Admission::OpensFile(path) => {
                Version { path, id: decode::<(ContentId, Layout)>(&answer)?.0 }
            }
            Admission::OpensObject(path) => Version { path, id: decode::<Applied>(&answer)?.id },
        };
        Box::pin(self.server.service.set_uploader(upload, self.user_name())).await?;
        Ok(answer)
    }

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
            Call::Begin(path) if self.may_add(path) => {
                self.server.service.require_uploaders().await?;
                self.require_free(path).await?;
                Ok(Admission::OpensFile(path.clone()))
            }
            Call::Abort(upload) | Call::Renew(upload) | Call::Write { upload, .. }
                if self.may_add(&upload.path) =>
            {
                self.require_own(upload).await
            }
            Call::Stat(path) if self.may_add(path) => Ok(Admission::Unchanged),
            Call::Commit(Commit { upload, condition, .. }) if self.may_add(&upload.path) => {
                self.require_own(upload).await?;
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
            Change(change) if change.sets(ACL) => Err(denial),
            Change(Begin(path) | CreateMultipart { path, .. }) if self.may_add(path) => {
                self.server.service.require_uploaders().await?;
                self.require_free(path).await?;
                Ok(Admission::OpensObject(path.clone()))
            }
            Change(AbortMultipart(upload)) if self.may_add(&upload.path) => {
                self.require_own(upload).await
            }
            Change(PutPart { upload, contents, .. }) if self.may_add(&upload.path) => {
                self.require_own(upload).await?;
                self.require_own_contents(&upload.path, contents).await?;
                self.require_free(&upload.path).await
            }
            Change(Put { path, contents, expect, .. }) if self.may_add(path) => {
                self.require_own_contents(path, contents).await?;
                restrict(expect, &Expect::Anything, Expect::Absent).ok_or(denial)
            }
            Change(Complete { upload, expect, .. }) if self.may_add(&upload.path) => {
                self.require_own(upload).await?;
                restrict(expect, &Expect::Anything, Expect::Absent).ok_or(denial)
            }
            Query(ObjectQuery::Multipart(upload) | ObjectQuery::Parts { upload, .. })
                if self.may_add(&upload.path) =>
            {
                self.require_own(upload).await
            }
            _ => Err(denial),
        }
    }

    fn user_name(&self) -> String {
        match &self.who {
            Identity::User { name, .. } => name.to_string(),
            Identity::Node | Identity::Nobody => String::new(),
        }
    }

    async fn require_own(&self, upload: &Version) -> Result<Admission, FileError> {
        if Box::pin(self.server.service.may_continue(upload.clone(), self.user_name())).await? {
            return Ok(Admission::Unchanged);
        }
        let key = format!("{PERMISSION_PREFIX}{}", upload.path);
        Err(denied("an upload of their own, or write on the key", &key))
    }

    async fn require_own_contents(&self, path: &str, contents: &Contents) -> Result<(), FileError> {
        if let Contents::Uploaded { id, .. } = contents {
            self.require_own(&Version { path: path.into(), id: *id }).await?;
        }
        Ok(())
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

fn decode<T: Wire>(answer: &Bytes) -> Result<T, FileError> {
    Result::<T, FileError>::from_bytes(answer.clone())
        .map_err(|error| FileError::Unavailable(error.to_string()))?
}

fn occupied(path: &str) -> FileError {
    denied(
        "a path that does not exist yet, or write on the key",
        &format!("{PERMISSION_PREFIX}{path}"),
    )
}
