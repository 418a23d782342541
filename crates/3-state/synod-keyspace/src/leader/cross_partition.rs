//! A cross-partition command runs in its home partition, to which the others lend their keys.
//!
//! The home's patch holds both the local effects and the new values of the borrowed keys, and is the commit
//! point. A lent key stays locked until it is returned, which any node can do from the home's transaction
//! record.

use synod_base::{ProposalId, Wire, wire};
use synod_resp::limits::{DATABASES, MAX_CROSS_BYTES};
use synod_resp::partition::{Answer, Batch, DbKey, KeyDump, Mode, TxnId, TxnStep, Watched};

use super::batches::run_atomically;
use super::receipts::BatchId;
use super::sites::loans as merging;
use super::{Leader, MALFORMED, failure_answer};
use crate::db::Db;
use crate::error::{Halt, Result, ensure};
use crate::system_trees::{LOANS, TXN_RECORDS};
use crate::tree::Item;

/// The home partition's record of a transaction, from `Begin` to `Forget`.
struct TxnRecord {
    id: TxnId,
    began: u64,
    /// `None` until it has run.
    changed: Option<Vec<KeyDump>>,
}

wire!(struct TxnRecord { id, began, changed });

/// The keys that this partition has lent.
pub(crate) fn loans(db: &mut Db) -> Result<Vec<(TxnId, Vec<DbKey>)>> {
    let decode = |loan: Item| Ok((TxnId::from_bytes(loan.key)?, Vec::from_bytes(loan.value)?));
    LOANS.all(db)?.into_iter().map(decode).collect()
}

/// The new value of a borrowed key, if its transaction ran here and changed it.
pub(crate) fn committed_change(db: &mut Db, id: TxnId, key: &DbKey) -> Result<Option<KeyDump>> {
    let changed = txn_record(db, id)?.and_then(|record| record.changed);
    Ok(changed.into_iter().flatten().find(|dump| dump.0 == *key))
}

/// The borrowed keys that the transactions which ran here have changed.
pub(crate) fn committed_keys(db: &mut Db) -> Result<Vec<(TxnId, Vec<DbKey>)>> {
    let keys = |item: Item| {
        let TxnRecord { id, changed, .. } = TxnRecord::from_bytes(item.value)?;
        // A merging key has no new contents here, so it is exported as it was lent.
        let plain = changed.into_iter().flatten().filter(|dump| !merging::is_marked(dump));
        Ok((id, plain.map(|dump| dump.0).collect()))
    };
    TXN_RECORDS.all(db)?.into_iter().map(keys).collect()
}

impl Leader {
    pub(super) fn load_loans(&mut self) -> Result<()> {
        for (id, keys) in loans(&mut self.db)? {
            self.db.lent.extend(keys.into_iter().map(|key| (key, id)));
            self.listings.on_lent(id, self.db.now());
        }
        Ok(())
    }

    pub(super) fn run_txn_step(&mut self, call: ProposalId, step: TxnStep) -> Result<Answer> {
        self.evict()?;
        let db = &mut self.db;
        match step {
            TxnStep::Begin => begin(db),
            TxnStep::Lend { id, ticket, keys, watched } => {
                self.lend(BatchId::of(call, ticket), id, keys, &watched)
            }
            TxnStep::Run { id, batch, borrowed } => {
                let batch_id = BatchId::of(call, batch.ticket);
                if let Some(answer) = self.receipt(batch_id)? {
                    return Ok(answer);
                }
                self.waiters.remove_up_to(batch_id, &mut self.answers);
                let answer =
                    self.run_at_home(batch_id, id, &batch, &borrowed).or_else(failure_answer)?;
                self.db.borrowed.clear();
                self.write_receipt(batch_id, &answer)?;
                Ok(answer)
            }
            TxnStep::Resolve(id) => match txn_record(db, id)?.and_then(|record| record.changed) {
                Some(changed) => Ok(Answer::KeyDumps(changed)),
                None => forget(db, id).map(|_| Answer::KeyDumps(Vec::new())),
            },
            TxnStep::Return { id, changed } => {
                if db.without_limits(|db| db.atomically(|db| return_keys(db, id, changed)))? {
                    db.lent.retain(|_, holder| *holder != id);
                    db.all_keys_touched = true;
                    self.listings.on_returned(id);
                }
                Ok(Answer::Done)
            }
            TxnStep::Forget(id) => forget(db, id),
        }
    }

    fn lend(
        &mut self,
        batch_id: BatchId,
        id: TxnId,
        keys: Vec<DbKey>,
        watched: &[Watched],
    ) -> Result<Answer> {
        ensure(keys.iter().all(|key| key.0 < DATABASES), MALFORMED)?;
        if LOANS.get(&mut self.db, &id.to_bytes())?.is_some() {
            let dumps = pack(&mut self.db, &keys)?;
            return Ok(Answer::KeyDumps(merging::mark(&self.db, dumps)));
        } else if self.receipt(batch_id)?.is_some() {
            return Ok(Answer::Forgotten);
        } else if !self.are_unmodified(watched)? {
            return Ok(Answer::Nothing);
        }
        let dumps = self.db.atomically(|db| {
            keys.iter().try_for_each(|key| db.with_db(key.0, |db| db.find(&key.1)).map(drop))?;
            LOANS.put(db, &id.to_bytes(), &keys.to_bytes())?;
            pack(db, &keys)
        })?;
        self.db.lent.extend(keys.into_iter().map(|key| (key, id)));
        self.listings.on_lent(id, self.db.now());
        self.waiters.remove_up_to(batch_id, &mut self.answers);
        self.write_receipt(batch_id, &Answer::Done)?;
        Ok(Answer::KeyDumps(merging::mark(&self.db, dumps)))
    }

