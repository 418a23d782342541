//! What the programs do: each kind of work is done by several of them, until they are told to stop.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use synod_client::barrier;
use synod_client::channel::{Channel, ChannelError};
use synod_client::counter::{Counter, NumberError};
use synod_client::ids::{IdSettings, IdSource, Layout};
use synod_client::select::{Choice, Selected, select};
use synod_client::{ClientError, Embedded, Happened, Kv, OwnershipError, Session, lock};
use synod_state::kv::PutRequest;
use tokio::time::sleep;

use super::{rate_limits, services, sql, tasks};
use crate::history::{TrueTime, Violation};

/// What a program does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Work {
    /// Adds 1 to a counter.
    Count,
    /// Adds 1 to a number that only the owner of a lock may write, by reading and writing it.
    Lock,
    /// Holds one or two of three permits.
    Semaphore,
    Send,
    Receive,
    /// Gives ids by a clock that jumps.
    Ids,
    /// Meets others at a barrier.
    Meet,
    /// Puts tasks into a queue.
    Submit,
    /// Runs tasks from that queue.
    DoTasks,
    /// Registers instances of a service.
    Serve,
    /// Calls them, and probes them.
    Route,
    /// Admits requests under a shared rate limit.
    Gateway,
    SqlRouter,
    SqlOperator,
}

/// What all programs of a run have seen.
#[derive(Debug, Default)]
pub(super) struct Observations {
    pub(super) now: TrueTime,
    pub(super) is_healed: bool,
    pub(super) stop: bool,
    /// No node hears them any more.
    pub(super) is_over: bool,
    pub(super) violations: Vec<Violation>,
    pub(super) counted: Increments,
    pub(super) guarded: Increments,
    /// Permits of each holder that believes to have them.
    permits: BTreeMap<u64, u32>,
    pub(super) entered: u64,
    meeting: BTreeMap<u64, BarrierVisit>,
    pub(super) passed: u64,
    pub(super) sent: BTreeSet<Bytes>,
    /// Sends with an unknown outcome.
    pub(super) perhaps_sent: BTreeSet<Bytes>,
    pub(super) received: BTreeSet<Bytes>,
    pub(super) ids: BTreeSet<i64>,
    pub(super) tasks: tasks::Observed,
    pub(super) services: services::Observed,
    pub(super) rate_limits: rate_limits::Observed,
    pub(super) sql: sql::Observed,
}

/// The outcomes of all increments of one number.
#[derive(Debug, Default)]
pub(super) struct Increments {
    /// The values that acknowledged increments returned.
    pub(super) sums: BTreeSet<i64>,
    /// Values returned more than once.
    pub(super) twice: Vec<i64>,
    /// Those whose outcome nobody knows.
    pub(super) unknown: u64,
}

pub(super) type Shared = Arc<Mutex<Observations>>;

impl Work {
    /// Each as often as it is done at a time.
    pub(super) const ALL: [Work; 29] = [
        Work::Count,
        Work::Count,
        Work::Count,
        Work::Lock,
        Work::Lock,
        Work::Lock,
        Work::Semaphore,
        Work::Semaphore,
        Work::Semaphore,
        Work::Send,
        Work::Send,
        Work::Receive,
        Work::Receive,
        Work::Ids,
        Work::Ids,
        Work::Meet,
        Work::Meet,
        Work::Meet,
        Work::Submit,
        Work::DoTasks,
        Work::DoTasks,
        Work::DoTasks,
        Work::Serve,
        Work::Serve,
        Work::Route,
        Work::Route,
        Work::Gateway,
        Work::Gateway,
        Work::Gateway,
    ];

    /// Receivers and barrier parties must not crash: a taken message would be lost, and the other parties
    /// would wait forever. Nor must the SQL operator, whose pause nobody else would end.
    pub(super) fn may_die(self) -> bool {
        !matches!(self, Work::Receive | Work::Meet | Work::SqlOperator)
    }

