//! [`Linger`]: when a leader closes a batch. Clients that have just received a reply usually call again
//! immediately, and a sync costs as much as a dozen calls. So a batch stays open while calls keep coming.
//!
//! The node never sleeps for this, and a single client waits for nobody.

use std::time::Duration;

use synod_base::Instant;

#[derive(Default)]
pub(super) struct Linger {
    /// Clients that have received a reply since the last batch and have not called again.
    expected: usize,
    /// Turns since the last call or reply.
    quiet_turns: u32,
    /// The first turn in which the batch could have been closed.
    since: Option<Instant>,
    /// The batch contains calls.
    has_calls: bool,
}

impl Linger {
    pub fn on_executed(&mut self, client_count: usize) {
        if client_count > 0 {
            self.expected = self.expected.saturating_sub(client_count);
            (self.quiet_turns, self.has_calls) = (0, true);
        }
    }

    pub fn on_replies(&mut self, client_count: usize) {
        (self.expected, self.quiet_turns) = (self.expected + client_count, 0);
    }

    pub fn on_closed(&mut self) {
        self.since = None;
        if self.has_calls {
            *self = Linger::default();
        }
    }

    /// How many clients the batch should wait for. Called once per turn. `is_replying`: replies are
    /// committed and only wait for this node's WAL.
    pub fn expected_clients(
        &mut self,
        now: Instant,
        has_new_calls: bool,
        is_replying: bool,
    ) -> usize {
        self.quiet_turns = if has_new_calls { 0 } else { self.quiet_turns.saturating_add(1) };
        if self.quiet_turns >= MAX_QUIET_TURNS || now >= *self.since.get_or_insert(now) + MAX_DELAY
        {
            0
        } else if is_replying {
            usize::MAX
        } else {
            self.expected
        }
    }
}

/// The node polls its sockets between two turns. More would leave fast clients idle during each sync.
const MAX_QUIET_TURNS: u32 = 6;
const MAX_DELAY: Duration = Duration::from_millis(2);

#[cfg(test)]
mod tests {
    use super::*;

    fn after_replies(count: usize) -> Linger {
        let mut linger = Linger::default();
        linger.on_replies(count);
        linger.on_executed(1);
        linger
    }

    fn quiet_turns(mut linger: Linger, is_replying: bool) -> usize {
        (0..100)
            .take_while(|_| linger.expected_clients(Instant::ZERO, false, is_replying) > 0)
            .count()
    }

    #[test]
    fn a_batch_closes_when_all_have_called_again_or_nobody_does() {
        assert_eq!(quiet_turns(after_replies(1), false), 0);
        assert_eq!(quiet_turns(after_replies(2), false), 5);
    }

    #[test]
    fn replies_that_are_never_sent_do_not_keep_it_open() {
        assert_eq!(quiet_turns(after_replies(1), true), 5);
    }

    #[test]
    fn calls_that_keep_coming_do_not_keep_it_open() {
        let mut linger = after_replies(100);
        for halves in 0..3 {
            let now = Instant::ZERO + MAX_DELAY * halves / 2;
            assert_eq!(linger.expected_clients(now, true, true) > 0, halves < 2);
            linger.on_executed(1);
        }
    }
}
