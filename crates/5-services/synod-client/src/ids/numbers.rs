//! Machine numbers on loan: a record for each in the store says up to which time its ids may reach.
//!
//! Whoever raises that time by compare-and-set has all times behind the old one. So no two owners of a number
//! share a time, however slow, late or wrong their clocks are. A store that was restored from a backup has
//! forgotten some of this: it is another cluster then, and the times in which ids of the old one may still be
//! given are left out (`floor`).

use bytes::Bytes;
use synod_base::{ClusterId, Revision};
use synod_request::kv::{KeyRange, KeyValue, RangeRequest};

use super::IdError;
use super::layout::Layout;
use super::mint::Mint;
use crate::kv::{Consistency, Kv};
use crate::swap::{Swapped, swap};

/// The records of one space of ids.
#[derive(Clone, Debug)]
pub(super) struct Numbers<K: Kv> {
    pub(super) kv: K,
    /// The records are `<key>/<number>`; the key itself holds the floor.
    pub(super) key: Bytes,
    pub(super) layout: Layout,
}

/// What vouches for a number on loan.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loan {
    cluster: ClusterId,
    machine: u32,
    mod_revision: Revision,
}

/// What a record says; an absent one: never lent.
#[derive(Clone, Copy, Debug, Default)]
struct Record {
    until: u64,
    mod_revision: Revision,
}

impl<K: Kv> Numbers<K> {
    /// Borrows this number, if nobody has it at this time.
    pub(super) async fn borrow_one(
        &self,
        machine: u32,
        now: u64,
    ) -> Result<Option<(Loan, Mint)>, IdError> {
        let key = self.key_of(machine);
        let (header, found) = self.kv.get(key).await?;
        let record = self.read(found.as_ref())?;
        if record.until > now {
            return Ok(None);
        }
        let floor = self.floor(header.cluster, now).await?;
        let spent = record.until.max(floor);
        let until = now.max(spent) + self.span();
        let loan = Loan { cluster: header.cluster, machine, mod_revision: record.mod_revision };
        let loan = self.write(loan, until).await?;
        Ok(loan.map(|loan| (loan, Mint::new(self.layout, machine, spent, until))))
    }

    /// All numbers that somebody has at this time.
    pub(super) async fn lent(&self, now: u64) -> Result<Vec<u32>, IdError> {
        let range = KeyRange::prefix(self.prefix());
        let request = RangeRequest { range, ..RangeRequest::default() };
        let (_, found) = self.kv.range(request, Consistency::Linearizable).await?;
        let mut lent = Vec::new();
        for found in &found.kvs {
            let name = found.key.get(self.prefix().len()..).unwrap_or_default();
            let number = std::str::from_utf8(name).ok().and_then(|name| name.parse::<u32>().ok());
            if self.read(Some(found))?.until > now {
                lent.extend(number);
            }
        }
        Ok(lent)
    }

    /// Makes the loan longer; `None` if it is lost.
    pub(super) async fn extend(
        &self,
        loan: Loan,
        now: u64,
    ) -> Result<Option<(Loan, u64)>, IdError> {
        let until = now + self.span();
        Ok(self.write(loan, until).await?.map(|loan| (loan, until)))
    }

    /// Gives the number back; ids up to this time were given.
    pub(super) async fn give_back(&self, loan: Loan, spent: u64) -> Result<(), IdError> {
        self.write(loan, spent).await.map(drop)
    }

    /// Writes a record that nobody has changed since.
    async fn write(&self, loan: Loan, until: u64) -> Result<Option<Loan>, IdError> {
        let (key, value) = (self.key_of(loan.machine), until.to_string());
        let (header, swapped) = swap(&self.kv, &key, loan.mod_revision, value).await?;
        Ok(match swapped {
            Swapped::Done(now) if header.cluster == loan.cluster => {
                Some(Loan { mod_revision: now.mod_revision, ..loan })
            }
            _ => None,
        })
    }

    /// Times up to this one may have been used by ids that this store does not know of.
    async fn floor(&self, cluster: ClusterId, now: u64) -> Result<u64, IdError> {
        loop {
            let (_, found) = self.kv.get(self.key.clone()).await?;
            let text = found.as_ref().map(|found| text(found)).transpose()?;
            let known = text.map(|text| {
                let (of, floor) = text.split_once(' ')?;
                Some((of.to_owned(), floor.parse::<u64>().ok()?))
            });
            let known = match (known, &found) {
                (Some(None), Some(found)) => return Err(strange(found)),
                (known, _) => known.flatten(),
            };
            if let Some((of, floor)) = &known
                && *of == cluster.to_string()
            {
                return Ok(*floor);
            }
            // Nobody has given ids before the first record, unless there was another store.
            let floor = if known.is_some() { now + 2 * self.span() } else { 0 };
            let seen = found.map_or(Revision(0), |found| found.mod_revision);
            swap(&self.kv, &self.key, seen, format!("{cluster} {floor}")).await?;
        }
    }

    fn read(&self, found: Option<&KeyValue>) -> Result<Record, IdError> {
        let Some(found) = found else { return Ok(Record::default()) };
        let until = text(found)?.parse().map_err(|_| strange(found))?;
        Ok(Record { until, mod_revision: found.mod_revision })
    }

    fn prefix(&self) -> Vec<u8> {
        [&self.key[..], b"/"].concat()
    }

    fn key_of(&self, machine: u32) -> Bytes {
        [self.prefix(), machine.to_string().into_bytes()].concat().into()
    }

    /// How far ahead a number is lent, in the layout's units.
    fn span(&self) -> u64 {
        SPAN_MS / self.layout.unit_ms
    }
}

fn text(found: &KeyValue) -> Result<&str, IdError> {
    std::str::from_utf8(&found.value).map_err(|_| strange(found))
}

fn strange(found: &KeyValue) -> IdError {
    IdError::NotOurs { key: String::from_utf8_lossy(&found.key).into_owned() }
}

/// One write to the store per number and so much time; a number whose owner has died rests as long.
const SPAN_MS: u64 = 10_000;
