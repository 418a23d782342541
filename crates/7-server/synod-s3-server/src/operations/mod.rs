//! S3's operations on the file store, which checks the permissions of each call.

mod buckets;
mod copy;
mod delete;
mod dispatch;
mod form;
mod get;
mod list;
mod multipart;
mod properties;
mod put;

pub(crate) use dispatch::run;
pub(crate) use form::FormUpload;
pub(crate) use list::lists_metadata;
