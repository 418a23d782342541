//! A command over several partitions runs in one of them, its home, to which the others lend their keys.
//!
//! The patch that has its effects at home also has what became of the borrowed keys: that is the decision. A
//! lent key is locked until somebody brings it back, and anybody can, from the home's verdict.

use synod_base::{ProposalId, Wire, wire};
use synod_resp::limits::{DATABASES, MAX_CROSS_BYTES};
use synod_resp::partition::{Answer, Batch, Cross, CrossId, Mode, Named, Parcel, Watched};

use super::batches::as_one;
use super::receipts::Stub;
use super::{Leader, MALFORMED, refusal};
use crate::db::Db;
use crate::fail::{Halt, Result, demand};
use crate::head::{LOANS, VERDICTS};

/// What a home has of a command that has begun and is not forgotten.
struct Verdict {
    id: CrossId,
    began: u64,
    /// `None` until it has run.
    changed: Option<Vec<Parcel>>,
}

wire!(struct Verdict { id, began, changed });

impl Leader {
    pub(super) fn recall_loans(&mut self) -> Result<()> {
        for loan in LOANS.all(&mut self.db)? {
            let (id, keys) = (CrossId::from_bytes(loan.key)?, Vec::from_bytes(loan.value)?);
            self.db.lent.extend(keys.into_iter().map(|key| (key, id)));
            self.listings.on_lent(id, self.db.now());
        }
        Ok(())
    }

    pub(super) fn cross(&mut self, call: ProposalId, step: Cross) -> Result<Answer> {
        let db = &mut self.db;
        match step {
            Cross::Begin => begin(db),
            Cross::Lend { id, ticket, keys, watched } => {
                self.lend(Stub::of(call, ticket), id, keys, &watched)
            }
            Cross::Run { id, batch, borrowed } => {
                let stub = Stub::of(call, batch.ticket);
                if let Some(answer) = self.receipt(stub)? {
                    return Ok(answer);
                }
                self.waiters.remove_up_to(stub, &mut self.answers);
                let answer = self.run_at_home(stub, id, &batch, &borrowed).or_else(refusal)?;
                self.db.borrowed.clear();
                self.sign(stub, &answer)?;
                Ok(answer)
            }
            Cross::Verdict(id) => match verdict(db, id)?.and_then(|verdict| verdict.changed) {
                Some(changed) => Ok(Answer::Parcels(changed)),
                None => forget(db, id).map(|_| Answer::Parcels(Vec::new())),
            },
            Cross::Return { id, changed } => {
                if db.attempt(|db| take_back(db, id, changed))? {
                    db.lent.retain(|_, holder| *holder != id);
                    db.is_shaken = true;
                    self.listings.on_returned(id);
                }
                Ok(Answer::Done)
            }
            Cross::Forget(id) => forget(db, id),
        }
    }

    fn lend(
        &mut self,
        stub: Stub,
        id: CrossId,
        keys: Vec<Named>,
        watched: &[Watched],
    ) -> Result<Answer> {
        demand(keys.iter().all(|key| key.0 < DATABASES), MALFORMED)?;
        if LOANS.get(&mut self.db, &id.to_bytes())?.is_some() {
            return pack(&mut self.db, &keys).map(Answer::Parcels);
        } else if self.receipt(stub)?.is_some() {
            return Ok(Answer::Forgotten);
        } else if !self.are_unwritten(watched)? {
            return Ok(Answer::Nothing);
        }
        let parcels = self.db.attempt(|db| {
            keys.iter().try_for_each(|key| db.within(key.0, |db| db.find(&key.1)).map(drop))?;
            LOANS.put(db, &id.to_bytes(), &keys.to_bytes())?;
            pack(db, &keys)
        })?;
        self.db.lent.extend(keys.into_iter().map(|key| (key, id)));
        self.listings.on_lent(id, self.db.now());
        self.waiters.remove_up_to(stub, &mut self.answers);
        self.sign(stub, &Answer::Done)?;
        Ok(Answer::Parcels(parcels))
    }

