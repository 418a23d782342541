//! Authorizes calls. Each call of a transfer is checked, so a revoked permission ends the transfer.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_base::Wire;
use synod_client::audit::{self, Change, Outcome};
use synod_files::objects::property::{ACL, OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK};
use synod_files::objects::{
    BucketPage, ListObjects, ObjectCall, ObjectChange, ObjectQuery, Publication,
    without_draft_prefix,
};
use synod_files::{
    Call, Commit, Condition, FileError, PERMISSION_PREFIX, Rename, Transport, directory_prefix,
};
use synod_node::{Identity, RequestError};
use synod_state::auth::Access::{self, Read, Write};
use synod_state::auth::{AuthQuestion, Permission};
use synod_state::kv::KeyRange;

use crate::add_only::Admission;
use crate::server::FilesServer;

/// The service, with the permissions of one sender.
pub(crate) struct Authorized {
    pub server: Arc<FilesServer>,
    pub who: Identity,
}

impl Transport for Authorized {
    fn send(&self, mut call: Call) -> BoxFuture<'_, Result<Bytes, FileError>> {
        Box::pin(async move {
            let admission = self.admit(&mut call).await.inspect_err(report_denial)?;
            self.finish(admission, self.server.service.send(call).await).await
        })
    }

    fn send_on_objects(&self, mut call: ObjectCall) -> BoxFuture<'_, Result<Bytes, FileError>> {
        Box::pin(async move {
            let admission = self.admit_on_objects(&mut call).await.inspect_err(report_denial)?;
            let has_users = self.server.users.borrow().enabled;
            match call {
                ObjectCall::Query(ObjectQuery::Buckets(after)) if has_users => {
                    Ok(self.visible_buckets(after).await.to_bytes())
                }
                other => self.finish(admission, self.send_audited(other).await).await,
            }
        })
    }
}

impl Authorized {
    /// It may add a condition to the call.
    pub async fn admit(&self, call: &mut Call) -> Result<Admission, FileError> {
        if self.server.users.borrow().enabled {
            call.check()?;
            if let Err(denial) = self.authorize(call).await {
                if let Call::List(list) = call
                    && self.narrow_to_team(&mut list.prefix)
                {
                    return self.authorize(call).await.map(|()| Admission::Unchanged);
                }
                return self.admit_addition(call, denial).await;
            }
        }
        Ok(Admission::Unchanged)
    }

    /// It may add a condition to the call.
    pub async fn admit_on_objects(&self, call: &mut ObjectCall) -> Result<Admission, FileError> {
        if !self.server.users.borrow().enabled {
            return Ok(Admission::Unchanged);
        } else if !self.is_admitted() {
            return Err(FileError::Forbidden("permission denied: unknown user".into()));
        }
        call.check()?;
        let authorized = match &*call {
            ObjectCall::Change(change) => self.authorize_change(change).await,
            ObjectCall::Query(query) => self.authorize_query(query).await,
        };
        match authorized {
            Ok(()) => Ok(Admission::Unchanged),
            Err(denial) => {
                if let ObjectCall::Query(query) = call
                    && let ObjectQuery::List(list) = query
                    && self.narrow_to_team(&mut list.prefix)
                {
                    return self.authorize_query(query).await.map(|()| Admission::Unchanged);
                }
                self.admit_addition_of_object(call, denial).await
            }
        }
    }

    /// Limits a listing of the root to the names of the sender's team. Returns whether it has.
    fn narrow_to_team(&self, prefix: &mut String) -> bool {
        let users = self.server.users.borrow();
        let team = users.team_of(&self.who).filter(|_| prefix.is_empty());
        team.map(|team| *prefix = synod_base::teams::prefix(team)).is_some()
    }

    /// Whether the sender is a current user, or need not be one.
    pub fn is_admitted(&self) -> bool {
        self.server.users.borrow().admits(&self.who)
    }

