//! One command or transaction over several partitions. The last of them is its home; the others lend their
//! keys, in their order, so that no two wait for each other. A script that needs a further key begins anew.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_base::Wire;
use synod_resp::commands;
use synod_resp::limits::{MAX_COMMAND_BYTES, too_large_to_cross};
use synod_resp::partition::{Answer, Ask, Batch, Cross, CrossId, Mode, Named, Parcel};
use tokio::time::{Instant, sleep};

use super::{Courier, LEAST_PAUSE, Obstacle, PATIENCE, Trouble};

type Parts = BTreeMap<u32, BTreeSet<Named>>;

impl Courier {
    pub fn may_cross(&self) -> Result<(), Trouble> {
        let refusal = "CROSSSLOT Keys in request don't hash to the same slot";
        if self.table.settings.cross_partition { Ok(()) } else { Err(refusal.into()) }
    }

    /// The batch's transaction, or its first command, which needs these keys beside those that it names.
    pub async fn cross(&self, batch: &Batch, mut keys: Vec<Named>) -> Result<Answer, Trouble> {
        self.may_cross()?;
        let (mut batch, mut parts, mut obstacle) = (batch.clone(), Parts::new(), Obstacle::new());
        match &batch.mode {
            Mode::Exec(watched) => keys.extend(watched.iter().map(|one| one.key.clone())),
            _ => batch.commands.truncate(1),
        }
        for words in &batch.commands {
            let names = commands::find(words).into_iter().flat_map(|spec| spec.keys_in(words));
            keys.extend(names.map(|name| (batch.db, name.clone())));
        }
        while obstacle.began.elapsed() < PATIENCE {
            for key in keys.drain(..) {
                parts.entry(self.place_of(&key.1)).or_default().insert(key);
            }
            let home = parts.keys().next_back().copied().unwrap_or(0);
            let id = match self.step(home, Cross::Begin).await? {
                Answer::Begun(id) => id,
                Answer::Locked(abandoned) => {
                    self.settle(abandoned, Vec::new()).await?;
                    continue;
                }
                _ => return Err(Trouble::unexpected()),
            };
            let answer = self.borrow_and_run(id, &parts, &batch, &mut obstacle).await;
            // If this fails, whoever meets the locks does it.
            drop(self.settle(id, parts.range(..home).map(|(place, _)| *place).collect()).await);
            match answer? {
                Answer::Needs(key) => keys.push(key),
                Answer::Locked(_) => {}
                other => return Ok(other),
            }
        }
        Err(Trouble::NotDone(
            "the keys could not be collected from their partitions; give them a common {tag}"
                .into(),
        ))
    }

    /// `Locked`: somebody has taken it for abandoned.
    async fn borrow_and_run(
        &self,
        id: CrossId,
        parts: &Parts,
        batch: &Batch,
        obstacle: &mut Obstacle,
    ) -> Result<Answer, Trouble> {
        let (mut batch, mut borrowed) = (batch.clone(), Vec::new());
        let mut bytes = batch.to_bytes().len();
        for (&place, keys) in parts.range(..id.home) {
            let watched = match &mut batch.mode {
                Mode::Exec(all) => all.extract_if(.., |one| keys.contains(&one.key)).collect(),
                _ => Vec::new(),
            };
            let parcels = loop {
                let (ticket, keys) = (self.ticket(), keys.iter().cloned().collect());
                let lend = Cross::Lend { id, ticket, keys, watched: watched.clone() };
                match self.step(place, lend).await? {
                    Answer::Parcels(parcels) => break parcels,
                    Answer::Locked(holder) => self.wait_for(place, holder, obstacle).await?,
                    Answer::Nothing => return Ok(Answer::Nothing),
                    _ => return Ok(Answer::Locked(id)),
                }
            };
            bytes += parcels.to_bytes().len();
            if bytes > MAX_COMMAND_BYTES {
                return Err(too_large_to_cross().into());
            }
            borrowed.extend(parcels);
        }
        loop {
            batch.ticket = self.ticket();
            let run = Cross::Run { id, batch: batch.clone(), borrowed: borrowed.clone() };
            match self.call(id.home, Ask::Cross(run)).await? {
                Answer::Locked(other) if other != id => {
                    self.wait_for(id.home, other, obstacle).await?
                }
                answer => return self.completed(id.home, batch.ticket, answer).await,
            }
        }
    }

    /// A moment. A lock that stays has lost its courier, and is ended.
    pub(super) async fn wait_for(
        &self,
        place: u32,
        holder: CrossId,
        obstacle: &mut Obstacle,
    ) -> Result<(), Trouble> {
        let spent = obstacle.began.elapsed();
        if spent > PATIENCE {
            return Err(Trouble::NotDone("the keys are locked by cross-partition commands".into()));
        }
        obstacle.holder.take_if(|(known, _)| *known != holder);
        if obstacle.holder.get_or_insert((holder, Instant::now())).1.elapsed() > LOCK_PATIENCE {
            return self.settle(holder, vec![place]).await;
        }
        sleep((spent / 8).clamp(LEAST_PAUSE, LOCK_PATIENCE / 50)).await;
        Ok(())
    }

    /// Ends it, whether it has run or not: here, and wherever it has changed a key.
    pub(super) async fn settle(&self, id: CrossId, places: Vec<u32>) -> Result<(), Trouble> {
        let Answer::Parcels(changed) = self.step(id.home, Cross::Verdict(id)).await? else {
            return Err(Trouble::unexpected());
        };
        let mut parts: BTreeMap<u32, Vec<Parcel>> = places.iter().map(|p| (*p, vec![])).collect();
        for parcel in changed {
            parts.entry(self.place_of(&parcel.0.1)).or_default().push(parcel);
        }
        let give = |(place, changed)| self.step(place, Cross::Return { id, changed });
        futures_util::future::try_join_all(Vec::from_iter(parts.into_iter().map(give))).await?;
        self.step(id.home, Cross::Forget(id)).await.map(drop)
    }

    /// One that is not the command itself.
    async fn step(&self, place: u32, step: Cross) -> Result<Answer, Trouble> {
        self.call(place, Ask::Cross(step)).await.map_err(Trouble::harmless)
    }
}

const LOCK_PATIENCE: Duration = Duration::from_secs(1);
