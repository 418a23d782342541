//! Ids that sort by time, given without asking anybody: as Sonyflake and Snowflake lay them out, or as UUIDs
//! of version 7.
//!
//! The first two need a machine number that nobody else has. An [`IdSource`] borrows one from the store, with
//! a span of time that is its own (`numbers.rs`), and gives ids within it (`mint.rs`).

mod address;
mod layout;
mod mint;
mod numbers;
mod uuid;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use synod_request::Happened;
use thiserror::Error;
use tokio::time::Instant;

pub use address::private_address;
pub use layout::{Layout, Parts};
pub use uuid::Uuids;

use crate::error::ClientError;
use crate::kv::Kv;
use mint::{Mint, Minted};
use numbers::{Loan, Numbers};

/// Why there is no id.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum IdError {
    /// The store has no answer.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The clock shows a time for which the layout has no bits.
    #[error("the system clock is outside the time range of this ID layout; correct the clock")]
    Clock,
    /// This very number was asked for.
    #[error("machine number {machine} is already in use")]
    MachineTaken {
        /// Which.
        machine: u32,
    },
    /// All are.
    #[error("all {machines} machine numbers are in use")]
    AllTaken {
        /// How many there are.
        machines: u32,
    },
    /// Somebody else uses these keys.
    #[error("key `{key}` does not contain a machine number record")]
    NotOurs {
        /// Which.
        key: String,
    },
}

/// What ids are like, and who gives them. Sonyflake's settings, with its meaning: `StartTime` is
/// [`Layout::since`], `MachineID` is `machine`, `CheckMachineID` is `is_free`.
#[derive(Clone)]
pub struct IdSettings {
    /// How ids are made up. All that share a key must have the same.
    pub layout: Layout,
    /// The number that this machine must have. If left out, the low bits of its private address are tried
    /// first, and then whatever is free.
    pub machine: Option<u32>,
    /// False for a number that somebody has who does not ask the store.
    pub is_free: Arc<dyn Fn(u32) -> bool + Send + Sync>,
    /// Milliseconds since 1970.
    pub clock: Arc<dyn Fn() -> u64 + Send + Sync>,
}

impl Default for IdSettings {
    fn default() -> Self {
        IdSettings {
            layout: Layout::SONYFLAKE,
            machine: None,
            is_free: Arc::new(|_| true),
            clock: Arc::new(unix_ms),
        }
    }
}

/// Gives ids that nobody else gives, over restarts, failures and clocks that jump. A clone gives of the same.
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
    numbers: Numbers<K>,
    settings: IdSettings,
    giving: Mutex<Giving>,
    /// Held while the store is asked.
    loan: tokio::sync::Mutex<Loan>,
}

impl std::fmt::Debug for IdSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IdSettings").field("layout", &self.layout).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct Giving {
    mint: Mint,
    clock: SteadyClock,
}

/// A clock that follows another one, but never goes back: then it goes on by itself.
#[derive(Clone, Copy, Debug)]
struct SteadyClock {
    shown_ms: u64,
    since: Instant,
}

impl SteadyClock {
    fn new(shown_ms: u64) -> Self {
        SteadyClock { shown_ms, since: Instant::now() }
    }

    fn now(&mut self, shown_ms: u64) -> u64 {
        let steady = self.shown_ms + self.since.elapsed().as_millis() as u64;
        if shown_ms > steady {
            *self = SteadyClock::new(shown_ms);
        }
        shown_ms.max(steady)
    }
}

impl<K: Kv> IdSource<K> {
    /// A source whose machine numbers are kept at `key` and below.
    pub async fn open(
        kv: &K,
        key: impl Into<Bytes>,
        settings: IdSettings,
    ) -> Result<Self, IdError> {
        let numbers = Numbers { kv: kv.clone(), key: key.into(), layout: settings.layout };
        let clock = SteadyClock::new((settings.clock)());
        let (loan, mint) = borrow(&numbers, &settings, clock).await?;
        let giving = Mutex::new(Giving::new(mint, clock, &settings));
        let loan = tokio::sync::Mutex::new(loan);
        Ok(IdSource { shared: Arc::new(Shared { numbers, settings, giving, loan }) })
    }

    /// The number under which it gives ids now.
    #[must_use]
    pub fn machine(&self) -> u32 {
        self.giving().mint.machine()
    }

