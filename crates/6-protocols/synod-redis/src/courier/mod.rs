//! [`Courier`]: takes one connection's batches to partitions, and asks until their fate is known.

mod convoy;
mod crossing;

pub(crate) use convoy::Convoys;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{DecodeError, Encoder, GroupId, Wire};
use synod_resp::commands::{self, Spec};
use synod_resp::partition::{Answer, Ask, Batch, Call, CrossId, Mode, Named, Ran, Ticket};
use synod_resp::{Reply, slot};
use synod_tables::{REDIS_TABLE, Scheme, Table, TableError, Tables};
use tokio::time::{Instant, sleep, timeout_at};

use crate::Front;

/// No new try begins after so long: two elections, and less than the five seconds that go-redis waits.
pub(crate) const PATIENCE: Duration = Duration::from_secs(4);

#[derive(Clone)]
pub(crate) struct Courier {
    pub front: Arc<Front>,
    pub table: Arc<Table>,
    lane: u32,
}

/// Why a command has no reply of its own.
#[derive(Clone, Debug)]
pub(crate) enum Trouble {
    /// Clients send it again by themselves, so it must be certain.
    NotDone(String),
    Unknown(String),
    /// The client's error.
    Refused(Bytes),
}

/// Whose lock is in the way, and since when.
pub(crate) struct Obstacle {
    began: Instant,
    holder: Option<(CrossId, Instant)>,
}

impl Courier {
    /// Makes the table if there is none.
    pub async fn new(front: &Arc<Front>, lane: u32) -> Result<Self, Trouble> {
        let table = match front.router.last_keyspace() {
            Some(table) => table,
            None => Box::pin(make_table(front)).await.map_err(TableError::harmless)?,
        };
        Ok(Courier { front: front.clone(), table, lane })
    }

    pub fn partitions(&self) -> u32 {
        self.table.partitions.len() as u32
    }

    pub fn place_of(&self, name: &[u8]) -> u32 {
        slot::place_of(name, self.partitions())
    }

    pub fn ticket(&self) -> Ticket {
        Ticket { lane: self.lane, number: self.front.next_number() }
    }

    pub async fn call(&self, place: u32, ask: Ask) -> Result<Answer, Trouble> {
        let (call, began) = (Call { place, partitions: self.partitions(), ask }, Instant::now());
        match self.front.router.serve(self.group(place), call.to_bytes()).await {
            Err(TableError::Unknown(_)) => Box::pin(self.insist(call, began)).await,
            other => answer_in(Answer::from_bytes(other?)),
        }
    }

    /// After a try whose fate is unknown. It must end before clients do: those send the command again.
    async fn insist(&self, mut call: Call, began: Instant) -> Result<Answer, Trouble> {
        if let Ask::Run(batch) = &mut call.ask {
            batch.is_again = true;
        }
        let tries = async {
            loop {
                sleep(LEAST_PAUSE).await;
                match self.front.router.serve(self.group(call.place), call.to_bytes()).await {
                    Ok(bytes) => return answer_in(Answer::from_bytes(bytes)),
                    Err(TableError::Unknown(_)) => {}
                    Err(error) => return Err(Trouble::from(error).uncertain()),
                }
            }
        };
        let until = (began + PATIENCE).max(Instant::now() + LAST_CHANCE);
        let unheard = |_| Trouble::Unknown("the partition leader did not respond".into());
        timeout_at(until, tries).await.map_err(unheard)?
    }

    /// With the ticket that it has. Replies come whole.
    pub async fn send(&self, place: u32, batch: &mut Batch) -> Result<Answer, Trouble> {
        let answer = self.deliver(place, batch, Instant::now()).await?;
        self.completed(place, batch.ticket, answer).await
    }

    /// Of long replies only the first part comes.
    async fn deliver(
        &self,
        place: u32,
        batch: &mut Batch,
        began: Instant,
    ) -> Result<Answer, Trouble> {
        match self.front.router.serve(self.group(place), self.encode(place, batch)).await {
            Err(TableError::Unknown(_)) => Box::pin(self.insist_on(place, batch, began)).await,
            other => answer_in(Answer::from_bytes(other?)),
        }
    }

