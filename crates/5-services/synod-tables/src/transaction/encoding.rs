//! The encoding of a [`Transaction`], and the hash of it by which a retry is recognized.
//!
//! What came after 0.3.0 follows the released fields, and only if it is used. Receipts store the hash, so the
//! encoding must not change.

use bytes::Bytes;
use sha2::{Digest, Sha256};
use synod_base::{DecodeError, Decoder, Encoder, Wire, sort, wire};
use synod_request::rows::{TaskBody, TaskOptions};
use xxhash_rust::xxh3::xxh3_64;

use super::{Action, Transaction, TxnFinish, TxnTask};

/// What all attempts of a transaction have in common.
pub(crate) struct Identity {
    /// 0 without a request ID.
    pub fingerprint: u64,
    /// For each step, its place in the transaction that was hashed.
    pub positions: Vec<u32>,
}

#[derive(PartialEq, Default)]
struct Extension {
    is_retry_id: bool,
    wants_failed_step: bool,
    finish: Option<Box<TxnFinish>>,
    /// Empty, or one for each task.
    options: Vec<TaskOptions>,
}

wire!(struct Extension { is_retry_id, wants_failed_step, finish, options });

/// What format 6 adds.
#[derive(PartialEq, Default)]
struct SecondExtension {
    once: Option<String>,
    cancellations: Vec<(String, String)>,
    /// The indexes of the tasks that must be new.
    new_tasks: Vec<u32>,
    wants_task_ids: bool,
}

wire!(struct SecondExtension { once, cancellations, new_tasks, wants_task_ids });

impl Transaction {
    /// With `ignores_order`, it is the same for every order of the steps that has the same effect.
    pub(crate) fn identity(&self, ignores_order: bool) -> Identity {
        let mut positions = Vec::from_iter(0..self.steps.len() as u32);
        if self.request_id.is_none() {
            return Identity { fingerprint: 0, positions };
        }
        let mut txn = Transaction {
            is_retry_id: false,
            wants_failed_step: false,
            wants_task_ids: false,
            ..self.clone()
        };
        // Tracing libraries give each attempt its own `traceparent`.
        txn.tasks.iter_mut().for_each(|(_, task)| task.body.traceparent.clear());
        for (_, record) in &mut txn.records {
            record.headers.retain(|(name, _)| name != "traceparent");
        }
        if !ignores_order {
            return Identity { fingerprint: xxh3_64(&txn.to_bytes()), positions };
        }
        txn.sort_steps(&mut positions);
        // Any user can name the ID. Only equal steps prove the permission to read its result.
        let digest = Sha256::digest(txn.to_bytes());
        let fingerprint =
            digest.iter().take(8).fold(0u64, |all, byte| (all << 8) | u64::from(*byte));
        Identity { fingerprint, positions }
    }

    pub(crate) fn has_task_options(&self) -> bool {
        self.tasks.iter().any(|(_, task)| task.options != TaskOptions::default())
    }

    /// The writes of one row keep their order, and so do the records of one key.
    fn sort_steps(&mut self, positions: &mut [u32]) {
        let rank = |action: &Action| match action {
            Action::Expect(_) | Action::Get | Action::Finds { .. } => (0, action.to_bytes()),
            _ => (1, Bytes::new()),
        };
        let mut steps = Vec::from_iter(std::mem::take(&mut self.steps).into_iter().enumerate());
        sort::by(&mut steps, |(_, a), (_, b)| {
            let by_row = (&a.table, &a.key).cmp(&(&b.table, &b.key));
            by_row.then_with(|| rank(&a.action).cmp(&rank(&b.action)))
        });
        for (index, step) in steps {
            positions[index] = self.steps.len() as u32;
            self.steps.push(step);
        }
        sort::by(&mut self.records, |a, b| (&a.0, &a.1.key).cmp(&(&b.0, &b.1.key)));
        sort::by(&mut self.cancellations, Ord::cmp);
        sort::by(&mut self.tasks, |(a, one), (b, other)| {
            (a, &one.options.id, &one.body.payload).cmp(&(
                b,
                &other.options.id,
                &other.body.payload,
            ))
        });
    }
}

