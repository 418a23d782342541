//! Time-ordered IDs that are generated locally: Sonyflake, Snowflake and version 7 UUIDs.
//!
//! The first two need a unique machine number. An [`IdSource`] reserves one in the store for a time range
//! (`reservations.rs`), and generates IDs within that range (`generator.rs`).

mod address;
mod generator;
mod layout;
mod reservations;
mod uuid;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use synod_base::lock;
use synod_request::Happened;
use thiserror::Error;
use tokio::time::Instant;

pub use address::private_address;
pub use layout::{Layout, Parts};
pub use uuid::Uuids;

use crate::error::ClientError;
use crate::kv::Kv;
use generator::{Generated, Generator};
use reservations::{Reservation, Reservations};

/// An ID could not be generated.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum IdError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The current time does not fit into the layout's timestamp.
    #[error("the system clock is outside the time range of this ID layout; correct the clock")]
    Clock,
    /// The explicitly requested machine number is reserved.
    #[error("machine number {machine} is already in use")]
    MachineTaken { machine: u32 },
    /// Every machine number is reserved.
    #[error("all {machines} machine numbers are in use")]
    AllTaken { machines: u32 },
    /// Another application uses these keys.
    #[error("key `{key}` does not contain a machine number record")]
    NotOurs { key: String },
}

/// The settings of an [`IdSource`]. They correspond to Sonyflake's: `StartTime` is [`Layout::since`],
/// `MachineID` is `machine`, and `CheckMachineID` is `is_free`.
#[derive(Clone)]
pub struct IdSettings {
    /// Must be the same for all sources that share a key.
    pub layout: Layout,
    /// A fixed machine number. By default, the low bits of the private IP address are tried first, then any
    /// free number.
    pub machine: Option<u32>,
    /// Returns false for numbers that are assigned outside the store.
    pub is_free: Arc<dyn Fn(u32) -> bool + Send + Sync>,
    /// Returns Unix time in milliseconds.
    pub clock: Arc<dyn Fn() -> u64 + Send + Sync>,
}

impl Default for IdSettings {
    fn default() -> Self {
        IdSettings {
            layout: Layout::SONYFLAKE,
            machine: None,
            is_free: Arc::new(|_| true),
            clock: Arc::new(crate::system_time_ms),
        }
    }
}

/// Generates IDs that stay unique across restarts, failures and clock jumps. Clones share one sequence.
#[derive(Debug)]
pub struct IdSource<K: Kv> {
    shared: Arc<Shared<K>>,
}

impl<K: Kv> Clone for IdSource<K> {
    fn clone(&self) -> Self {
        IdSource { shared: self.shared.clone() }
    }
}

#[derive(Debug)]
struct Shared<K: Kv> {
    reservations: Reservations<K>,
    settings: IdSettings,
    state: Mutex<State>,
    /// Locked during requests to the store.
    reservation: tokio::sync::Mutex<Reservation>,
}

impl std::fmt::Debug for IdSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IdSettings").field("layout", &self.layout).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct State {
    generator: Generator,
    clock: MonotonicClock,
}

/// Follows the wall clock forward, and keeps advancing on its own when that goes back.
#[derive(Clone, Copy, Debug)]
struct MonotonicClock {
    wall_clock_ms: u64,
    since: Instant,
}

impl MonotonicClock {
    fn new(wall_clock_ms: u64) -> Self {
        MonotonicClock { wall_clock_ms, since: Instant::now() }
    }

    fn now(&mut self, wall_clock_ms: u64) -> u64 {
        let monotonic = self.wall_clock_ms + self.since.elapsed().as_millis() as u64;
        if wall_clock_ms > monotonic {
            *self = MonotonicClock::new(wall_clock_ms);
        }
        wall_clock_ms.max(monotonic)
    }
}

impl<K: Kv> IdSource<K> {
    /// Reserves a machine number. Reservations are stored at and under `key`.
    pub async fn open(
        kv: &K,
        key: impl Into<Bytes>,
        settings: IdSettings,
    ) -> Result<Self, IdError> {
        let reservations =
            Reservations { kv: kv.clone(), key: key.into(), layout: settings.layout };
        let clock = MonotonicClock::new((settings.clock)());
        let (reservation, generator) = reserve(&reservations, &settings, clock).await?;
        let state = Mutex::new(State::new(generator, clock, &settings));
        let reservation = tokio::sync::Mutex::new(reservation);
        Ok(IdSource { shared: Arc::new(Shared { reservations, settings, state, reservation }) })
    }

