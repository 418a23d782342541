//! Some clusters start with the previous format, and finish their upgrade during faults and changes of
//! members. `world/formats.rs` checks them.

use synod_base::FormatVersion;
use synod_node::{Request, RequestToken};

use super::{Alarm, Kind, Run};

pub(super) fn first_format(kind: Kind, seed: u64) -> FormatVersion {
    match kind == Kind::Keys && seed.is_multiple_of(3) {
        true => FormatVersion::V4,
        false => FormatVersion::CURRENT,
    }
}

impl Run {
    pub(super) fn plan_upgrade(&mut self) {
        if first_format(self.kind, self.seed) < FormatVersion::CURRENT {
            self.alarm_in(10_000, Alarm::FinishUpgrade);
        }
    }

    pub(super) fn finish_upgrade(&mut self) {
        if !self.world.has_finished_upgrade && self.world.now < self.stop_at {
            let (host, token) = (self.random_host(), RequestToken(self.number()));
            self.world.ask(host, token, Request::FinishUpgrade);
            self.alarm_in(500, Alarm::FinishUpgrade);
        }
    }
}