/// Nothing may follow it.
impl Wire for Transaction {
    fn put(&self, out: &mut Encoder) {
        self.steps.put(out);
        self.records.put(out);
        self.tasks.put(out);
        self.request_id.put(out);
        let options = self.tasks.iter().map(|(_, task)| task.options.clone());
        let extension = Extension {
            is_retry_id: self.is_retry_id,
            wants_failed_step: self.wants_failed_step,
            finish: self.finish.clone(),
            options: if self.has_task_options() { options.collect() } else { Vec::new() },
        };
        let new_tasks = (0..).zip(&self.tasks).filter(|(_, (_, task))| task.requires_new);
        let second = SecondExtension {
            once: self.once.clone(),
            cancellations: self.cancellations.clone(),
            new_tasks: new_tasks.map(|(index, _)| index).collect(),
            wants_task_ids: self.wants_task_ids,
        };
        if second != SecondExtension::default() {
            (extension, second).put(out);
        } else if extension != Extension::default() {
            extension.put(out);
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let (steps, records) = Wire::take(input)?;
        let mut tasks: Vec<(String, TxnTask)> = Wire::take(input)?;
        let request_id = Wire::take(input)?;
        let Extension { is_retry_id, wants_failed_step, finish, options } =
            if input.remaining() > 0 { Extension::take(input)? } else { Extension::default() };
        for ((_, task), options) in tasks.iter_mut().zip(options) {
            task.options = options;
        }
        let SecondExtension { once, cancellations, new_tasks, wants_task_ids } =
            if input.remaining() > 0 { Wire::take(input)? } else { SecondExtension::default() };
        for index in new_tasks {
            let invalid = DecodeError::Invalid { what: "task index", value: index.into() };
            tasks.get_mut(index as usize).ok_or(invalid)?.1.requires_new = true;
        }
        Ok(Transaction {
            once,
            cancellations,
            wants_task_ids,
            steps,
            records,
            tasks,
            request_id,
            is_retry_id,
            wants_failed_step,
            finish,
        })
    }
}

/// Its options are in the transaction's extension.
impl Wire for TxnTask {
    fn put(&self, out: &mut Encoder) {
        self.body.put(out);
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        Ok(TxnTask {
            body: TaskBody::take(input)?,
            options: TaskOptions::default(),
            requires_new: false,
            starts_run: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identity_ignores_the_order_of_steps_unless_they_write_one_row() {
        let new = || Transaction::default().request_id("r");
        let one = new().put("a", 1, "x").get("b", 1).delete("a", 1).identity(true);
        let same = new().get("b", 1).put("a", 1, "x").delete("a", 1).identity(true);
        let other = new().get("b", 1).delete("a", 1).put("a", 1, "x").identity(true);
        assert_eq!(one.fingerprint, same.fingerprint);
        assert_ne!(one.fingerprint, other.fingerprint);
        assert_eq!((one.positions, same.positions), (vec![0, 2, 1], vec![2, 0, 1]));
    }

    #[test]
    fn the_fingerprint_of_a_registered_id_is_a_cryptographic_hash() {
        let txn = Transaction::default().request_id("r").put("a", 1, "x");
        let digest = Sha256::digest(txn.to_bytes()).to_vec();
        assert!(digest.starts_with(&txn.identity(true).fingerprint.to_be_bytes()));
    }

    #[test]
    fn new_fields_follow_the_released_encoding() {
        let with = |task| Transaction::default().put("a", 1, "x").enqueue("q", task);
        let old = with(TxnTask::new("p")).request_id("r");
        let finish = TxnFinish::new("q", "t", 1, 2).result("done");
        let new = with(TxnTask::new("p").id("next")).retry_id("r").finish(finish);
        assert!(old.to_bytes().ends_with(b"r") && new.to_bytes().starts_with(&old.to_bytes()));
        assert_eq!(old.identity(false).fingerprint, xxh3_64(&old.to_bytes()));
        let strict = with(TxnTask::new("p").id("next").require_new()).cancel("q", "next");
        for txn in [old.clone().once("function"), strict, old, new] {
            assert_eq!(Transaction::from_bytes(txn.to_bytes()).unwrap(), txn);
        }
    }
}
