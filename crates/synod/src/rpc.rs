//! Calls a service by name: a load-balancing [`Channel`] for tonic clients.

pub use synod_rpc::{Balance, Channel, ChannelOptions};

#[doc(hidden)]
pub use synod_rpc::shared;
