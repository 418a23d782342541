//! Two-phase commit over several partitions.
//!
//! Parts are prepared in the order of their groups, so no two transactions wait for each other. The first
//! partition is the primary: the first decision that it applies holds. Nothing rests with the router, and
//! whoever meets a lock that stays can end its transaction the same way.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use synod_base::{GroupId, Wire};
use synod_request::groups::Duty;
use synod_request::rows::{Answer, Command, MAX_TXN_BYTES, TxnId, TxnResult};

use super::Errand;
use super::calling::answer;
use super::rows::Part;
use crate::error::TableError;

impl Errand<'_> {
    /// One try. Answers as a single partition would.
    pub(super) async fn commit(self, parts: BTreeMap<GroupId, Part>) -> Result<Answer, TableError> {
        let has_writes = parts.values().any(|part| !part.txn.writes.is_empty());
        let (mut id, mut others) = (None, Vec::new());
        let prepared =
            self.prepare(parts, &mut id, &mut others).await.map_err(TableError::harmless);
        let Some(id) = id else { return prepared };
        let Ok(Answer::Txn(result)) = prepared else {
            others.push(id.primary);
            self.spread_later(id, others, false);
            return prepared;
        };
        let commit = result.succeeded && has_writes;
        // Also a mere read: only if nobody has ended it meanwhile were all its locks held at one moment.
        let held = self.anew().decide(id, commit).await;
        let held = held.map_err(|error| if commit { error } else { error.harmless() })?;
        self.spread_later(id, others, commit && held);
        Ok(if held { Answer::Txn(result) } else { Answer::Again })
    }

    /// Notes the transaction's name, and who beside the primary may have locked something.
    async fn prepare(
        self,
        parts: BTreeMap<GroupId, Part>,
        name: &mut Option<TxnId>,
        asked: &mut Vec<GroupId>,
    ) -> Result<Answer, TableError> {
        let others: Vec<GroupId> = parts.keys().skip(1).copied().collect();
        let values = vec![None; parts.values().map(|part| part.reads.len()).sum()];
        let mut whole = TxnResult { succeeded: true, values };
        for (group, Part { txn: part, reads }) in parts {
            let command = match *name {
                None => Command::Begin { primary: group, others: others.clone(), part },
                Some(id) => {
                    asked.push(group);
                    Command::Prepare { id, part }
                }
            };
            match self.past_locks(group, || self.write(group, &command)).await? {
                Answer::Prepared { id, result } => {
                    *name = Some(id);
                    whole.succeeded &= result.succeeded;
                    reads.into_iter().zip(result.values).for_each(|(at, v)| whole.values[at] = v);
                }
                refusal => return Ok(refusal),
            }
            if whole.values.iter().flatten().map(|value| value.len()).sum::<usize>() > MAX_TXN_BYTES
            {
                return Ok(Answer::TooLarge);
            }
        }
        Ok(Answer::Txn(whole))
    }

    /// Whether this decision is the one that holds; else somebody has aborted the transaction.
    async fn decide(self, id: TxnId, commit: bool) -> Result<bool, TableError> {
        let command = Command::Decide { id, commit };
        match self.lead(id.primary, Duty::Write(command.to_bytes()), true).await {
            Ok(outcome) => Ok(answer(outcome)? == Answer::Done),
            Err(doubt @ TableError::Unknown(_)) => match self.write(id.primary, &command).await {
                Ok(Answer::Done | Answer::Committed(_)) => Ok(true),
                // Aborted, or committed and forgotten since.
                _ => Err(doubt),
            },
            Err(error) => Err(error),
        }
    }

    /// Ends a transaction that is open in this group: as it was decided, or else without its writes.
    pub(crate) async fn settle(self, group: GroupId, id: TxnId) -> Result<(), TableError> {
        match self.write(id.primary, &Command::Decide { id, commit: false }).await? {
            Answer::Committed(others) => self.spread(id, &others, true).await,
            _ => self.spread(id, &[group], false).await,
        }
    }

    /// The client need not wait: until it is done the keys are locked.
    fn spread_later(self, id: TxnId, groups: Vec<GroupId>, commit: bool) {
        let (router, name) = (self.router.clone(), self.name.to_owned());
        tokio::spawn(async move { router.errand(&name).spread(id, &groups, commit).await });
    }

    async fn spread(self, id: TxnId, groups: &[GroupId], commit: bool) -> Result<(), TableError> {
        let command = Command::Decide { id, commit };
        let told: Vec<_> = groups.iter().map(|group| self.write(*group, &command)).collect();
        try_join_all(told).await?;
        if commit {
            self.write(id.primary, &Command::Forget(id)).await?;
        }
        Ok(())
    }
}
