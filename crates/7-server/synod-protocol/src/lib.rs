//! The interface between a server and the protocols that it serves.
//!
//! A [`Protocol`] declares its listeners and settings as data. From these the server derives flags,
//! configuration keys, address checks, certificate names and start-up output. It binds the sockets before
//! the node starts, and then starts the protocol with a [`Context`].

mod api_guard;
mod api_metrics;
mod background;
mod context;
mod deprecated;
mod endpoint;
mod endpoint_security;
mod extensions;
mod listener;
mod node_addresses;
pub mod objects;
pub mod outside;
mod protocol;
mod setting_type;
mod settings;
pub mod sites;
mod sockets;
pub mod sql;
mod tcp_port;
mod typed_setting;

pub use api_guard::{ApiGuard, json_response};
pub use api_metrics::ApiMetrics;
pub use context::{AlertSource, Context, MetricRegistry, PeerExchange, Topic};
#[doc(hidden)]
pub use endpoint::{Endpoint, PairingError};
#[doc(hidden)]
pub use endpoint_security::EndpointSecurity;
pub use extensions::Extensions;
pub use listener::{DefaultPort, Listener, Security, Transport};
#[doc(hidden)]
pub use node_addresses::{HostPort, NodeAddresses};
pub use protocol::{Protocol, Service};
pub use setting_type::SettingType;
pub use settings::{Setting, SettingError, SettingKind, Settings};
pub use sockets::Sockets;
pub use tcp_port::TcpPort;
pub use typed_setting::TypedSetting;
