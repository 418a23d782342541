//! `synod users`, `synod roles` and `synod auth`. They use etcd's API, so `etcdctl` sees the same users.

mod client;
mod password;
mod resource;
mod role_lock;
mod roles;
mod switch;
mod users;

pub use client::AuthClient;
pub use roles::{Roles, grant_prefixes};
pub use switch::Auth;
pub use users::Users;
