//! [`WithPublic`]: the rights of one S3 request, which are its sender's and those of everybody.
//!
//! A policy is read only if the sender's rights do not suffice, and then anew for each request. An object's
//! ACL is checked in the answer that the request goes on with, so a private replacement is never served.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_base::{Decoder, Wire, lock};
use synod_files::objects::property::ACL;
use synod_files::objects::{Object, ObjectCall, ObjectChange, ObjectQuery};
use synod_files::{Call, FileError, Files, Transport};
use synod_node::Identity;
use synod_s3::{Action, Policy};

use crate::rights::{Authorized, report_denial};
use crate::server::FilesServer;

pub(crate) struct WithPublic {
    server: Arc<FilesServer>,
    sender: Option<Authorized>,
    action: Action,
    /// By bucket. A copy has two.
    policies: Mutex<BTreeMap<String, Arc<Policy>>>,
    /// The path at which the request has found an object with a public ACL.
    public_path: OnceLock<String>,
}

impl Transport for WithPublic {
    fn send(&self, mut call: Call) -> BoxFuture<'_, Result<Bytes, FileError>> {
        Box::pin(async move {
            let admitted = match &self.sender {
                Some(sender) => sender.admit(&mut call).await.map(|how| (sender, how)),
                None => Err(not_public()),
            };
            match admitted {
                Err(denial @ FileError::Forbidden(_)) => {
                    Box::pin(self.send_publicly(call)).await?.ok_or_else(|| self.refuse(denial))
                }
                other => {
                    let (sender, admission) = other?;
                    sender.finish(admission, self.server.service.send(call).await).await
                }
            }
        })
    }

    fn send_on_objects(&self, mut call: ObjectCall) -> BoxFuture<'_, Result<Bytes, FileError>> {
        Box::pin(async move {
            let admitted = match &self.sender {
                Some(sender) => sender.admit_on_objects(&mut call).await.map(|how| (sender, how)),
                None => Err(not_public()),
            };
            match admitted {
                Err(denial @ FileError::Forbidden(_)) => {
                    let answer = Box::pin(self.send_publicly_on_objects(call)).await?;
                    answer.ok_or_else(|| self.refuse(denial))
                }
                other => {
                    let (sender, admission) = other?;
                    sender.finish(admission, self.server.service.send_on_objects(call).await).await
                }
            }
        })
    }
}

impl WithPublic {
    pub fn new(server: Arc<FilesServer>, who: Option<Identity>, action: Action) -> Self {
        let sender = who.map(|who| Authorized { server: server.clone(), who });
        WithPublic {
            server,
            sender,
            action,
            policies: Mutex::default(),
            public_path: OnceLock::new(),
        }
    }

    /// `None` unless everybody may make the call.
    async fn send_publicly(&self, call: Call) -> Result<Option<Bytes>, FileError> {
        let (action, path) = match &call {
            Call::Read { file, .. } => (Action::GetObject, &file.path),
            Call::Write { upload, .. } | Call::Renew(upload) | Call::Abort(upload) => {
                (Action::PutObject, &upload.path)
            }
            _ => return Ok(None),
        };
        if self.continues_read(action, path) || self.policy(path).await?.allows(action, path) {
            return self.server.service.send(call).await.map(Some);
        }
        Ok(None)
    }

    /// `None` unless everybody may make the call.
    async fn send_publicly_on_objects(&self, call: ObjectCall) -> Result<Option<Bytes>, FileError> {
        use ObjectQuery::{Head, Held, Open};
        let Some((action, paths)) = self.needs(&call) else { return Ok(None) };
        let publishes = action == Action::PutObject
            && matches!(&call, ObjectCall::Change(change) if change.sets(ACL));
        let finds_object = matches!(call, ObjectCall::Query(Head(_) | Open(_) | Held(_)));
        for path in paths {
            let policy = self.policy(path).await?;
            let is_allowed =
                policy.allows(action, path) && (!publishes || policy.allows_publishing(path));
            if !is_allowed && finds_object && action == Action::GetObject {
                let answer = self.server.service.send_on_objects(call.clone()).await;
                return self.check_acl(answer, path, &policy);
            } else if !is_allowed && !self.continues_read(action, path) {
                return Ok(None);
            }
        }
        self.server.service.send_on_objects(call).await.map(Some)
    }