    /// An id that nobody else has got or will get. They ascend.
    pub async fn next(&self) -> Result<i64, IdError> {
        loop {
            let (minted, until) = self.mint()?;
            match minted {
                Minted::Id(id) => return Ok(id),
                Minted::Full => {
                    let unit = Duration::from_millis(self.shared.settings.layout.unit_ms);
                    tokio::time::sleep(unit).await;
                }
                Minted::Over => self.extend(until).await?,
            }
        }
    }

    /// Gives the machine number back, for whoever comes next.
    pub async fn close(self) -> Result<(), IdError> {
        let loan = *self.shared.loan.lock().await;
        let spent = {
            let mut giving = self.giving();
            let spent = giving.mint.time();
            // Clones of it must borrow anew.
            giving.mint = Mint::new(self.shared.settings.layout, giving.mint.machine(), spent, 0);
            spent
        };
        self.shared.numbers.give_back(loan, spent).await
    }

    fn mint(&self) -> Result<(Minted, u64), IdError> {
        let Shared { settings, .. } = &*self.shared;
        let shown = (settings.clock)();
        let giving = &mut *self.giving();
        let now = settings.layout.time(giving.clock.now(shown)).ok_or(IdError::Clock)?;
        Ok((giving.mint.next(now), giving.mint.until()))
    }

    /// Makes the span longer that ends at `until`, unless another caller has done that.
    async fn extend(&self, until: u64) -> Result<(), IdError> {
        let Shared { numbers, settings, loan, .. } = &*self.shared;
        let mut loan = loan.lock().await;
        let mut clock = {
            let giving = self.giving();
            if giving.mint.until() != until {
                return Ok(());
            }
            giving.clock
        };
        let now = settings.layout.time(clock.now((settings.clock)())).ok_or(IdError::Clock)?;
        match numbers.extend(*loan, now).await {
            Ok(Some((longer, until))) => {
                *loan = longer;
                self.giving().mint.extend(until);
                return Ok(());
            }
            // Lost, or nobody knows: a span that was written and is not used harms nobody.
            Ok(None) => {}
            Err(IdError::Client(error)) if error.happened() == Happened::Unknown => {}
            Err(error) => return Err(error),
        }
        let (borrowed, mint) = borrow(numbers, settings, clock).await?;
        *loan = borrowed;
        *self.giving() = Giving::new(mint, clock, settings);
        Ok(())
    }

    fn giving(&self) -> MutexGuard<'_, Giving> {
        self.shared.giving.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Giving {
    /// Its clock begins behind the times that others have used.
    fn new(mint: Mint, clock: SteadyClock, settings: &IdSettings) -> Self {
        let spent = settings.layout.unix_ms(mint.time() + 1);
        let mut clock = clock;
        let now = clock.now((settings.clock)());
        Giving { mint, clock: SteadyClock::new(now.max(spent)) }
    }
}

async fn borrow<K: Kv>(
    numbers: &Numbers<K>,
    settings: &IdSettings,
    mut clock: SteadyClock,
) -> Result<(Loan, Mint), IdError> {
    let machines = settings.layout.machines();
    let mut now = || settings.layout.time(clock.now((settings.clock)())).ok_or(IdError::Clock);
    let wish = settings.machine.unwrap_or_else(|| own_number().unwrap_or(0) % machines);
    if wish < machines && (settings.is_free)(wish) {
        match numbers.borrow_one(wish, now()?).await {
            Ok(Some(borrowed)) => return Ok(borrowed),
            Ok(None) => {}
            Err(IdError::Client(error)) if error.happened() == Happened::Unknown => {}
            Err(error) => return Err(error),
        }
    }
    if let Some(machine) = settings.machine {
        return Err(IdError::MachineTaken { machine });
    }
    let lent = numbers.lent(now()?).await?;
    let others = (1..machines).map(|step| (wish + step) % machines);
    for machine in others.filter(|number| !lent.contains(number) && (settings.is_free)(*number)) {
        if let Some(borrowed) = numbers.borrow_one(machine, now()?).await? {
            return Ok(borrowed);
        }
    }
    Err(IdError::AllTaken { machines })
}

/// As Sonyflake chooses it: the low 16 bits of the private address.
fn own_number() -> Option<u32> {
    let [_, _, high, low] = private_address()?.octets();
    Some(u32::from(high) << 8 | u32::from(low))
}

fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}
