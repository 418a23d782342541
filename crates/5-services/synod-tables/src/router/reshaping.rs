//! Carrying out what the catalog has begun: new tables, splits, merges, the end of groups.
//!
//! Every step may be repeated, by anybody and at any time. So a keeper needs no lock, and a request that
//! finds a handover stuck finishes it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use synod_base::{GroupId, NodeId};
use synod_request::groups::{Call, CallError, ConsensusProtocol, PartitionKind};
use synod_request::rows::{Answer, Command, Cursor, Key, MAX_PAGE_ROWS, Query, Span, Step};
use tokio::time::{sleep, timeout};

use super::{Errand, Router};
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::table::{Handover, Partition, Scheme, Settings};

impl Router {
    pub(super) async fn create(&self, name: &str, settings: Settings) -> Result<(), TableError> {
        let roster = self.roster().await?;
        // A trial first: with the survey, hosts begin to speak to each other.
        self.read_catalog().await?.1.create(name, settings, &roster.members)?;
        // Should somebody have deleted the ledger, a new table must still not get an old one's groups.
        let surveys = self.surveys(&roster.members).await;
        let highest = surveys.iter().map(|(_, survey)| survey.highest.0).max().unwrap_or(0);
        let created = self.edit(|catalog, members| {
            catalog.ledger.last_number = catalog.ledger.last_number.max(highest);
            catalog.create(name, settings, members)
        });
        created.await.map(drop)
    }

    /// Does what is under way for this table.
    pub(crate) async fn finish(&self, name: &str) -> Result<(), TableError> {
        let (_, table) = self.read_table(name).await?;
        let kind = match table.settings.scheme {
            Scheme::Slots(_) => PartitionKind::REDIS,
            Scheme::Hash(_) | Scheme::Modulo(_) | Scheme::Range(_) => PartitionKind::ROWS,
        };
        if !table.is_founded {
            self.found(kind, &table.partitions).await;
            let own = Command::Own(Span::default());
            for some in table.partitions.chunks(OWNED_AT_ONCE) {
                let errand = self.errand(name);
                let told: Vec<_> = some.iter().map(|one| errand.write(one.group, &own)).collect();
                try_join_all(told).await?;
            }
            return self.note(|catalog| catalog.founded(table.partitions[0].group)).await;
        }
        let Some(handover) = &table.handover else { return Ok(()) };
        if handover.is_split() {
            self.found(kind, std::slice::from_ref(&handover.taker)).await;
        }
        let errand = self.errand(name);
        errand.carry(handover).await?;
        while handover.is_split()
            && errand.anew().step(handover, handover.giver, Step::Clear).await? == Answer::Again
        {
        }
        self.note(|catalog| catalog.handed_over(handover.number)).await
    }

    /// Tells every member that these groups are over, and forgets them once all have heard it.
    pub(crate) async fn retire(&self, groups: Vec<GroupId>) -> Result<(), TableError> {
        let call = Call::Dismiss(groups.iter().map(|group| (*group, None)).collect());
        let members = self.roster().await?.members;
        let started = members.iter().filter(|member| !member.name.is_empty());
        let told: Vec<_> = started.map(|member| self.call(member.id, call.clone())).collect();
        let unheard = join_all(told).await.iter().filter(|told| told.is_err()).count() as u32;
        let groups = BTreeSet::from_iter(groups);
        let noted = self.note(|Catalog { ledger, .. }| {
            ledger
                .removed
                .retain(|table| unheard > table.minority || !groups.contains(&table.group));
            ledger.retired.retain(|group| unheard > 0 || !groups.contains(group));
        });
        noted.await?;
        match unheard {
            0 => Ok(()),
            _ => Err(TableError::Unavailable(format!("{unheard} members are not responding"))),
        }
    }

    async fn note(&self, change: impl Fn(&mut Catalog)) -> Result<(), TableError> {
        let noted = self.edit(|catalog, _| {
            change(catalog);
            Ok(())
        });
        noted.await.map(drop)
    }

    /// A founder that is not reached gets its replica from the leader, later.
    async fn found(&self, kind: PartitionKind, partitions: &[Partition]) {
        let nodes = BTreeSet::from_iter(partitions.iter().flat_map(|p| &p.nodes));
        let tell = |node: NodeId| {
            let own = partitions.iter().filter(|partition| partition.nodes.contains(&node));
            let groups = own.map(|own| (own.group, own.nodes.clone())).collect();
            let call = Call::Create { kind, protocol: ConsensusProtocol::Raft, groups };
            async move {
                // Before the first table, hosts have not heard of each other.
                if self.call(node, call.clone()).await == Err(CallError::Unreachable) {
                    sleep(STUCK_AFTER).await;
                    drop(self.call(node, call).await);
                }
            }
        };
        let told: Vec<_> = nodes.into_iter().copied().map(tell).collect();
        join_all(told).await;
    }
}

