//! `KEYS`, `SCAN`, `DBSIZE` and `RANDOMKEY` wait for keys that are lent to another partition.
//!
//! A transaction is decided in its home partition, and the others learn the result when their keys
//! are returned. If its node dies in between, the keys stay lent until a command runs into them. A
//! listing names no key, so it would show only the home's part of the transaction indefinitely.
//!
//! A listing waits only for the loans that were open when it arrived. Later ones belong to
//! concurrent transactions, and waiting for them too could starve it. If a loan is overdue, the
//! answer is `Locked`, and the caller resolves that transaction.

use std::collections::{BTreeMap, VecDeque};

use synod_base::ProposalId;
use synod_resp::partition::{Answer, Batch, TxnId};

use super::{Leader, failure_answer};
use crate::error::{Result, ensure};

/// The open loans of a partition, and the listings that wait for them.
#[derive(Default)]
pub(super) struct Listings {
    loans: BTreeMap<TxnId, Loan>,
    /// The number of loans that this leader has known.
    count: u64,
    /// In order of arrival, each with the value of `count` at that time.
    waiting: VecDeque<(u64, ProposalId, Batch)>,
}

#[derive(Clone, Copy)]
struct Loan {
    number: u64,
    /// When it was made, or when this leader took over.
    since_ms: u64,
}

impl Listings {
    pub fn on_lent(&mut self, id: TxnId, now_ms: u64) {
        self.loans.insert(id, Loan { number: self.count, since_ms: now_ms });
        self.count += 1;
    }

    pub fn on_returned(&mut self, id: TxnId) {
        self.loans.remove(&id);
    }

    /// Whether this batch must wait.
    pub fn blocks(&self, batch: &Batch) -> bool {
        !self.loans.is_empty() && batch.lists_keys()
    }

    pub fn push(&mut self, id: ProposalId, batch: Batch) -> Result<()> {
        ensure(self.waiting.len() < MAX_WAITING, TOO_MANY)?;
        self.waiting.push_back((self.count, id, batch));
        Ok(())
    }

    /// The calls that wait.
    pub fn held(&self) -> impl Iterator<Item = ProposalId> {
        self.waiting.iter().map(|(_, id, _)| *id)
    }
}

impl Leader {
    /// Runs the listings whose loans have ended, and answers those that wait for an overdue one.
    pub(super) fn resume_listings(&mut self) -> Result<()> {
        while let Some(&(count, ..)) = self.listings.waiting.front()
            && !self.is_over_budget()
        {
            let loans = self.listings.loans.iter().filter(|(_, loan)| loan.number < count);
            let oldest = loans.min_by_key(|(_, loan)| loan.number).map(|(id, loan)| (*id, *loan));
            if oldest.is_some_and(|(_, loan)| self.db.now().abs_diff(loan.since_ms) < OVERDUE_MS) {
                break;
            }
            let Some((_, id, batch)) = self.listings.waiting.pop_front() else { break };
            let answer = match oldest {
                Some((holder, _)) => Some(Answer::Locked(holder)),
                None => {
                    self.run(id, &batch).or_else(|failure| failure_answer(failure).map(Some))?
                }
            };
            self.answers.extend(answer.map(|answer| (id, answer)));
        }
        Ok(())
    }
}

/// A transaction that holds keys for this long has probably lost its node.
const OVERDUE_MS: u64 = 1000;

const MAX_WAITING: usize = 4096;
const TOO_MANY: &str = "TRYAGAIN the command was not executed: too many commands are waiting for \
    cross-partition transactions";
