//! Bounds the lines of one interval, and counts the events that are left out.
//!
//! Each combination of kind and outcome has its own limits, so refused requests cannot displace changes.

use std::collections::HashMap;
use std::net::IpAddr;

use synod_client::audit::{Kind, Outcome};

/// The events that share a limit. `None` stands for any.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Source {
    pub kind: Kind,
    pub outcome: Outcome,
    pub address: Option<IpAddr>,
    pub user: Option<String>,
}

/// Only a line that passes adds sources, which bounds the memory and the number of summaries.
#[derive(Debug, Default)]
pub(super) struct Limits {
    passed: HashMap<Source, u32>,
    pub suppressed: HashMap<Source, u64>,
}

impl Limits {
    pub fn pass(&mut self, kind: Kind, outcome: Outcome, address: IpAddr, user: &str) -> bool {
        let sources = [(Some(address), Some(user.to_owned())), (Some(address), None), (None, None)]
            .map(|(address, user)| Source { kind, outcome, address, user });
        let limits = if outcome == Outcome::Ok { MAX_CHANGES } else { MAX_OTHERS };
        for (source, limit) in sources.iter().zip(limits) {
            if self.passed.get(source) == Some(&limit) {
                *self.suppressed.entry(source.clone()).or_default() += 1;
                return false;
            }
        }
        for source in sources {
            *self.passed.entry(source).or_default() += 1;
        }
        true
    }

    /// Counts a line that has passed, but has found the writer's queue full.
    pub fn on_dropped(&mut self, kind: Kind, outcome: Outcome) {
        *self.suppressed.entry(Source { kind, outcome, address: None, user: None }).or_default() +=
            1;
    }
}

/// For a user at an address, for an address, and for the node.
const MAX_CHANGES: [u32; 3] = [1000, 2000, 4000];
const MAX_OTHERS: [u32; 3] = [20, 100, 400];
