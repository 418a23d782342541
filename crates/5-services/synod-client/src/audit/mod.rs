//! Reports failed logins, denials and administrative changes to a server's audit log.
//!
//! A port runs each connection or request in a [`Scope`], so code at any depth can report an event without
//! knowing the client. Outside a scope, which includes spawned tasks, nothing is reported. Callers pass
//! names, and never values or secrets. `synod_net::audit` limits, formats and writes the events.

mod event;
pub(crate) mod requests;
mod scope;

pub use event::{Change, Event, Kind, Outcome, Sink};
pub use scope::{Scope, denied, login_failed, mark_change, note_object, set_user};
