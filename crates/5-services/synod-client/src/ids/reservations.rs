//! Reservations of machine numbers. Each number has a record with the last timestamp that its IDs may use.
//!
//! A client that raises the timestamp by compare-and-swap owns the range between the old and new values.
//! Two owners of a number therefore never share a timestamp, however wrong their clocks are. A store
//! restored from a backup has lost recent reservations. It has a new cluster ID, and the timestamps that
//! clients of the old cluster may still use are skipped (`floor`).

use bytes::Bytes;
use synod_base::{ClusterId, Revision};
use synod_request::kv::{KeyRange, KeyValue, RangeRequest};

use super::IdError;
use super::generator::Generator;
use super::layout::Layout;
use crate::kv::{Consistency, Kv};
use crate::swap::{SwapOutcome, swap};

/// The reservations of one ID namespace.
#[derive(Clone, Debug)]
pub(super) struct Reservations<K: Kv> {
    pub(super) kv: K,
    /// The records are `<key>/<number>`; the key itself holds the floor.
    pub(super) key: Bytes,
    pub(super) layout: Layout,
}

/// Proof of a reservation: valid while the cluster and the record are unchanged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reservation {
    cluster: ClusterId,
    machine: u32,
    mod_revision: Revision,
}

/// A stored reservation. The default is for a number that was never reserved.
#[derive(Clone, Copy, Debug, Default)]
struct Record {
    until: u64,
    mod_revision: Revision,
}

impl<K: Kv> Reservations<K> {
    /// Reserves `machine` if it is free at `now`.
    pub(super) async fn try_reserve(
        &self,
        machine: u32,
        now: u64,
    ) -> Result<Option<(Reservation, Generator)>, IdError> {
        let key = self.key_of(machine);
        let (header, found) = self.kv.get(key).await?;
        let record = self.read(found.as_ref())?;
        if record.until > now {
            return Ok(None);
        }
        let floor = self.floor(header.cluster, now).await?;
        let last_used = record.until.max(floor);
        let until = now.max(last_used) + self.span();
        let reservation =
            Reservation { cluster: header.cluster, machine, mod_revision: record.mod_revision };
        let reservation = self.write(reservation, until).await?;
        Ok(reservation.map(|reservation| {
            (reservation, Generator::new(self.layout, machine, last_used, until))
        }))
    }

    /// The machine numbers that are reserved at `now`.
    pub(super) async fn in_use(&self, now: u64) -> Result<Vec<u32>, IdError> {
        let range = KeyRange::prefix(self.prefix());
        let request = RangeRequest { range, ..RangeRequest::default() };
        let (_, found) = self.kv.range(request, Consistency::Linearizable).await?;
        let mut in_use = Vec::new();
        for found in &found.kvs {
            let name = found.key.get(self.prefix().len()..).unwrap_or_default();
            let number = std::str::from_utf8(name).ok().and_then(|name| name.parse::<u32>().ok());
            if self.read(Some(found))?.until > now {
                in_use.extend(number);
            }
        }
        Ok(in_use)
    }

    /// Extends a reservation and returns its new end; `None` if it was lost.
    pub(super) async fn extend(
        &self,
        reservation: Reservation,
        now: u64,
    ) -> Result<Option<(Reservation, u64)>, IdError> {
        let until = now + self.span();
        Ok(self.write(reservation, until).await?.map(|reservation| (reservation, until)))
    }

    /// Ends a reservation at the last timestamp that was used.
    pub(super) async fn release(
        &self,
        reservation: Reservation,
        last_used: u64,
    ) -> Result<(), IdError> {
        self.write(reservation, last_used).await.map(drop)
    }

    /// Updates the record if it is unchanged.
    async fn write(
        &self,
        reservation: Reservation,
        until: u64,
    ) -> Result<Option<Reservation>, IdError> {
        let (key, value) = (self.key_of(reservation.machine), until.to_string());
        let (header, swapped) = swap(&self.kv, &key, reservation.mod_revision, value).await?;
        Ok(match swapped {
            SwapOutcome::Done(now) if header.cluster == reservation.cluster => {
                Some(Reservation { mod_revision: now.mod_revision, ..reservation })
            }
            _ => None,
        })
    }

    /// The highest timestamp that IDs unknown to this store may have used.
    async fn floor(&self, cluster: ClusterId, now: u64) -> Result<u64, IdError> {
        loop {
            let (_, found) = self.kv.get(self.key.clone()).await?;
            let text = found.as_ref().map(|found| text(found)).transpose()?;
            let known = text.map(|text| {
                let (of, floor) = text.split_once(' ')?;
                Some((of.to_owned(), floor.parse::<u64>().ok()?))
            });
            let known = match (known, &found) {
                (Some(None), Some(found)) => return Err(invalid_record(found)),
                (known, _) => known.flatten(),
            };
            if let Some((of, floor)) = &known
                && *of == cluster.to_string()
            {
                return Ok(*floor);
            }
            // Without a record from another cluster, no ID has been generated yet.
            let floor = if known.is_some() { now + 2 * self.span() } else { 0 };
            let seen = found.map_or(Revision(0), |found| found.mod_revision);
            swap(&self.kv, &self.key, seen, format!("{cluster} {floor}")).await?;
        }
    }

    fn read(&self, found: Option<&KeyValue>) -> Result<Record, IdError> {
        let Some(found) = found else { return Ok(Record::default()) };
        let until = text(found)?.parse().map_err(|_| invalid_record(found))?;
        Ok(Record { until, mod_revision: found.mod_revision })
    }

    fn prefix(&self) -> Vec<u8> {
        [&self.key[..], b"/"].concat()
    }

    fn key_of(&self, machine: u32) -> Bytes {
        [self.prefix(), machine.to_string().into_bytes()].concat().into()
    }

    /// The length of a reservation, in the layout's units.
    fn span(&self) -> u64 {
        RESERVATION_MS / self.layout.unit_ms
    }
}

fn text(found: &KeyValue) -> Result<&str, IdError> {
    std::str::from_utf8(&found.value).map_err(|_| invalid_record(found))
}

fn invalid_record(found: &KeyValue) -> IdError {
    IdError::NotOurs { key: String::from_utf8_lossy(&found.key).into_owned() }
}

/// Each number costs one write per period, and is unavailable for as long after its owner crashes.
const RESERVATION_MS: u64 = 10_000;
