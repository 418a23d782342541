//! Small batches that set out for a partition at the same moment share one call: the way to a leader and back
//! costs more than most commands. Each keeps its own ticket, receipt and answer.
//!
//! The first of them lets the other connections that are ready have their turn, and then makes the call.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Mutex;
use std::task::Poll;

use synod_base::{Decoder, Encoder, GroupId, Wire};
use synod_resp::partition::{Answer, Ask, Batch, Call, Many};
use synod_tables::TableError;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Courier, LAST_CHANCE, Trouble, answer_in};
use crate::locked;

/// Those that have not left yet.
#[derive(Default)]
pub(crate) struct Convoys(Mutex<BTreeMap<GroupId, Convoy>>);

struct Convoy {
    batches: Encoder,
    seats: Vec<oneshot::Sender<Fate>>,
}

/// What has become of one batch.
enum Fate {
    Answered(Answer),
    NotRun,
    Failed(Trouble),
    Unknown,
}

/// Nobody waits for a convoy whose first has gone.
struct Gathering<'a>(&'a Convoys, GroupId);

impl Convoys {
    /// With whether it is the first. `None`: it is too large, or the convoy is.
    fn join(&self, group: GroupId, batch: &Batch) -> Option<(oneshot::Receiver<Fate>, bool)> {
        if batch.commands.iter().flatten().map(|word| word.len() + 1).sum::<usize>() > MAX_BYTES {
            return None;
        }
        let mut all = locked(&self.0);
        let convoy = all.entry(group).or_insert_with(|| Convoy {
            batches: Encoder::with_capacity(1024),
            seats: Vec::with_capacity(32),
        });
        (convoy.batches.len() <= MAX_BYTES).then(|| {
            let (seat, fate) = oneshot::channel();
            batch.put(&mut convoy.batches);
            convoy.seats.push(seat);
            (fate, convoy.seats.len() == 1)
        })
    }
}

impl Gathering<'_> {
    async fn end(self) -> Convoy {
        // Not `yield_now`, which would look at the sockets again: the node does that.
        let mut has_waited = false;
        poll_fn(|context| {
            if std::mem::replace(&mut has_waited, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        let convoy = locked(&self.0.0).remove(&self.1).expect("only its first takes it");
        std::mem::forget(self);
        convoy
    }
}

impl Drop for Gathering<'_> {
    fn drop(&mut self) {
        locked(&self.0.0).remove(&self.1);
    }
}

impl Courier {
    /// As [`Courier::run`], for commands that run one by one. Others wait if it is not polled.
    ///
    /// Most commands pass here, so what is rare is boxed, and the future stays small.
    pub async fn run_in_convoy(&self, place: u32, batch: &mut Batch) -> Result<Answer, Trouble> {
        let began = Instant::now();
        batch.ticket = self.ticket();
        let Some((fate, is_first)) = self.front.convoys.join(self.group(place), batch) else {
            return Box::pin(self.run(place, batch)).await;
        };
        if is_first {
            Box::pin(self.lead(place, Gathering(&self.front.convoys, self.group(place)))).await;
        }
        match fate.await.unwrap_or(Fate::Unknown) {
            Fate::Answered(Answer::Ran(ran)) if !ran.has_more => Ok(Answer::Ran(ran)),
            rare => Box::pin(self.go_on_alone(place, batch, rare, began)).await,
        }
    }

    async fn lead(&self, place: u32, gathering: Gathering<'_>) {
        let (Convoy { batches, seats }, began) = (gathering.end().await, Instant::now());
        let ask = Ask::Many(Many { count: seats.len() as u32, all: batches.into_bytes() });
        let call = Call { place, partitions: self.partitions(), ask }.to_bytes();
        let answer = self.front.router.serve(self.group(place), call).await;
        let mut answers = match answer.map(Answer::from_bytes) {
            Ok(Ok(Answer::Many(many))) => Ok(Decoder::new(many.all)),
            // As by a leader of an earlier version.
            Ok(Ok(Answer::Refused(_))) => Ok(Decoder::new(Default::default())),
            Ok(_) | Err(TableError::Unknown(_)) => Err(None),
            Err(error) => Err(Some(Trouble::from(error))),
        };
        for seat in seats {
            let fate = match &mut answers {
                Ok(rest) if rest.remaining() == 0 => match began.elapsed() < LAST_CHANCE {
                    true => Fate::NotRun,
                    // A new try would search for a leader as long again.
                    false => Fate::Unknown,
                },
                Ok(rest) => match answer_in(Answer::take(rest)) {
                    Ok(answer) => Fate::Answered(answer),
                    Err(refused @ Trouble::Refused(_)) => Fate::Failed(refused),
                    Err(_) => {
                        answers = Err(None);
                        Fate::Unknown
                    }
                },
                Err(trouble) => trouble.clone().map_or(Fate::Unknown, Fate::Failed),
            };
            // A connection that has ended needs no answer.
            drop(seat.send(fate));
        }
    }

    async fn go_on_alone(
        &self,
        place: u32,
        batch: &mut Batch,
        fate: Fate,
        began: Instant,
    ) -> Result<Answer, Trouble> {
        let answer = match fate {
            Fate::Answered(answer) => answer,
            Fate::NotRun => self.deliver_anew(place, batch, began).await?,
            Fate::Failed(trouble) => return Err(trouble),
            Fate::Unknown => self.insist_on(place, batch, began).await?,
        };
        self.follow_up(place, batch, answer, began).await
    }
}

/// Of a batch, and of those before it.
const MAX_BYTES: usize = 64 * 1024;
