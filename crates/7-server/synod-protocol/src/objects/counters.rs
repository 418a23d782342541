//! A cache of counter handles.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use synod_base::lock;
use synod_client::Embedded;
use synod_client::counter::Counter;
use synod_node::Identity;

/// Those that were added to lately, each on behalf of somebody: what many clients add at a time is written
/// together, and each new one costs a lease.
#[derive(Clone, Default)]
pub struct Counters(Arc<Mutex<Cache>>);

type Cache = HashMap<(Identity, String), Counter<Embedded>>;

impl Counters {
    /// `kv` acts on behalf of `who`.
    pub fn of(&self, who: &Identity, kv: &Embedded, name: &str) -> Counter<Embedded> {
        let mut known = lock(&self.0);
        if known.len() >= MAX_CACHED {
            known.clear();
        }
        let which = (who.clone(), name.to_owned());
        known.entry(which).or_insert_with(|| Counter::new(kv, name.to_owned())).clone()
    }
}

const MAX_CACHED: usize = 1_024;