    /// The machine number currently in use.
    #[must_use]
    pub fn machine(&self) -> u32 {
        lock(&self.shared.state).generator.machine()
    }

    /// Returns a unique ID that is greater than this source's previous ones.
    pub async fn next(&self) -> Result<i64, IdError> {
        loop {
            let (generated, until) = self.generate()?;
            match generated {
                Generated::Id(id) => return Ok(id),
                Generated::SequenceExhausted => {
                    let unit = Duration::from_millis(self.shared.settings.layout.unit_ms);
                    tokio::time::sleep(unit).await;
                }
                Generated::ReservationExpired => self.extend(until).await?,
            }
        }
    }

    /// Releases the machine number for immediate reuse.
    pub async fn close(self) -> Result<(), IdError> {
        let reservation = *self.shared.reservation.lock().await;
        let last_used = {
            let mut state = lock(&self.shared.state);
            let last_used = state.generator.time();
            // Forces remaining clones to make a new reservation.
            state.generator = Generator::new(
                self.shared.settings.layout,
                state.generator.machine(),
                last_used,
                0,
            );
            last_used
        };
        self.shared.reservations.release(reservation, last_used).await
    }

    fn generate(&self) -> Result<(Generated, u64), IdError> {
        let Shared { settings, .. } = &*self.shared;
        let wall_clock_ms = (settings.clock)();
        let state = &mut *lock(&self.shared.state);
        let now = settings.layout.time(state.clock.now(wall_clock_ms)).ok_or(IdError::Clock)?;
        Ok((state.generator.next(now), state.generator.until()))
    }

    /// Extends the reservation that ends at `until`, unless another caller already has.
    async fn extend(&self, until: u64) -> Result<(), IdError> {
        let Shared { reservations, settings, reservation, .. } = &*self.shared;
        let mut reservation = reservation.lock().await;
        let mut clock = {
            let state = lock(&self.shared.state);
            if state.generator.until() != until {
                return Ok(());
            }
            state.clock
        };
        let now = settings.layout.time(clock.now((settings.clock)())).ok_or(IdError::Clock)?;
        match reservations.extend(*reservation, now).await {
            Ok(Some((longer, until))) => {
                *reservation = longer;
                lock(&self.shared.state).generator.extend(until);
                return Ok(());
            }
            // The reservation is lost or in doubt. Abandoning it is safe.
            Ok(None) => {}
            Err(IdError::Client(error)) if error.happened() == Happened::Unknown => {}
            Err(error) => return Err(error),
        }
        let (reserved, generator) = reserve(reservations, settings, clock).await?;
        *reservation = reserved;
        *lock(&self.shared.state) = State::new(generator, clock, settings);
        Ok(())
    }
}

impl State {
    /// Starts the clock after the timestamps that previous owners may have used.
    fn new(generator: Generator, clock: MonotonicClock, settings: &IdSettings) -> Self {
        let last_used = settings.layout.unix_ms(generator.time() + 1);
        let mut clock = clock;
        let now = clock.now((settings.clock)());
        State { generator, clock: MonotonicClock::new(now.max(last_used)) }
    }
}

async fn reserve<K: Kv>(
    reservations: &Reservations<K>,
    settings: &IdSettings,
    mut clock: MonotonicClock,
) -> Result<(Reservation, Generator), IdError> {
    let machines = settings.layout.machines();
    let mut now = || settings.layout.time(clock.now((settings.clock)())).ok_or(IdError::Clock);
    let preferred = settings.machine.unwrap_or_else(|| default_machine().unwrap_or(0) % machines);
    if preferred < machines && (settings.is_free)(preferred) {
        match reservations.try_reserve(preferred, now()?).await {
            Ok(Some(reserved)) => return Ok(reserved),
            Ok(None) => {}
            Err(IdError::Client(error)) if error.happened() == Happened::Unknown => {}
            Err(error) => return Err(error),
        }
    }
    if let Some(machine) = settings.machine {
        return Err(IdError::MachineTaken { machine });
    }
    let in_use = reservations.in_use(now()?).await?;
    let others = (1..machines).map(|step| (preferred + step) % machines);
    for machine in others.filter(|number| !in_use.contains(number) && (settings.is_free)(*number)) {
        if let Some(reserved) = reservations.try_reserve(machine, now()?).await? {
            return Ok(reserved);
        }
    }
    Err(IdError::AllTaken { machines })
}

/// As Sonyflake chooses it: the low 16 bits of the private address.
fn default_machine() -> Option<u32> {
    let [_, _, high, low] = private_address()?.octets();
    Some(u32::from(high) << 8 | u32::from(low))
}
