//! Counters, IDs and locks that a node operates for its clients, over HTTP or the Redis protocol.

mod counters;
mod error;
mod ids;
pub mod locks;

use synod_client::NodeHandle;

pub use counters::Counters;
pub use error::ObjectError;
pub use ids::{IdGenerators, IdKind};

/// State that is kept between requests and shared by all protocols. Cheap to clone.
#[derive(Clone)]
pub struct Objects {
    pub ids: IdGenerators,
    pub counters: Counters,
}

impl Objects {
    /// Writes nothing before somebody asks.
    pub fn new(node: &NodeHandle) -> Self {
        Objects { ids: IdGenerators::new(node.clone()), counters: Counters::default() }
    }
}