    fn run_at_home(
        &mut self,
        stub: Stub,
        id: CrossId,
        batch: &Batch,
        borrowed: &[Parcel],
    ) -> Result<Answer> {
        self.enter(batch)?;
        let Some(open @ Verdict { changed: None, .. }) = verdict(&mut self.db, id)? else {
            return Ok(Answer::Locked(id));
        };
        if matches!(&batch.mode, Mode::Exec(watched) if !self.are_unwritten(watched)?) {
            return Ok(Answer::Nothing);
        }
        let keys = Vec::from_iter(borrowed.iter().map(|(key, _)| key.clone()));
        demand(keys.iter().all(|key| key.0 < DATABASES), MALFORMED)?;
        self.db.borrowed.extend(keys.iter().cloned());
        let reply = self.db.attempt(|db| {
            borrowed.iter().cloned().try_for_each(|parcel| unpack(db, parcel))?;
            let reply = as_one(db, batch)?;
            let written = std::collections::BTreeSet::from_iter(db.written.iter().cloned());
            let both = pack(db, &keys)?.into_iter().zip(borrowed);
            let changed = both.filter(|(new, old)| new != *old || written.contains(&new.0));
            let decided = Verdict { changed: Some(changed.map(|(new, _)| new).collect()), ..open };
            VERDICTS.put(db, &id.number.to_be_bytes(), &decided.to_bytes())?;
            keys.into_iter().try_for_each(|key| unpack(db, (key, None)))?;
            Ok(reply)
        })?;
        Ok(self.ran(stub, 1, reply))
    }
}

/// Who begins one first ends one that was abandoned.
fn begin(db: &mut Db) -> Result<Answer> {
    if let Some(oldest) = VERDICTS.at(db, 0)? {
        let oldest = Verdict::from_bytes(oldest.value)?;
        if db.now().abs_diff(oldest.began) > ABANDONED_MS {
            return Ok(Answer::Locked(oldest.id));
        }
    }
    let id = CrossId { home: db.place, number: db.head.new_ids(1) };
    let open = Verdict { id, began: db.now(), changed: None };
    VERDICTS.put(db, &id.number.to_be_bytes(), &open.to_bytes())?;
    Ok(Answer::Begun(id))
}

fn verdict(db: &mut Db, id: CrossId) -> Result<Option<Verdict>> {
    Ok(VERDICTS.get(db, &id.number.to_be_bytes())?.map(Verdict::from_bytes).transpose()?)
}

fn forget(db: &mut Db, id: CrossId) -> Result<Answer> {
    VERDICTS.remove(db, &id.number.to_be_bytes()).map(|_| Answer::Done)
}

/// Whether the keys were still lent.
fn take_back(db: &mut Db, id: CrossId, changed: Vec<Parcel>) -> Result<bool> {
    let was_lent = LOANS.remove(db, &id.to_bytes())?.is_some();
    for parcel in changed {
        if db.lent.get(&parcel.0) == Some(&id) {
            db.written.push(parcel.0.clone());
            unpack(db, parcel)?;
        }
    }
    Ok(was_lent)
}

fn pack(db: &mut Db, keys: &[Named]) -> Result<Vec<Parcel>> {
    let too_large = || Halt::Exceeded(synod_resp::limits::too_large_to_cross());
    let (mut parcels, spent) = (Vec::new(), db.spent);
    for (number, name) in keys {
        db.spent += name.len();
        let room = MAX_CROSS_BYTES.checked_sub(db.spent - spent).ok_or_else(too_large)?;
        let contents = db.within(*number, |db| {
            db.peek(name)?.map(|object| db.pack(name, object, room)).transpose()
        })?;
        let contents = contents.map(|packed| packed.ok_or_else(too_large)).transpose()?;
        parcels.push(((*number, name.clone()), contents));
    }
    Ok(parcels)
}

fn unpack(db: &mut Db, ((number, name), contents): Parcel) -> Result<()> {
    db.within(number, |db| db.unpack(&name, contents))
}

const ABANDONED_MS: u64 = 30_000;
