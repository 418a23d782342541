//! Whom to ask next, and after which pause: one request's way around the endpoints.
//!
//! As in etcd's client, an endpoint that fails is no reason to give up while another may do better, and a
//! request that may have happened is sent again only if that does no harm. Beyond etcd's: nodes that have
//! no leader are asked again for as long as an election takes, since they refuse at once whoever demands one.

use std::time::Duration;

use synod_request::{Happened, RequestError};
use tokio::time::Instant;

use super::Repeat;
use crate::error::ClientError;

/// For how long an election is waited for.
const ELECTION: Duration = Duration::from_secs(3);

/// Attempts in a row to open a watch again before its reader is told. With the pauses between them this
/// is longer than an election.
const MAX_REOPENS: u32 = 12;

/// The first pause; doubled up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// A request's way around the endpoints.
#[derive(Debug)]
pub(super) struct Round {
    endpoint_count: usize,
    next: usize,
    repeat: Repeat,
    /// Asked since the last pause.
    asked: usize,
    /// So many are asked without a pause.
    asked_at_once: usize,
    patience: Patience,
    pause: Duration,
    /// One of them has no leader.
    is_leaderless: bool,
}

/// When all were asked in vain.
#[derive(Debug)]
enum Patience {
    /// Goes on until then if there is an election.
    Election(Instant),
    /// Goes on for so many pauses whatever the matter is, and as long as somebody waits for a leader: the
    /// watch would have heard nothing either.
    Pauses(u32),
}

impl Round {
    /// Of a request that begins now, at endpoint number `first`.
    pub fn of_request(endpoint_count: usize, first: usize, repeat: Repeat, now: Instant) -> Round {
        // A single endpoint gets a read twice: its connection may just have been replaced.
        let asked_at_once = match repeat {
            Repeat::Harmless => endpoint_count.max(2),
            Repeat::OnlyIfNotApplied => endpoint_count,
        };
        Round {
            endpoint_count,
            next: first % endpoint_count,
            repeat,
            asked: 0,
            asked_at_once,
            patience: Patience::Election(now + ELECTION),
            pause: FIRST_PAUSE,
            is_leaderless: false,
        }
    }

    /// Of a watch that has lost its stream: its servers may be starting again.
    pub fn of_lost_watch(endpoint_count: usize, first: usize, now: Instant) -> Round {
        let round = Round::of_request(endpoint_count, first, Repeat::Harmless, now);
        Round { asked_at_once: 1, patience: Patience::Pauses(MAX_REOPENS - 1), ..round }
    }

    /// Number of the endpoint to ask.
    pub fn endpoint(&self) -> usize {
        self.next
    }

    /// It failed so: the pause before the next one is asked, or what to tell the caller.
    pub fn after(&mut self, error: ClientError, now: Instant) -> Result<Duration, ClientError> {
        let may_repeat = self.repeat == Repeat::Harmless || error.happened() == Happened::No;
        if !error.is_of_endpoint() || !may_repeat {
            return Err(error);
        }
        self.is_leaderless |= error == RequestError::NoLeader.into();
        self.next = (self.next + 1) % self.endpoint_count;
        self.asked += 1;
        if self.asked < self.asked_at_once {
            return Ok(Duration::ZERO);
        }
        let goes_on = match &mut self.patience {
            Patience::Election(end) => self.is_leaderless && now + self.pause <= *end,
            Patience::Pauses(left) if error == RequestError::NoLeader.into() => {
                *left = MAX_REOPENS - 1;
                true
            }
            Patience::Pauses(0) => false,
            Patience::Pauses(left) => {
                *left -= 1;
                true
            }
        };
        if !goes_on {
            // That the others are down is why there is no leader, and less of an answer.
            return Err(if self.is_leaderless { RequestError::NoLeader.into() } else { error });
        }
        self.asked = 0;
        let pause = self.pause;
        self.pause = (pause * 2).min(LONGEST_PAUSE);
        Ok(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unreachable() -> ClientError {
        ClientError::Unreachable { endpoint: "127.0.0.1:1".into(), reason: "refused".into() }
    }

    fn no_leader() -> ClientError {
        RequestError::NoLeader.into()
    }

    /// Endpoints asked, and what is said in the end, if each fails with the next of these, again and again.
    fn walk(mut round: Round, errors: &[ClientError]) -> (Vec<usize>, ClientError) {
        let (mut now, mut asked) = (Instant::now(), Vec::new());
        for error in errors.iter().cycle() {
            asked.push(round.endpoint());
            match round.after(error.clone(), now) {
                Ok(pause) => now += pause,
                Err(error) => return (asked, error),
            }
        }
        unreachable!("a round ends")
    }

    #[test]
    fn each_endpoint_is_asked_once_if_none_can_be_reached() {
        let now = Instant::now();
        let write = Round::of_request(3, 1, Repeat::OnlyIfNotApplied, now);
        assert_eq!(walk(write, &[unreachable()]), (vec![1, 2, 0], unreachable()));
        let read_of_one = Round::of_request(1, 0, Repeat::Harmless, now);
        assert_eq!(walk(read_of_one, &[unreachable()]), (vec![0, 0], unreachable()));
    }

    #[test]
    fn an_election_is_waited_for_but_not_for_ever() {
        let round = Round::of_request(3, 0, Repeat::OnlyIfNotApplied, Instant::now());
        let (asked, said) = walk(round, &[unreachable(), no_leader(), unreachable()]);
        assert_eq!(said, no_leader(), "and not that the last one cannot be reached");
        assert!((9..=30).contains(&asked.len()), "{asked:?}");
    }

    #[test]
    fn a_server_that_waits_for_a_leader_itself_is_not_asked_again() {
        let began = Instant::now();
        let mut round = Round::of_request(1, 0, Repeat::OnlyIfNotApplied, began);
        assert_eq!(round.after(no_leader(), began + ELECTION), Err(no_leader()));
    }

    #[test]
    fn a_lost_watch_waits_for_a_leader_however_long_that_takes() {
        let mut round = Round::of_lost_watch(2, 0, Instant::now());
        for error in [no_leader(), unreachable()].into_iter().cycle().take(1_000) {
            assert!(round.after(error, Instant::now()).is_ok());
        }
    }

    #[test]
    fn a_lost_watch_waits_for_its_server_to_start_again() {
        let round = Round::of_lost_watch(2, 0, Instant::now());
        let (asked, said) = walk(round, &[unreachable()]);
        assert_eq!((asked.len(), &asked[..3]), (12, &[0, 1, 0][..]));
        assert_eq!(said, unreachable());
    }
}
