//! Adds a protocol to a server. A [`Protocol`] declares its listeners and settings, and the server starts it
//! with a [`Context`].

pub use synod_server::protocol::{
    Context, DefaultPort, Listener, MetricRegistry, Protocol, Security, Service, Setting,
    SettingError, SettingKind, Settings, Sockets, TcpPort, Transport,
};
