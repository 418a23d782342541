//! Adds a protocol to a server. A [`Protocol`] declares its listeners and settings, and the server starts it
//! with a [`Context`].

pub use synod_alerts::doctor::Finding;
pub use synod_client::background::LoopStatus;
pub use synod_client::single_node::{while_leader, while_locked};
pub use synod_console::widgets::{Severity, button, card, code, facts, link, table, text};
pub use synod_console::{Check, Fields, Link, Page, PageError, PageRequest, Section};
pub use synod_net::html::{Html, ToHtml, html};
pub use synod_net::threads::Dispatcher;
pub use synod_server::protocol::objects::ObjectError;
pub use synod_server::protocol::{
    ApiGuard, Context, DefaultPort, Extensions, Listener, MetricRegistry, Protocol, Security,
    Service, Setting, SettingError, SettingKind, SettingType, Settings, Sockets, TcpPort,
    Transport, TypedSetting, declare_settings, json_response, setting_type,
};