    async fn deliver_anew(
        &self,
        place: u32,
        batch: &mut Batch,
        began: Instant,
    ) -> Result<Answer, Trouble> {
        (batch.ticket, batch.is_again) = (self.ticket(), false);
        self.deliver(place, batch, began).await
    }

    async fn insist_on(
        &self,
        place: u32,
        batch: &mut Batch,
        began: Instant,
    ) -> Result<Answer, Trouble> {
        batch.is_again = true;
        let (partitions, ask) = (self.partitions(), Ask::Run(batch.clone()));
        self.insist(Call { place, partitions, ask }, began).await
    }

    fn encode(&self, place: u32, batch: &mut Batch) -> Bytes {
        let call =
            Call { place, partitions: self.partitions(), ask: Ask::Run(std::mem::take(batch)) };
        let mut out = Encoder::with_capacity(256);
        call.put(&mut out);
        if let Ask::Run(lent) = call.ask {
            *batch = lent;
        }
        out.into_bytes()
    }

    fn group(&self, place: u32) -> GroupId {
        self.table.partitions[place as usize].group
    }

    /// The same answer, with all of its replies.
    async fn completed(
        &self,
        place: u32,
        ticket: Ticket,
        answer: Answer,
    ) -> Result<Answer, Trouble> {
        match answer {
            Answer::Ran(ran) if ran.has_more => Box::pin(self.fetch_rest(place, ticket, ran)).await,
            Answer::Forgotten => Err(Trouble::reply_lost()),
            whole => Ok(whole),
        }
    }

    async fn fetch_rest(
        &self,
        place: u32,
        ticket: Ticket,
        mut ran: Ran,
    ) -> Result<Answer, Trouble> {
        let mut all = ran.replies.to_vec();
        while ran.has_more {
            let more = Box::pin(self.call(place, Ask::More { ticket, from: all.len() as u64 }));
            let Ok(Answer::Ran(part)) = more.await else { return Err(Trouble::reply_lost()) };
            all.extend_from_slice(&part.replies);
            ran.has_more = part.has_more;
        }
        ran.replies = all.into();
        Ok(Answer::Ran(ran))
    }

    /// With a new ticket, past locks, and over several partitions if its first command turns out to need
    /// that.
    pub async fn run(&self, place: u32, batch: &mut Batch) -> Result<Answer, Trouble> {
        let began = Instant::now();
        let answer = self.deliver_anew(place, batch, began).await?;
        self.follow_up(place, batch, answer, began).await
    }

    /// The rest of [`Courier::run`], from its first answer on. Reads whose replies are lost run again.
    async fn follow_up(
        &self,
        place: u32,
        batch: &mut Batch,
        mut answer: Answer,
        began: Instant,
    ) -> Result<Answer, Trouble> {
        let mut obstacle = None;
        loop {
            let is_long_read =
                matches!(&answer, Answer::Ran(ran) if ran.has_more && has_only_read(batch, ran));
            match self.completed(place, batch.ticket, answer).await {
                // The leader has already waited for the holder.
                Ok(Answer::Locked(holder)) if batch.lists_keys() && began.elapsed() < PATIENCE => {
                    Box::pin(self.settle(holder, vec![place])).await?;
                }
                Ok(Answer::Locked(holder)) => {
                    let obstacle = obstacle.get_or_insert_with(Obstacle::new);
                    Box::pin(self.wait_for(place, holder, obstacle)).await?;
                }
                Ok(Answer::Needs(key)) => return Box::pin(self.cross(batch, vec![key])).await,
                Err(_) if is_long_read && began.elapsed() < PATIENCE => {}
                other => return other,
            }
            answer = Box::pin(self.deliver_anew(place, batch, began)).await?;
        }
    }

    /// One command or one transaction, wherever these keys are.
    pub async fn run_at(&self, keys: Vec<Named>, batch: &mut Batch) -> Result<Answer, Trouble> {
        match self.common_place(keys.iter().map(|key| &key.1)) {
            Some(place) => self.run(place, batch).await,
            None => Box::pin(self.cross(batch, keys)).await,
        }
    }