    pub(super) async fn run(
        self,
        kv: Embedded,
        observations: Shared,
        mut random: Rng,
        number: u64,
    ) {
        match self {
            Work::Count => count(&kv, &observations, &mut random).await,
            Work::Lock => write_under_lock(&kv, &observations, &mut random).await,
            Work::Semaphore => hold_permits(&kv, &observations, &mut random, number).await,
            Work::Send => send(&kv, &observations, &mut random, number).await,
            Work::Receive => receive(&kv, &observations).await,
            Work::Ids => give_ids(&kv, &observations, &mut random).await,
            Work::Meet => meet(&kv, &observations, &mut random, number).await,
            Work::Submit => tasks::submit(&kv, &observations, &mut random, number).await,
            Work::Serve => services::serve(&kv, &observations, &mut random, number).await,
            Work::Route => services::route(&kv, &observations, &mut random, number).await,
            Work::Gateway => rate_limits::gateway(&kv, &observations, &mut random, number).await,
            Work::SqlRouter => sql::route(kv, observations, random, number).await,
            Work::SqlOperator => sql::operate(kv, observations, random, number).await,
            Work::DoTasks => tasks::work(&kv, &observations, random).await,
        }
    }
}

pub(super) fn note(observations: &Shared) -> MutexGuard<'_, Observations> {
    observations.lock().expect("who notes something does not panic")
}

pub(super) async fn pause(random: &mut Rng, most_millis: u64) {
    sleep(Duration::from_millis(random.u64(1..=most_millis))).await;
}

async fn count(kv: &Embedded, observations: &Shared, random: &mut Rng) {
    let counter = Counter::new(kv, COUNTER);
    while !note(observations).stop {
        // It may die before it learns of it.
        note(observations).counted.unknown += 1;
        let outcome = match counter.add(1).await {
            Ok(sum) => AddOutcome::Sum(sum),
            Err(NumberError::Client(error)) => AddOutcome::error(&error),
            Err(_) => AddOutcome::NotApplied,
        };
        note(observations).counted.record(outcome);
        pause(random, 200).await;
    }
}

/// When a program has come to the barrier last, and left it.
#[derive(Clone, Copy, Debug, Default)]
struct BarrierVisit {
    came: TrueTime,
    left: TrueTime,
    is_there: bool,
}

impl Observations {
    fn come(&mut self, number: u64) {
        let (came, left) = (self.now, self.now);
        self.meeting.insert(number, BarrierVisit { came, left, is_there: true });
    }

    /// Returns the time of its arrival.
    fn leave(&mut self, number: u64) -> TrueTime {
        let own = self.meeting.entry(number).or_default();
        (own.left, own.is_there) = (self.now, false);
        own.came
    }

    fn pass(&mut self, number: u64) {
        self.passed += 1;
        let came = self.leave(number);
        let were_there = self.meeting.values().filter(|one| one.is_there || one.left >= came);
        let count = were_there.count();
        if count < PARTIES as usize {
            let what = format!("{number} went on with {count} of {PARTIES}: {:?}", self.meeting);
            self.violations.push(Violation::new("barrier", what));
        }
    }

    fn sending(&mut self, message: Bytes, sent: &Result<(), ChannelError>) {
        let knows = match sent {
            Err(ChannelError::Client(error)) => error.happened() == Happened::No,
            _ => true,
        };
        if knows {
            self.perhaps_sent.remove(&message);
        }
        if sent.is_ok() {
            self.sent.insert(message);
        }
    }

    fn given(&mut self, id: i64) {
        if !self.ids.insert(id) {
            self.violations.push(Violation::new("id-once", format!("{id} was given twice")));
        }
    }
}

/// The outcome of one increment, as its client saw it.
enum AddOutcome {
    Sum(i64),
    NotApplied,
    Unknown,
}

impl AddOutcome {
    fn error(error: &ClientError) -> AddOutcome {
        if error.happened() == Happened::No { AddOutcome::NotApplied } else { AddOutcome::Unknown }
    }
}

