//! Histories that the oracle must accept, and bad ones that it must reject.

use bytes::Bytes;
use synod_resp::sites::{Batch, Change, Position};

use super::{ABSENT, Command, KEYS, NEVER, Operation, Oracle, SiteModel, Type, Value};

/// Two linked sites with the IDs 0 and 1, and one key.
#[derive(Default)]
struct History {
    oracle: Oracle,
    sites: [SiteModel; 2],
    cursors: [Position; 2],
    link: u64,
}

impl History {
    fn new() -> Self {
        let mut history = History::default();
        history.sites[1].id = 1;
        history.at(100).relink()
    }

    fn relink(mut self) -> Self {
        (self.link, self.cursors) = (self.link + 1, Default::default());
        for site in &mut self.sites {
            self.oracle.on_link(site, self.link, "peer", 1 - site.id);
        }
        self
    }

    fn at(mut self, now_ms: u64) -> Self {
        self.sites.iter_mut().for_each(|site| self.oracle.on_time(site, now_ms));
        self
    }

    fn run(mut self, site: usize, command: Command, reply: &str) -> Self {
        self.oracle.on_reply(&mut self.sites[site], 0, command, reply);
        self.sites[site].last_number += 1;
        self.oracle.on_commit(&self.sites[site]);
        self
    }

    fn send(self, from: usize) -> Self {
        self.send_with(from, |_| {})
    }

    /// The receiver responds that it has merged the batch.
    fn send_with(mut self, from: usize, edit: impl Fn(&mut Batch)) -> Self {
        let up_to = Position { epoch: 1, number: self.sites[from].last_number };
        let change =
            Change { db: 0, key: KEYS[0].1.into(), member: Bytes::new(), state: Bytes::new() };
        let mut batch = Batch {
            link: self.link,
            after: std::mem::replace(&mut self.cursors[from], up_to),
            up_to,
            cursor: self.cursors[1 - from],
            prefixes: Default::default(),
            changes: vec![change],
            is_complete: true,
            seen: [(from as u64, up_to.number)].into(),
            version: 0,
            time_ms: 0,
        };
        edit(&mut batch);
        let sent = self.oracle.on_batch(&self.sites[from], &batch);
        self.oracle.on_merge(&mut self.sites[1 - from], &batch, &sent, up_to, Default::default());
        self
    }

    fn violated(self) -> Vec<&'static str> {
        self.oracle.violations.iter().map(|violation| violation.promise).collect()
    }
}

fn increment(amount: i64) -> Command {
    Command::Write(Type::String, 0, Operation::Increment(amount))
}

/// Both sites have a counter of 10.
fn counter() -> History {
    History::new().run(0, increment(10), "10").send(0)
}

#[track_caller]
fn assert_site_1_reads(history: impl Fn() -> History, allowed: &[&str], wrong: &[&str]) {
    for reply in allowed {
        assert_eq!(history().run(1, Command::Read, reply).violated(), [""; 0], "{reply}");
    }
    for reply in wrong {
        assert_eq!(history().run(1, Command::Read, reply).violated(), ["site-reply"], "{reply}");
    }
}

#[test]
fn a_delete_cancels_exactly_the_increments_that_it_has_seen() {
    let history = || counter().run(1, Command::Delete, "1").run(0, increment(3), "13").send(0);
    assert_site_1_reads(history, &["string -1 [3]"], &["string -1 [13]", "string -1 [6]", ABSENT]);
}

#[test]
fn a_complete_batch_must_not_omit_a_deletion() {
    let history =
        || counter().run(0, Command::Delete, "1").send_with(0, |batch| batch.changes.clear());
    assert_site_1_reads(history, &[ABSENT], &["string -1 [10]"]);
}

#[test]
fn the_later_of_two_concurrent_assignments_wins() {
    let set = |number| Command::Set { value: Value::Number(number), deadline_ms: Some(NEVER) };
    let history = || History::new().run(1, set(1), "OK").at(101).run(0, set(2), "OK").send(0);
    assert_site_1_reads(history, &["string -1 [2]"], &["string -1 [1]"]);
}

#[test]
fn an_increment_that_survives_a_delete_keeps_the_deadline() {
    let history = || {
        let expiring = counter().run(0, Command::ExpireAt(200), "1").send(0);
        expiring.run(1, increment(3), "13").run(0, Command::Delete, "1").send(0)
    };
    assert_site_1_reads(history, &["string 200 [3]"], &["string -1 [3]"]);
    assert_site_1_reads(|| history().at(201), &[ABSENT], &["string 200 [3]"]);
}

#[test]
fn a_deletion_from_before_a_link_may_be_late_until_the_vector_arrives() {
    let relinked = || counter().run(0, Command::Delete, "1").relink();
    let without_vector = || relinked().send_with(0, |batch| batch.seen.clear());
    assert_site_1_reads(without_vector, &[ABSENT, "string -1 [10]"], &["string -1 [20]"]);
    assert_site_1_reads(|| relinked().send(0), &[ABSENT], &["string -1 [10]"]);
}

#[test]
fn a_token_must_not_be_accepted_before_a_deletion_from_before_a_link() {
    let unsure = || {
        let relinked = counter().run(0, Command::Delete, "1").relink();
        relinked.send_with(0, |batch| batch.seen.clear())
    };
    let accept = |mut history: History| {
        history.oracle.on_token_accepted(&mut history.sites[1], 0, 2);
        history
    };
    assert_site_1_reads(|| accept(unsure()), &[ABSENT], &["string -1 [10]"]);
    assert_eq!(accept(unsure().run(1, Command::Read, "string -1 [10]")).violated(), ["site-token"]);
}

#[test]
fn a_vector_must_not_cover_a_missing_or_uncommitted_change() {
    for (command, reply) in [(increment(1), "11"), (Command::Delete, "1")] {
        let partial = |batch: &mut Batch| (batch.is_complete, batch.changes) = (false, Vec::new());
        assert_eq!(
            counter().run(0, command, reply).send_with(0, partial).violated(),
            ["site-vector"]
        );
    }
    let ahead = |batch: &mut Batch| batch.seen = [(0, 9)].into();
    assert_eq!(
        counter().run(0, increment(1), "11").send_with(0, ahead).violated(),
        ["site-vector"]
    );
}

#[test]
fn a_stale_batch_must_not_be_merged() {
    let stale = |batch: &mut Batch| batch.after = Position::default();
    assert_eq!(
        counter().run(0, increment(1), "11").send_with(0, stale).violated(),
        ["site-cursor"]
    );
}

#[test]
fn an_unchanged_element_must_not_be_sent_again() {
    assert_eq!(counter().send(0).violated(), ["site-resend"]);
}