    /// Of no keys, the first.
    pub fn common_place<'a>(&self, names: impl Iterator<Item = &'a Bytes>) -> Option<u32> {
        let mut places = names.map(|name| self.place_of(name));
        let first = places.next().unwrap_or(0);
        places.all(|place| place == first).then_some(first)
    }
}

/// Of the commands that have run.
fn has_only_read(batch: &Batch, ran: &Ran) -> bool {
    let count = if batch.mode == Mode::Each { ran.count as usize } else { batch.commands.len() };
    let reads = |words: &Vec<Bytes>| commands::find(words).is_ok_and(Spec::only_reads);
    batch.commands.iter().take(count).all(reads)
}

fn answer_in(decoded: Result<Answer, DecodeError>) -> Result<Answer, Trouble> {
    match decoded {
        Ok(Answer::Refused(words)) => Err(Trouble::Refused(words)),
        other => other.map_err(|error| Trouble::Unknown(error.to_string())),
    }
}

async fn make_table(front: &Front) -> Result<Arc<Table>, TableError> {
    let began = Instant::now();
    loop {
        let error = match front.router.keyspace(false).await {
            Err(missing @ TableError::NoSuchTable(_)) => {
                let (table, settings) = (REDIS_TABLE.into(), Scheme::Slots(1).into());
                let made = front.router.ask(synod_tables::Ask::Create { table, settings }).await;
                made.err().unwrap_or(missing)
            }
            Err(error @ TableError::Unavailable(_)) => error,
            other => return other,
        };
        if began.elapsed() > PATIENCE || error == TableError::NoRoom {
            return Err(error);
        }
        sleep(LEAST_PAUSE + began.elapsed() / 4).await;
    }
}

impl Obstacle {
    fn new() -> Self {
        Obstacle { began: Instant::now(), holder: None }
    }
}

impl Trouble {
    pub fn unexpected() -> Self {
        Trouble::Unknown("the response does not match the request".into())
    }

    fn reply_lost() -> Self {
        Trouble::Unknown("the reply was lost in a leader change".into())
    }

    /// The same, where an earlier try may have been done.
    pub fn uncertain(self) -> Self {
        match self {
            Trouble::NotDone(why) | Trouble::Unknown(why) => Trouble::Unknown(why),
            Trouble::Refused(words) => Trouble::Unknown(String::from_utf8_lossy(&words).into()),
        }
    }

    /// The same, of something that changes nothing.
    pub fn harmless(self) -> Self {
        if let Trouble::Unknown(why) = self { Trouble::NotDone(why) } else { self }
    }
}

impl From<TableError> for Trouble {
    fn from(error: TableError) -> Self {
        match error {
            TableError::Unknown(why) => Trouble::Unknown(why),
            TableError::Unavailable(why) => Trouble::NotDone(why),
            TableError::NoRoom => format!("OOM {error}").into(),
            TableError::Invalid(why) => format!("ERR {why}").into(),
            other => Trouble::NotDone(other.to_string()),
        }
    }
}

impl From<String> for Trouble {
    fn from(words: String) -> Self {
        Trouble::Refused(words.into())
    }
}

impl From<&'static str> for Trouble {
    fn from(words: &'static str) -> Self {
        Trouble::Refused(words.into())
    }
}

impl From<Trouble> for Reply {
    fn from(trouble: Trouble) -> Self {
        match trouble {
            Trouble::NotDone(why) => {
                Reply::error(format!("TRYAGAIN the command was not executed: {why}"))
            }
            Trouble::Unknown(why) => {
                Reply::error(format!("UNKNOWN the command may have been executed: {why}"))
            }
            Trouble::Refused(words) => Reply::Error(words),
        }
    }
}

/// To ask for a receipt, after a first try that has used up the patience.
const LAST_CHANCE: Duration = Duration::from_millis(500);
const LEAST_PAUSE: Duration = Duration::from_millis(2);