    fn run_at_home(
        &mut self,
        batch_id: BatchId,
        id: TxnId,
        batch: &Batch,
        borrowed: &[KeyDump],
    ) -> Result<Answer> {
        self.set_caller(batch)?;
        let Some(open @ TxnRecord { changed: None, .. }) = txn_record(&mut self.db, id)? else {
            return Ok(Answer::Locked(id));
        };
        if matches!(&batch.mode, Mode::Exec(watched) if !self.are_unmodified(watched)?) {
            return Ok(Answer::Nothing);
        }
        let keys = Vec::from_iter(borrowed.iter().map(|(key, _)| key.clone()));
        ensure(keys.iter().all(|key| key.0 < DATABASES), MALFORMED)?;
        self.db
            .borrowed
            .extend(borrowed.iter().map(|dump| (dump.0.clone(), merging::is_marked(dump))));
        let reply = self.db.atomically(|db| {
            borrowed.iter().try_for_each(|dump| unpack(db, merging::unmarked(dump)))?;
            let reply = run_atomically(db, batch)?;
            let written = std::collections::BTreeSet::from_iter(db.written.iter().cloned());
            let both = pack(db, &keys)?
                .into_iter()
                .zip(borrowed)
                .filter(|(_, old)| !merging::is_marked(old));
            let changed = both.filter(|(new, old)| new != *old || written.contains(&new.0));
            let mut changed = changed.map(|(new, _)| new).collect();
            merging::take_writes(db, &mut changed)?;
            let decided = TxnRecord { changed: Some(changed), ..open };
            TXN_RECORDS.put(db, &id.number.to_be_bytes(), &decided.to_bytes())?;
            keys.into_iter().try_for_each(|key| unpack(db, (key, None)))?;
            Ok(reply)
        })?;
        Ok(self.executed_answer(batch_id, 1, reply, None))
    }
}

/// The caller must first resolve an abandoned transaction, if there is one.
fn begin(db: &mut Db) -> Result<Answer> {
    if let Some(oldest) = TXN_RECORDS.at(db, 0)? {
        let oldest = TxnRecord::from_bytes(oldest.value)?;
        if db.now().abs_diff(oldest.began) > ABANDONED_MS {
            return Ok(Answer::Locked(oldest.id));
        }
    }
    let id = TxnId { home: db.partition, number: db.header.new_ids(1) };
    let open = TxnRecord { id, began: db.now(), changed: None };
    TXN_RECORDS.put(db, &id.number.to_be_bytes(), &open.to_bytes())?;
    Ok(Answer::Begun(id))
}

fn txn_record(db: &mut Db, id: TxnId) -> Result<Option<TxnRecord>> {
    Ok(TXN_RECORDS.get(db, &id.number.to_be_bytes())?.map(TxnRecord::from_bytes).transpose()?)
}

fn forget(db: &mut Db, id: TxnId) -> Result<Answer> {
    TXN_RECORDS.remove(db, &id.number.to_be_bytes()).map(|_| Answer::Done)
}

/// Whether the keys were still lent.
fn return_keys(db: &mut Db, id: TxnId, changed: Vec<KeyDump>) -> Result<bool> {
    let was_lent = LOANS.remove(db, &id.to_bytes())?.is_some();
    for dump in changed {
        if db.lent.get(&dump.0) == Some(&id) {
            db.written.push(dump.0.clone());
            match merging::is_marked(&dump) {
                true => merging::apply_writes(db, &dump)?,
                false => unpack(db, dump)?,
            }
        }
    }
    Ok(was_lent)
}

fn pack(db: &mut Db, keys: &[DbKey]) -> Result<Vec<KeyDump>> {
    let too_large = || Halt::Exceeded(synod_resp::limits::cross_partition_limit_error());
    let (mut dumps, cost) = (Vec::new(), db.cost);
    for (number, name) in keys {
        db.cost += name.len();
        let room = MAX_CROSS_BYTES.checked_sub(db.cost - cost).ok_or_else(too_large)?;
        let contents = db.with_db(*number, |db| {
            db.peek(name)?.map(|object| db.pack(name, object, room)).transpose()
        })?;
        let contents = contents.map(|packed| packed.ok_or_else(too_large)).transpose()?;
        dumps.push(((*number, name.clone()), contents));
    }
    Ok(dumps)
}

fn unpack(db: &mut Db, ((number, name), contents): KeyDump) -> Result<()> {
    db.with_db(number, |db| db.unpack(&name, contents))
}

const ABANDONED_MS: u64 = 30_000;
