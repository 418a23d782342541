//! Lets a router's commits across shards and its openings of read views take turns, in groups.
//!
//! An opening that a commit overlaps must be repeated. Turns avoid that within one router, without the
//! writes of a hold. No guarantee depends on them, so nobody waits long for an earlier turn.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_client::Kv;
use tokio::time::timeout;

use crate::Store;
use crate::monitor::Monitor;

#[derive(Debug, Default)]
pub(crate) struct Turns {
    /// The number of members by turn. The first one is running. Readers have the odd turns.
    members: BTreeMap<u64, usize>,
    next_number: u64,
}

/// Dropping it ends the caller's part in the turn.
#[derive(Debug)]
pub struct Turn<'a> {
    turns: &'a Monitor<Turns>,
    number: u64,
}

impl<K: Kv> Store<K> {
    /// Waits for the commits that this router is deciding or finishing, and delays its next ones.
    pub async fn turn_to_read(&self) -> Turn<'_> {
        Turn::take(&self.shared.turns, true).await
    }

    pub(crate) async fn turn_to_commit(&self) -> Turn<'_> {
        Turn::take(&self.shared.turns, false).await
    }
}

impl<'a> Turn<'a> {
    async fn take(turns: &'a Monitor<Turns>, is_reader: bool) -> Self {
        let number = turns.lock().join(is_reader);
        let turn = Turn { turns, number };
        let started = turns.wait_until(|all| all.members.range(..number).next().is_none());
        if timeout(MAX_WAIT, started).await.is_err() {
            turns.modify(|all| all.members.retain(|other, _| *other >= number));
        }
        turn
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut all = self.turns.lock();
        match all.members.remove(&self.number) {
            Some(count @ 2..) => _ = all.members.insert(self.number, count - 1),
            _ => self.turns.notify(),
        }
    }
}

impl Turns {
    /// The running turn takes no members while another is waiting.
    fn join(&mut self, is_reader: bool) -> u64 {
        let running = self.members.keys().next().copied().unwrap_or(self.next_number);
        let earliest = running + u64::from(self.members.len() > 1);
        let number = earliest + u64::from(earliest % 2 != u64::from(is_reader));
        self.next_number = self.next_number.max(number + 1);
        *self.members.entry(number).or_default() += 1;
        number
    }
}

const MAX_WAIT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_who_wait_form_one_group_of_each_kind() {
        let mut turns = Turns::default();
        let numbers = [false, false, true, false, true, false].map(|it| turns.join(it));
        assert_eq!(numbers, [0, 0, 1, 2, 1, 2]);
    }
}