impl Increments {
    fn record(&mut self, outcome: AddOutcome) {
        self.unknown -= u64::from(!matches!(outcome, AddOutcome::Unknown));
        if let AddOutcome::Sum(sum) = outcome
            && !self.sums.insert(sum)
        {
            self.twice.push(sum);
        }
    }
}

async fn write_under_lock(kv: &Embedded, observations: &Shared, random: &mut Rng) {
    while !note(observations).stop {
        if let Ok(session) = Session::open(kv, TTL_SECONDS).await {
            // A session that was lost is opened anew, whatever it was.
            drop(write_once(kv, observations, random, session).await);
        }
        pause(random, 200).await;
    }
}

async fn write_once(
    kv: &Embedded,
    observations: &Shared,
    random: &mut Rng,
    session: Session<Embedded>,
) -> Result<(), OwnershipError> {
    let held = if random.bool() {
        session.lock(LOCK).await?
    } else {
        let choices = [Choice::Lock(LOCK.into(), session.lease()), Choice::After(RESTLESS)];
        match select(kv, choices).await {
            Ok((_, Selected::Locked(held))) => held,
            _ => return Err(OwnershipError::NotOwner),
        }
    };
    let (_, found) = kv.get(GUARDED).await?;
    let text = found.map(|found| String::from_utf8_lossy(&found.value).into_owned());
    let sum = text.and_then(|text| text.parse().ok()).unwrap_or(0) + 1;
    pause(random, 50).await;
    if random.u8(..10) == 0 {
        // It stands still, perhaps for longer than its lease: whatever it believes, it must not write then.
        drop(session);
        pause(random, 9_000).await;
    }
    let value = i64::to_string(&sum).into();
    let put = PutRequest { key: GUARDED.into(), value, ..PutRequest::default() };
    note(observations).guarded.unknown += 1;
    let written = held.fence(kv).put(put).await;
    let outcome = match &written {
        Ok(_) => AddOutcome::Sum(sum),
        Err(OwnershipError::Client(error)) => AddOutcome::error(error),
        Err(_) => AddOutcome::NotApplied,
    };
    note(observations).guarded.record(outcome);
    written?;
    lock::release(kv, &held).await
}

async fn hold_permits(kv: &Embedded, observations: &Shared, random: &mut Rng, number: u64) {
    while !note(observations).stop {
        let Ok(session) = Session::open(kv, TTL_SECONDS).await else {
            pause(random, 500).await;
            continue;
        };
        while !note(observations).stop && !session.is_lost() {
            let wanted = random.u32(1..=2);
            let held = tokio::select! {
                biased;
                () = session.lost() => break,
                held = lock::acquire(kv, SEMAPHORE, session.lease(), wanted, PERMITS) => held,
            };
            let Ok(held) = held else { break };
            let holding = Holding::begin(observations, number, wanted);
            let millis = random.u64(1..300);
            tokio::select! {
                biased;
                () = session.lost() => {}
                () = sleep(Duration::from_millis(millis)) => {}
            }
            drop(holding);
            if lock::release(kv, &held).await.is_err() {
                break;
            }
        }
    }
}

/// Permits that a program believes to have; a dead one believes nothing.
struct Holding<'a>(&'a Shared, u64);

impl<'a> Holding<'a> {
    fn begin(observations: &'a Shared, number: u64, permits: u32) -> Self {
        let mut observed = note(observations);
        observed.permits.insert(number, permits);
        observed.entered += 1;
        let taken: u32 = observed.permits.values().sum();
        if taken > PERMITS {
            let what = format!("{taken} of {PERMITS} permits: {:?}", observed.permits);
            observed.violations.push(Violation::new("semaphore", what));
        }
        drop(observed);
        Holding(observations, number)
    }
}

impl Drop for Holding<'_> {
    fn drop(&mut self) {
        note(self.0).permits.remove(&self.1);
    }
}

async fn open(kv: &Embedded, random: &mut Rng) -> Channel<Embedded> {
    loop {
        match Channel::open(kv, CHANNEL, 5).await {
            Ok(channel) => return channel,
            Err(_) => pause(random, 500).await,
        }
    }
}