    /// Changes of buckets go to the audit log.
    async fn send_audited(&self, call: ObjectCall) -> Result<Bytes, FileError> {
        let (action, name) = match &call {
            ObjectCall::Change(ObjectChange::CreateBucket(name)) => ("create bucket", name),
            ObjectCall::Change(ObjectChange::DeleteBucket(name)) => ("delete bucket", name),
            ObjectCall::Change(ObjectChange::Publish(Publication { draft, .. })) => {
                ("restore directory", &draft.target)
            }
            ObjectCall::Change(ObjectChange::SetBucketProperty { name, .. }) => {
                ("alter bucket", name)
            }
            _ => return self.server.service.send_on_objects(call).await,
        };
        let change = Change::begin(action, name.as_bytes());
        let answer = self.server.service.send_on_objects(call).await;
        // An answer is an encoded result. Only an error needs to decode, so the value has any type.
        match answer.clone().map(Result::<bool, FileError>::from_bytes) {
            Err(error @ FileError::Unknown(_)) | Ok(Ok(Err(error @ FileError::Unknown(_)))) => {
                change.finish(Outcome::Unknown, &error)
            }
            Err(error) | Ok(Ok(Err(error))) => change.finish(Outcome::Failed, &error),
            Ok(_) => change.succeed(),
        }
        answer
    }

    async fn authorize(&self, call: &Call) -> Result<(), FileError> {
        match call {
            Call::Begin(path) => self.on_path(Write, path),
            Call::Write { upload, .. } | Call::Renew(upload) | Call::Abort(upload) => {
                self.on_path(Write, &upload.path)
            }
            Call::Commit(Commit { upload, condition, .. }) => {
                self.on_path(Write, &upload.path)?;
                match condition {
                    Condition::Vacant(path) if *path != upload.path => {
                        self.on_prefix(Read, &directory_prefix(path)).await
                    }
                    Condition::Exists(path) => self.on_path(Read, path),
                    Condition::Vacant(_) | Condition::Always => Ok(()),
                }
            }
            Call::Stat(path) => self.on_path(Write, path).or_else(|_| self.on_path(Read, path)),
            Call::Read { file, .. } => self.on_path(Read, &file.path),
            Call::List(list) => self.on_prefix(Read, &list.prefix).await,
            Call::Remove(files) => {
                files.iter().try_for_each(|file| self.on_path(Write, &file.path))
            }
            Call::Rename(rename) => self.on_rename(rename),
        }
    }

    async fn authorize_change(&self, change: &ObjectChange) -> Result<(), FileError> {
        // Nobody may give the public a right that they lack themselves.
        let needs: &[Access] = if may_publish(change) { &[Write, Read] } else { &[Write] };
        let on_object = |path: &str| needs.iter().try_for_each(|own| self.on_path(*own, path));
        match change {
            ObjectChange::CreateBucket(name)
            | ObjectChange::DeleteBucket(name)
            | ObjectChange::SetBucketProperty { name, .. } => {
                for access in needs {
                    self.on_prefix(*access, &directory_prefix(name)).await?;
                }
                Ok(())
            }
            ObjectChange::Begin(path)
            | ObjectChange::Put { path, .. }
            | ObjectChange::SetProperty { path, .. }
            | ObjectChange::CreateMultipart { path, .. } => on_object(path),
            ObjectChange::PutPart { upload, .. }
            | ObjectChange::Complete { upload, .. }
            | ObjectChange::AbortMultipart(upload) => on_object(&upload.path),
            ObjectChange::Delete { paths, .. } => {
                paths.iter().try_for_each(|path| self.on_path(Write, path))
            }
            ObjectChange::Move { rename, .. } => self.on_rename(rename),
            ObjectChange::Publish(Publication { draft, keep_as, .. }) => {
                self.on_prefix(Read, &draft.target).await?;
                for prefix in keep_as.iter().chain([&draft.target]) {
                    self.on_prefix(Write, prefix).await?;
                }
                Ok(())
            }
            ObjectChange::Hold(path) => self.on_path(Read, path),
            ObjectChange::RenewHold(hold) | ObjectChange::Release(hold) => {
                self.on_path(Read, &hold.path)
            }
        }
    }

