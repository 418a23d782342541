//! [`Linger`]: when a leader ends a patch. Clients that were just answered mostly call again at once, and a
//! sync costs as much as a dozen calls; so a patch stays open for them while calls keep coming.
//!
//! It never sleeps for them, and a lone client waits for nobody.

use std::time::Duration;

use synod_base::Instant;

/// See the module's text.
#[derive(Default)]
pub(super) struct Linger {
    /// Answers since the last patch that no call has followed yet.
    expected: usize,
    /// Since the last call or answer.
    quiet_turns: u32,
    /// The first turn in which the patch could have ended.
    since: Option<Instant>,
    /// Calls were taken since the last patch.
    pub is_open: bool,
}

impl Linger {
    pub fn on_calls(&mut self, count: usize) {
        if count > 0 {
            (self.expected, self.quiet_turns, self.is_open) =
                (self.expected.saturating_sub(count), 0, true);
        }
    }

    pub fn on_answers(&mut self, count: usize) {
        (self.expected, self.quiet_turns) = (self.expected + count, 0);
    }

    /// Asked once a turn. `is_answering`: answers are committed, and leave once the own log has them.
    pub fn goes_on(&mut self, now: Instant, is_answering: bool) -> bool {
        self.quiet_turns += 1;
        self.is_open
            && (is_answering || self.expected > 0)
            && self.quiet_turns <= MAX_QUIET_TURNS
            && now < *self.since.get_or_insert(now) + LONGEST
    }

    pub fn on_patch_ended(&mut self) {
        if self.is_open {
            *self = Linger::default();
        }
    }
}

/// Between two turns the host looks at its sockets. More would leave quick clients idle during each sync.
const MAX_QUIET_TURNS: u32 = 6;
const LONGEST: Duration = Duration::from_millis(2);

#[cfg(test)]
mod tests {
    use super::*;

    fn after_answers(count: usize) -> Linger {
        let mut linger = Linger::default();
        linger.on_answers(count);
        linger.on_calls(1);
        linger
    }

    #[test]
    fn a_patch_ends_when_all_have_called_again_or_nobody_does() {
        assert!(!after_answers(1).goes_on(Instant::ZERO, false));
        let mut linger = after_answers(2);
        assert!((0..MAX_QUIET_TURNS).all(|_| linger.goes_on(Instant::ZERO, false)));
        assert!(!linger.goes_on(Instant::ZERO, false));
    }

    #[test]
    fn answers_that_do_not_leave_do_not_keep_it_open() {
        let mut linger = after_answers(1);
        assert!((0..MAX_QUIET_TURNS).all(|_| linger.goes_on(Instant::ZERO, true)));
        assert!(!linger.goes_on(Instant::ZERO, true));
    }

    #[test]
    fn calls_that_keep_coming_do_not_keep_it_open() {
        let mut linger = after_answers(100);
        for halves in 0..3 {
            linger.on_calls(1);
            assert_eq!(linger.goes_on(Instant::ZERO + LONGEST * halves / 2, true), halves < 2);
        }
    }
}