impl Errand<'_> {
    /// A partition does not serve what the copy of the table says. The taker knows best whether a handover is
    /// over, so the catalog need not be written before requests go on.
    pub(super) async fn follow_handover(self) -> Result<(), TableError> {
        self.pause("it is being created, split or merged").await?;
        let table = self.router.refresh(self.name).await?;
        let Some(handover) = &table.handover else { return Ok(()) };
        let asked = async {
            match self.began.elapsed() > STUCK_AFTER {
                true => self.carry(handover).await.map(|()| None),
                false => self.taker_wants(handover, Step::Expect(handover.span.clone())).await,
            }
        };
        // The request may be about other keys, and the taker not even founded.
        if timeout(STUCK_AFTER + self.began.elapsed(), asked).await == Ok(Ok(None))
            && let Some((_, copy)) = self.router.known().tables.get_mut(self.name)
        {
            Arc::make_mut(copy).switch(handover.number);
        }
        Ok(())
    }

    /// Until the taker serves.
    async fn carry(self, handover: &Handover) -> Result<(), TableError> {
        let (number, giver) = (handover.number, handover.giver);
        let expect = Step::Expect(handover.span.clone());
        let mut wanted = self.taker_wants(handover, expect.clone()).await?;
        self.step(handover, giver, Step::Offer(handover.span.clone())).await?;
        let mut behind = 0;
        while let Some(from) = wanted {
            let errand = self.anew();
            behind += u32::from(matches!(from, Cursor::Journal(_)));
            let Answer::Parcel(parcel) = errand.read(giver, &Query::Give { number, from }).await?
            else {
                // Somebody else has finished it.
                let is_over = errand.taker_wants(handover, expect).await?.is_none();
                return if is_over { Ok(()) } else { Err(TableError::unexpected()) };
            };
            let is_time = parcel.is_caught_up || behind > MAX_JOURNAL_PARCELS;
            wanted = errand.taker_wants(handover, Step::Take(parcel)).await?;
            if is_time && wanted.is_some() {
                errand.past_locks(giver, || errand.step(handover, giver, Step::Seal)).await?;
            }
        }
        Ok(())
    }

    /// `None`: it has all.
    async fn taker_wants(
        self,
        handover: &Handover,
        step: Step,
    ) -> Result<Option<Cursor>, TableError> {
        match self.step(handover, handover.taker.group, step).await? {
            Answer::Wants(cursor) => Ok(Some(cursor)),
            Answer::Done => Ok(None),
            _ => Err(TableError::unexpected()),
        }
    }

    async fn step(
        self,
        handover: &Handover,
        of: GroupId,
        step: Step,
    ) -> Result<Answer, TableError> {
        self.write(of, &Command::Handover { number: handover.number, step }).await
    }

    /// The key of a range before which it has so many bytes, and at least a row.
    pub(crate) async fn key_after(
        self,
        group: GroupId,
        mut span: Span,
        mut bytes: u64,
    ) -> Result<Option<Key>, TableError> {
        loop {
            let errand = self.anew();
            let query = Query::Scan { span: span.clone(), limit: MAX_PAGE_ROWS as u32 };
            let answer = errand.past_locks(group, || errand.read(group, &query)).await?;
            let Answer::Page(page) = answer else { return Ok(None) };
            for (key, value) in page.rows {
                if bytes == 0 {
                    return Ok(Some(key));
                }
                bytes = bytes.saturating_sub((key.stored().len() + value.len()) as u64);
            }
            let Some(next) = page.next else { return Ok(None) };
            span.from = next;
        }
    }

    /// The key that would divide a partition's requests in two.
    pub(crate) async fn heat_middle(self, group: GroupId) -> Result<Option<Key>, TableError> {
        match self.read(group, &Query::HeatMiddle).await? {
            Answer::Key(key) => Ok(Some(key)),
            _ => Ok(None),
        }
    }
}

const OWNED_AT_ONCE: usize = 128;

/// A giver that changes faster than it is copied is sealed after so many parcels of its journal.
const MAX_JOURNAL_PARCELS: u32 = 1000;

/// The last steps of a handover take less, unless whoever drove it is gone.
const STUCK_AFTER: Duration = Duration::from_millis(200);