async fn send(kv: &Embedded, observations: &Shared, random: &mut Rng, sender: u64) {
    let channel = open(kv, random).await;
    for number in 0.. {
        if note(observations).stop {
            return;
        }
        let message = Bytes::from(format!("{sender} {number}"));
        note(observations).perhaps_sent.insert(message.clone());
        let sent = channel.send(message.clone()).await;
        note(observations).sending(message, &sent);
        pause(random, 300).await;
    }
}

/// Goes on after the others were told to stop: all that was sent must come.
async fn receive(kv: &Embedded, observations: &Shared) {
    let channel = open(kv, &mut Rng::with_seed(0)).await;
    loop {
        let choices = [Choice::Receive(channel.clone()), Choice::After(RESTLESS)];
        match select(kv, choices).await {
            Ok((_, Selected::Received(message))) => {
                let mut observed = note(observations);
                if !observed.received.insert(message.clone()) {
                    let what = format!("{message:?} was received twice");
                    observed.violations.push(Violation::new("message-once", what));
                }
            }
            Ok(_) => {}
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Three meet again and again, and nobody goes on before the others have come.
async fn meet(kv: &Embedded, observations: &Shared, random: &mut Rng, number: u64) {
    while !note(observations).stop {
        let Ok(session) = Session::open(kv, TTL_SECONDS).await else {
            pause(random, 500).await;
            continue;
        };
        loop {
            pause(random, 100).await;
            note(observations).come(number);
            let passed = tokio::select! {
                biased;
                () = session.lost() => false,
                passed = barrier::wait(kv, BARRIER, session.lease(), PARTIES) => passed.is_ok(),
                () = sleep(Duration::from_secs(20)) => false,
            };
            if passed {
                note(observations).pass(number);
                continue;
            }
            // Others count it until its lease has ended, which every leader change postpones.
            let lease = session.lease();
            drop(session);
            sleep(Duration::from_secs(30)).await;
            while kv.lease_revoke(lease).await.is_err_and(|error| !error.is_lease_not_found()) {
                pause(random, 100).await;
            }
            note(observations).leave(number);
            break;
        }
    }
}

async fn give_ids(kv: &Embedded, observations: &Shared, random: &mut Rng) {
    while !note(observations).stop {
        // A restart, with a clock that is wrong by up to a minute, or runs into a wrong time later.
        let (from, jump) = (random.u64(..60_000), random.u64(..120_000));
        let (shared, jumps_at) =
            (observations.clone(), note(observations).now / MILLIS + random.u64(..5_000));
        let clock = move || {
            let now = note(&shared).now / MILLIS;
            EPOCH_MS + now + if now < jumps_at { from } else { jump }
        };
        let machine = Some(random.u32(..2));
        let settings = IdSettings { layout: Layout::SNOWFLAKE, machine, ..IdSettings::default() };
        let settings = IdSettings { clock: Arc::new(clock), ..settings };
        let Ok(source) = IdSource::open(kv, "ids", settings).await else {
            pause(random, 1_000).await;
            continue;
        };
        for _ in 0..random.u32(..200) {
            let Ok(id) = source.next().await else { break };
            note(observations).given(id);
            pause(random, 50).await;
        }
        if random.bool() {
            drop(source.close().await);
        }
    }
}

pub(super) const COUNTER: &str = "counter";
pub(super) const GUARDED: &str = "guarded";
const LOCK: &[u8] = b"lock";
const SEMAPHORE: &[u8] = b"semaphore";
const CHANNEL: &str = "channel";
const BARRIER: &[u8] = b"barrier";
const PARTIES: u32 = 3;
const RESTLESS: Duration = Duration::from_millis(700);
const PERMITS: u32 = 3;
const TTL_SECONDS: i64 = 4;
pub(super) const MILLIS: u64 = crate::faults::MILLIS;
/// 2026-01-01 in Unix milliseconds.
pub(super) const EPOCH_MS: u64 = 1_767_225_600_000;
