//! A turn for the partitions skips the coordination group while that has nothing to do.
//!
//! After a run without output, the group is idle until its next input or deadline. Only latency depends on
//! this, because every tick runs it.

use synod_base::Instant;

use super::Node;
use crate::effects::Effects;

impl Node {
    /// Whether another turn would do nothing now, although the last one had effects.
    #[must_use]
    pub fn is_idle(&self, now: Instant) -> bool {
        now < self.io.skip_until
            && self.io.stopped.is_none()
            && !self.has_output()
            && self.groups.is_idle(now)
    }

    /// Whether a partition needs a task or another turn at once.
    #[must_use]
    pub fn has_partition_work(&self) -> bool {
        self.groups.is_busy()
    }

    /// Every input that can give the coordination group work calls this.
    pub(crate) fn wake_coordination(&mut self) {
        self.io.skip_until = Instant::ZERO;
    }

    pub(super) fn run_unless_idle(&mut self, now: Instant, effects: &mut Effects) {
        if now < self.io.skip_until {
            self.io.now = now;
            return;
        }
        let before = (effects.log.len(), self.state.applied.position);
        self.run(now, effects);
        if self.groups.is_in_use
            && !self.has_output()
            && before == (effects.log.len(), self.state.applied.position)
        {
            self.io.skip_until = self.coordination_deadline(self.io.next_tick);
        }
    }

    fn has_output(&self) -> bool {
        let io = &self.io;
        io.send.len() + io.replies.len() + io.deferred_reads.len() + io.deliveries.len() > 0
    }
}
