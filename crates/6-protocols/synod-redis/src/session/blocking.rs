//! Commands that wait. In one partition its leader keeps their place, and is told before they end for any
//! reason, so that nothing is popped for nobody. Keys of several partitions are tried again and again.

use std::time::Duration;

use synod_resp::commands::{Keys, Spec};
use synod_resp::partition::{Answer, Batch, Mode};
use synod_resp::{Reply, number};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Session, Words};
use crate::courier::{Courier, Trouble};

impl Session<'_> {
    pub(super) async fn block(
        &mut self,
        spec: &'static Spec,
        words: Words,
        out: &mut Vec<u8>,
    ) -> Result<(), Trouble> {
        let done = self.wait(spec, words).await;
        let mut board = self.client.board();
        board.is_blocked = false;
        match (board.unblocked.take(), done?) {
            (_, Answer::Ran(ran)) => out.extend_from_slice(&ran.replies),
            (Some(true), _) => return Err("UNBLOCKED client unblocked via CLIENT UNBLOCK".into()),
            _ if self.is_closing => {}
            _ => Reply::NilArray.encode(self.protocol, out),
        }
        Ok(())
    }

    async fn wait(&mut self, spec: &'static Spec, words: Words) -> Result<Answer, Trouble> {
        let (courier, began) = (self.courier().await?, Instant::now());
        let place = courier.common_place(spec.keys_in(&words));
        let mut batch = self.batch(Mode::Wait, vec![words]);
        let mut answer = match place {
            Some(place) => courier.run(place, &mut batch).await?,
            None => try_everywhere(&courier, spec, &batch).await?,
        };
        while let Answer::Waits { words, timeout } = answer {
            batch.commands = words.map_or(batch.commands, |words| vec![words]);
            let end = (timeout > 0).then(|| began + Duration::from_millis(timeout).min(LONGEST));
            self.client.board().is_blocked = true;
            answer = match place {
                Some(place) => self.ask_again(&courier, place, &mut batch, end).await?,
                None => tokio::select! {
                    biased;
                    () = self.interrupted(end) => Answer::Nothing,
                    () = sleep(POLL_EVERY) => try_everywhere(&courier, spec, &batch).await?,
                },
            };
        }
        Ok(answer)
    }

    async fn ask_again(
        &mut self,
        courier: &Courier,
        place: u32,
        batch: &mut Batch,
        end: Option<Instant>,
    ) -> Result<Answer, Trouble> {
        batch.is_again = true;
        let mut copy = batch.clone();
        let answer = tokio::select! {
            biased;
            () = self.interrupted(end) => None,
            answer = courier.send(place, &mut copy) => answer.ok(),
        };
        match answer {
            Some(Answer::Locked(_)) => courier.run(place, batch).await,
            Some(answer) => Ok(answer),
            None => {
                batch.mode = Mode::GiveUp;
                let answer = courier.send(place, batch).await.map_err(Trouble::uncertain)?;
                batch.mode = Mode::Wait;
                let is_over = self.is_closing
                    || self.client.board().unblocked.is_some()
                    || end.is_some_and(|end| end <= Instant::now());
                match answer {
                    // Its leader was away for long.
                    Answer::Nothing | Answer::Locked(_) if !is_over => {
                        courier.run(place, batch).await
                    }
                    other => Ok(other),
                }
            }
        }
    }

    /// Returns when the command is to wait no longer.
    async fn interrupted(&mut self, end: Option<Instant>) {
        // It was admitted with other rights.
        self.is_closing |= self.host.access() != self.access;
        loop {
            self.take_messages();
            if self.is_closing || self.client.board().unblocked.is_some() {
                return;
            }
            tokio::select! {
                biased;
                () = self.link.left() => self.is_closing = true,
                () = sleep_until(end.unwrap_or_else(|| Instant::now() + LONGEST)) => return,
                () = self.client.bell.rung() => {}
            }
        }
    }
}

async fn try_everywhere(courier: &Courier, spec: &Spec, batch: &Batch) -> Result<Answer, Trouble> {
    let (Keys::Span(1, -2, 1), [name, keys @ .., time]) = (spec.keys, &batch.commands[0][..])
    else {
        return Box::pin(courier.cross(batch, Vec::new())).await;
    };
    // A plain pop takes from one key, so no list need travel.
    courier.may_cross()?;
    let timeout = number::timeout(time)?;
    for key in keys {
        let commands = vec![vec![name.clone(), key.clone(), time.clone()]];
        let mut one = Batch { mode: Mode::Each, commands, ..batch.clone() };
        match courier.run(courier.place_of(key), &mut one).await? {
            Answer::Ran(ran) if matches!(&ran.replies[..], b"*-1\r\n" | b"_\r\n") => {}
            other => return Ok(other),
        }
    }
    Ok(Answer::Waits { words: None, timeout })
}

const POLL_EVERY: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_hours(24 * 365 * 30);
