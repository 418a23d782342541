//! Authorizes calls. Each call of a transfer is checked, so a revoked permission ends the transfer.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_files::{
    Call, Commit, Condition, FileError, PERMISSION_PREFIX, Transport, directory_prefix,
};
use synod_node::{Identity, RequestError};
use synod_state::auth::Access::{self, Read, Write};
use synod_state::auth::{AuthQuestion, Permission};
use synod_state::kv::KeyRange;

use crate::server::FilesServer;

/// The service, with the permissions of one sender.
pub(crate) struct Authorized {
    pub server: Arc<FilesServer>,
    pub who: Identity,
}

impl Transport for Authorized {
    fn send(&self, call: Call) -> BoxFuture<'_, Result<Bytes, FileError>> {
        Box::pin(async {
            if self.server.users.borrow().enabled {
                call.check()?;
                self.authorize(&call).await?;
            }
            self.server.service.send(call).await
        })
    }
}

impl Authorized {
    /// Whether the sender is a current user, or need not be one.
    pub fn is_admitted(&self) -> bool {
        self.server.users.borrow().admits(&self.who)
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
                        self.on_prefix(&directory_prefix(path)).await
                    }
                    Condition::Exists(path) => self.on_path(Read, path),
                    Condition::Vacant(_) | Condition::Always => Ok(()),
                }
            }
            Call::Stat(path) => self.on_path(Write, path).or_else(|_| self.on_path(Read, path)),
            Call::Read { file, .. } => self.on_path(Read, &file.path),
            Call::List(list) => self.on_prefix(&list.prefix).await,
            Call::Remove(files) => {
                files.iter().try_for_each(|file| self.on_path(Write, &file.path))
            }
            Call::Rename(rename) => rename.paths().try_for_each(|[from, to]| {
                self.on_path(Read, &from)
                    .and(self.on_path(Write, &from))
                    .and(self.on_path(Write, &to))
            }),
        }
    }

    fn on_path(&self, access: Access, path: &str) -> Result<(), FileError> {
        let (known, key) = (self.server.users.borrow(), format!("{PERMISSION_PREFIX}{path}"));
        match known.allows(&self.who, access, &key) {
            true => Ok(()),
            false => Err(denied(
                if access == Read { "read on the key" } else { "write on the key" },
                &key,
            )),
        }
    }

    async fn on_prefix(&self, prefix: &str) -> Result<(), FileError> {
        let key = format!("{PERMISSION_PREFIX}{prefix}");
        let permission = Permission { access: Read, range: KeyRange::prefix(key.clone()) };
        let user = self.server.node.on_behalf_of(self.who.clone());
        match user.authorize(AuthQuestion::IsPermitted(permission)).await {
            Ok(()) => Ok(()),
            Err(RequestError::Forbidden(_)) => Err(denied("read on the prefix", &key)),
            Err(error) => Err(FileError::Unavailable(error.to_string())),
        }
    }
}

fn denied(what: &str, key: &str) -> FileError {
    FileError::Forbidden(format!("permission denied: the user needs {what} {key:?}"))
}