    /// The answer starts with an object. Only those who may list it learn that it is missing.
    fn check_acl(
        &self,
        answer: Result<Bytes, FileError>,
        path: &str,
        policy: &Policy,
    ) -> Result<Option<Bytes>, FileError> {
        let object = answer.clone().and_then(|bytes| {
            Result::<Object, FileError>::take(&mut Decoder::new(bytes))
                .map_err(|error| FileError::Unavailable(error.to_string()))?
        });
        match object {
            Ok(object) if policy.obeys_acls() && object.attributes.properties.contains_key(ACL) => {
                self.public_path.get_or_init(|| path.into());
                answer.map(Some)
            }
            Err(error) if error.is_transient() || policy.allows(Action::ListBucket, path) => {
                Err(error)
            }
            _ => Ok(None),
        }
    }

    fn continues_read(&self, action: Action, path: &str) -> bool {
        action == Action::GetObject && self.public_path.get().is_some_and(|own| own == path)
    }

    /// The action that a policy must allow for the call, and on which paths.
    fn needs<'a>(&self, call: &'a ObjectCall) -> Option<(Action, &'a [String])> {
        use {ObjectChange as Change, ObjectQuery as Query};
        let own = self.action;
        let read = match own {
            Action::GetObjectAcl | Action::GetObjectTagging => own,
            _ => Action::GetObject,
        };
        let (action, path) = match call {
            ObjectCall::Query(query) => match query {
                Query::Buckets(_) => return None,
                Query::Head(path) | Query::Open(path) => (read, path),
                Query::Held(hold) => (read, &hold.path),
                Query::Bucket(path) | Query::Multiparts { prefix: path, .. } => (own, path),
                Query::List(list) => (own, &list.prefix),
                Query::Multipart(upload) | Query::Parts { upload, .. } => (own, &upload.path),
            },
            ObjectCall::Change(change) => match change {
                Change::Hold(path) => (read, path),
                Change::RenewHold(hold) | Change::Release(hold) => (read, &hold.path),
                Change::Begin(path)
                | Change::Put { path, .. }
                | Change::CreateMultipart { path, .. } => (Action::PutObject, path),
                Change::PutPart { upload, .. } | Change::Complete { upload, .. } => {
                    (Action::PutObject, &upload.path)
                }
                Change::AbortMultipart(upload) => (Action::AbortMultipartUpload, &upload.path),
                Change::SetProperty { path, .. } => (own, path),
                Change::Delete { paths, .. } => {
                    return Some((Action::DeleteObject, paths.as_slice()));
                }
                _ => return None,
            },
        };
        Some((action, std::slice::from_ref(path)))
    }

    async fn policy(&self, path: &str) -> Result<Arc<Policy>, FileError> {
        let name = path.split_once('/').map_or(path, |(name, _)| name);
        let known = lock(&self.policies).get(name).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let objects = Files::new(self.server.service.clone()).objects();
        let policy = match objects.bucket(name).await {
            Err(FileError::NoBucket(_) | FileError::Invalid(_)) => Ok(Policy::default()),
            bucket => Policy::of(name, &bucket?.properties),
        };
        let policy = Arc::new(policy.map_err(|error| FileError::Forbidden(error.message))?);
        lock(&self.policies).insert(name.into(), policy.clone());
        Ok(policy)
    }

    /// The port itself reports the denial of an unsigned request.
    fn refuse(&self, denial: FileError) -> FileError {
        if self.sender.is_some() {
            report_denial(&denial);
        }
        denial
    }
}

fn not_public() -> FileError {
    FileError::Forbidden("this is not public: the request must be signed with an access key".into())
}