    async fn authorize_query(&self, query: &ObjectQuery) -> Result<(), FileError> {
        match query {
            ObjectQuery::Buckets(_) => Ok(()),
            ObjectQuery::Bucket(name) => self.on_bucket(name),
            ObjectQuery::Head(path) | ObjectQuery::Open(path) => self.on_path(Read, path),
            ObjectQuery::Held(hold) => self.on_path(Read, &hold.path),
            ObjectQuery::List(ListObjects { prefix, .. })
            | ObjectQuery::Multiparts { prefix, .. } => self.on_prefix(Read, prefix).await,
            ObjectQuery::Multipart(upload) | ObjectQuery::Parts { upload, .. } => {
                self.on_path(Read, &upload.path).or_else(|_| self.on_path(Write, &upload.path))
            }
        }
    }

    /// Skips pages until it can end one at a visible bucket, because a cursor is a name too.
    async fn visible_buckets(&self, mut after: String) -> Result<BucketPage, FileError> {
        loop {
            let call = ObjectCall::Query(ObjectQuery::Buckets(after));
            let answer = self.server.service.send_on_objects(call).await?;
            let BucketPage { mut buckets, next } = Result::<_, FileError>::from_bytes(answer)
                .map_err(|error| FileError::Unavailable(error.to_string()))??;
            buckets.retain(|bucket| self.on_bucket(&bucket.name).is_ok());
            match (next, buckets.last().map(|last| directory_prefix(&last.name))) {
                (Some(next), None) => after = next,
                (next, last) => return Ok(BucketPage { buckets, next: next.and(last) }),
            }
        }
    }

    /// A user sees a bucket if they may write or add to it, or read any part of it.
    fn on_bucket(&self, name: &str) -> Result<(), FileError> {
        let (prefix, key) = (directory_prefix(name), format!("{PERMISSION_PREFIX}{name}/"));
        let readable = self.server.users.borrow().readable(&self.who);
        if self.may_add(&prefix)
            || readable.iter().any(|range| range.key.starts_with(key.as_bytes()))
        {
            return Ok(());
        }
        self.on_path(Write, &prefix).or_else(|_| self.on_path(Read, &prefix))
    }

    fn on_rename(&self, rename: &Rename) -> Result<(), FileError> {
        rename.paths().try_for_each(|[from, to]| {
            self.on_path(Read, &from).and(self.on_path(Write, &from)).and(self.on_path(Write, &to))
        })
    }

    fn on_path(&self, access: Access, path: &str) -> Result<(), FileError> {
        let path = without_draft_prefix(path);
        let (known, key) = (self.server.users.borrow(), format!("{PERMISSION_PREFIX}{path}"));
        match known.allows(&self.who, access, &key) {
            true => Ok(()),
            false => Err(denied(
                if access == Read { "read on the key" } else { "write on the key" },
                &key,
            )),
        }
    }

    async fn on_prefix(&self, access: Access, prefix: &str) -> Result<(), FileError> {
        let key = format!("{PERMISSION_PREFIX}{}", without_draft_prefix(prefix));
        let permission = Permission { access, range: KeyRange::prefix(key.clone()) };
        let user = self.server.node.on_behalf_of(self.who.clone());
        match user.authorize(AuthQuestion::IsPermitted(permission)).await {
            Ok(()) => Ok(()),
            Err(RequestError::Forbidden(_)) if access == Read => {
                Err(denied("read on the prefix", &key))
            }
            Err(RequestError::Forbidden(_)) => Err(denied("write on the prefix", &key)),
            Err(error) => Err(FileError::Unavailable(error.to_string())),
        }
    }
}

/// Whether the change can make something public. Lifting a protection does so for what it has covered.
fn may_publish(change: &ObjectChange) -> bool {
    match change {
        ObjectChange::SetBucketProperty { key, value, .. } if key == OWNERSHIP => {
            value.as_deref().is_none_or(synod_s3::ownership::enables_acls)
        }
        ObjectChange::SetBucketProperty { key, .. } if key == PUBLIC_ACCESS_BLOCK => true,
        _ => change.sets(ACL) || change.sets(POLICY),
    }
}

pub(crate) fn report_denial(error: &FileError) {
    if let FileError::Forbidden(why) = error {
        let needs = why.strip_prefix(DENIED).unwrap_or(why);
        audit::denied("access files", needs.as_bytes(), "permission denied");
    }
}

pub(crate) fn denied(what: &str, key: &str) -> FileError {
    FileError::Forbidden(format!("{DENIED}{what} {key:?}"))
}

const DENIED: &str = "permission denied: the user needs ";
