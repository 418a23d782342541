//! The remote client against a real etcd and against members that fail.

mod cut_off;
pub(crate) mod etcd;
mod member;
mod remote;
