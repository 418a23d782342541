//! In a third of the seeds, the leader chooses three voters itself, and replaces them during the faults.
//! In all seeds it follows the zones, which the workloads with partitions change.

use std::time::Duration;

use synod_base::NodeId;

use super::{Kind, Run};
use crate::history::Violation;

impl Run {
    pub(super) fn set_voter_policy(&mut self, id: NodeId) {
        let is_automatic = self.has_automatic_voters();
        if let Some(host) = self.world.hosts.get_mut(&id) {
            host.voter_policy.is_automatic = is_automatic;
            host.voter_policy.max_voters = MAX_VOTERS;
            host.voter_policy.replace_after = Duration::from_secs(1);
            host.voter_policy.decode_zones = synod_tables::decode_zones;
        }
    }

    pub(super) fn check_voters(&mut self) {
        let members = self.members();
        // The operator may have left a member without a machine.
        let are_all_up = members.iter().all(|member| self.world.hosts.contains_key(&member.id));
        let count = members.iter().filter(|member| !member.is_learner).count();
        if self.has_automatic_voters() && are_all_up && count != members.len().min(MAX_VOTERS) {
            let what = format!("{count} of {} members vote after healing", members.len());
            self.world.violations.push(Violation::new("voters", what));
        }
    }

    fn has_automatic_voters(&self) -> bool {
        matches!(self.kind, Kind::Keys | Kind::Tables) && self.seed.is_multiple_of(3)
    }
}

const MAX_VOTERS: usize = 3;
