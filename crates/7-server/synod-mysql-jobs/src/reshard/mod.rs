//! Moves tables to another distribution while they are in use. Start reading at `step`.

mod alteration;
mod attempt;
mod audit;
mod cascade;
mod chunk;
mod following;
mod key;
mod layout;
mod mover;
mod preflight;
mod proposal;
mod record;
mod relations;
mod request;
mod step;
mod tables;
mod transfer;
mod triggers;
mod watch;

pub use alteration::{Alteration, has_same_type, keeps_values, plan_alteration};
pub use attempt::attempt;
pub use key::{Key, KeyColumn, KeyType};
pub use layout::Layout;
pub use proposal::propose;
pub use record::{Reshard, enter, release};
pub use request::{start_moves, start_reshard};
pub use step::Phase;
pub use watch::Image;
