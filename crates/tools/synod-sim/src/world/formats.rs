//! Stores the format of each host's data directory, and checks that none could be rolled back once the
//! cluster uses the new format.

use synod_base::{FormatVersion, NodeId};

use super::World;
use crate::history::Violation;

impl World {
    /// Follows each turn of a node, which may have asked to store a format.
    pub(super) fn store_and_check_format(&mut self, id: NodeId, wanted: Option<FormatVersion>) {
        let Some(host) = self.hosts.get_mut(&id) else { return };
        let Some(process) = &mut host.process else { return };
        // The write may fail.
        if let Some(format) = wanted.filter(|_| self.rng.bool()) {
            host.format = format;
            process.node.on_format_stored(format);
        }
        let format = FormatVersion::CURRENT;
        if self.has_finished_upgrade || process.node.format() < format {
            return;
        }
        self.has_finished_upgrade = true;
        for member in process.node.members() {
            if self.hosts.get(&member.id).is_some_and(|host| host.format < format) {
                let what = format!("{id} uses format {format}, which {} has not stored", member.id);
                self.violations.push(Violation::new("format-stored", what));
            }
        }
    }
}
