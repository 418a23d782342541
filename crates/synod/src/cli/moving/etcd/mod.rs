//! Moves a running etcd into an unused Synod cluster. The cluster stores the position, so this side has no
//! state of its own. `synod-node/DESIGN.md` has the design.

mod finish;
mod follow;
mod history;
mod renewals;
mod source;
mod target;
mod users;
mod verify;

pub(super) use finish::finish;
pub(super) use follow::follow;
pub(super) use source::{Etcd, EtcdError, count_keys};
pub(super) use verify::verify;
