//! [`Client`] writes counters and sets at both sites, and moves between them with `SYNOD.SYNC` and tokens.

use fastrand::Rng;
use synod_redis::sites::Site;
use synod_resp::Reply;
use synod_resp::sites::{Progress, SiteId, SiteRequest, SiteResponse};

use super::history::{ItemsByKey, Side, SiteHistory};
use super::peer::Peer;
use crate::run::tables::redis::connection::{CommandResult, Connection, Failure};
use crate::run::tables::work::pause;

pub(super) const PREFIX: &str = "merging:";

/// Even keys are counters, and odd ones are sets.
pub(super) struct Client {
    pub redis: Connection,
    pub peer: Peer,
    pub rng: Rng,
}

impl Client {
    pub async fn run(&mut self) {
        while !self.redis.checker.open().is_closed {
            let side = if self.rng.u32(..3) == 0 { Side::Peer } else { Side::Cluster };
            let newest = self.keys().pop().unwrap_or(0);
            let key = newest.saturating_sub(self.rng.u64(..3));
            let _answered_or_not = match self.rng.u32(..20) {
                0 => self.sync().await,
                1 => self.move_to_cluster().await,
                2 => self.move_to_peer().await,
                3 | 4 => self.remove_member(side, key | 1).await,
                // Other keys are never deleted, so all their items must stay.
                5 if key % 6 < 2 => self.delete(side, &[key, key ^ 1]).await,
                5..10 => self.read(side, key).await.map(drop),
                _ => self.add(side).await,
            };
            pause(&mut self.rng, 120).await;
        }
    }

    pub fn keys(&self) -> Vec<u64> {
        self.history(|history| history.attempted.keys().copied().collect())
    }

    pub async fn read(&mut self, side: Side, key: u64) -> CommandResult<u64> {
        let before = self.history(|history| *history.known(side, key));
        let command = ["GET", "SMEMBERS"][key as usize % 2];
        let shown = items_of(&self.ask(side, &format!("{command} {PREFIX}{key}")).await?);
        if let Some(violation) = self.history(|history| history.on_read(side, key, before, shown)) {
            self.redis.checker.open().require(false, violation.promise, || violation.what);
        }
        self.count("site_reads");
        Ok(shown)
    }

    pub async fn delete(&mut self, side: Side, keys: &[u64]) -> CommandResult<()> {
        let before = self.history(|history| {
            keys.iter().for_each(|key| history.attempted(*key).removed = !0);
            Vec::from_iter(keys.iter().map(|key| history.known(side, *key).added))
        });
        self.write(side, keys.iter().map(|key| format!("DEL {PREFIX}{key}")).collect()).await?;
        for (key, items) in keys.iter().zip(before) {
            self.history(|history| history.known(side, *key).removed |= items);
        }
        Ok(())
    }

    pub async fn sync(&mut self) -> CommandResult<()> {
        let known = self.history(|history| history.all_known(Side::Cluster));
        if self.redis.ask(&["SYNOD.SYNC", "1", WAIT_MS]).await? != Reply::Int(1) {
            return Err(Failure::NotDone);
        }
        self.count("site_syncs");
        self.verify(Side::Peer, known).await
    }

    pub async fn move_to_cluster(&mut self) -> CommandResult<()> {
        let (known, mut parts) =
            (self.history(|history| history.all_known(Side::Peer)), Vec::new());
        for index in 0..self.peer.partitions().await.expect("it needs no call") {
            let Progress { site, last_number, .. } = progress(&self.peer, index, 0).await?;
            parts.push(format!("{site:x}-{last_number:x}"));
        }
        self.redis.ask(&["SYNOD.AWAIT", &parts.join("."), WAIT_MS]).await?;
        self.count("site_awaits");
        self.verify(Side::Cluster, known).await
    }

    async fn move_to_peer(&mut self) -> CommandResult<()> {
        let known = self.history(|history| history.all_known(Side::Cluster));
        let Reply::Bulk(token) = self.redis.ask(&["SYNOD.SEEN"]).await? else {
            panic!("a token is a string")
        };
        let hex = |digits: &str| u64::from_str_radix(digits, 16).expect("a token is hexadecimal");
        for (index, part) in (0..).zip(String::from_utf8_lossy(&token).split('.')) {
            let (site, number) = part.split_once('-').expect("a part has two numbers");
            if progress(&self.peer, index, hex(site)).await?.seen < hex(number) {
                return Err(Failure::NotDone);
            }
        }
        self.count("site_tokens");
        self.verify(Side::Peer, known).await
    }

    /// Records that the side has these items, and reads the newest keys there.
    async fn verify(&mut self, side: Side, promised: ItemsByKey) -> CommandResult<()> {
        for (key, items) in &promised {
            self.history(|history| history.learn(side, *key, *items));
        }
        for key in promised.into_keys().rev().take(2) {
            self.read(side, key).await?;
        }
        Ok(())
    }

    async fn add(&mut self, side: Side) -> CommandResult<()> {
        let (item, both) = self.history(SiteHistory::new_item);
        let keys = [&both[..1], &both[1..], &both][self.rng.usize(..3)];
        let command = |key: &u64| {
            self.history(|history| history.attempted(*key).added |= item);
            format!("{} {PREFIX}{key} {item}", ["INCRBY", "SADD"][*key as usize % 2])
        };
        let commands = keys.iter().map(command).collect();
        let outcome = self.write(side, commands).await;
        for key in keys {
            self.history(|history| match outcome {
                Ok(()) => history.known(side, *key).added |= item,
                Err(Failure::NotDone) => history.attempted(*key).added &= !item,
                Err(Failure::Unknown) => {}
            });
        }
        outcome
    }

    async fn remove_member(&mut self, side: Side, key: u64) -> CommandResult<()> {
        let Some(newest) = self.read(side, key).await?.checked_ilog2() else { return Ok(()) };
        let item = 1_u64 << newest;
        self.history(|history| history.attempted(key).removed |= item);
        self.write(side, vec![format!("SREM {PREFIX}{key} {item}")]).await?;
        self.history(|history| history.known(side, key).removed |= item);
        Ok(())
    }

    /// In the cluster, several commands form a transaction, which usually spans partitions.
    async fn write(&mut self, side: Side, commands: Vec<String>) -> CommandResult<()> {
        let is_transaction = side == Side::Cluster && commands.len() > 1;
        if is_transaction {
            self.ask(side, "MULTI").await?;
        }
        for command in &commands {
            self.ask(side, command).await?;
        }
        if is_transaction {
            self.ask(side, "EXEC").await?;
            self.count("site_transactions");
        }
        self.count("site_writes");
        Ok(())
    }

    async fn ask(&mut self, side: Side, command: &str) -> CommandResult {
        match side {
            Side::Cluster => self.redis.ask(&Vec::from_iter(command.split(' '))).await,
            Side::Peer => Ok(self.peer.execute(command)),
        }
    }

    fn history<T>(&self, access: impl FnOnce(&mut SiteHistory) -> T) -> T {
        access(&mut self.redis.checker.open().observations.sites)
    }

    fn count(&self, name: &'static str) {
        self.redis.checker.open().count(name);
    }
}

async fn progress(peer: &Peer, index: u32, site: SiteId) -> CommandResult<Progress> {
    match peer.call(index, SiteRequest::Progress(site)).await {
        Ok(SiteResponse::Progress(progress)) => Ok(progress),
        _ => Err(Failure::NotDone),
    }
}

fn items_of(reply: &Reply) -> u64 {
    match reply {
        Reply::Nil => 0,
        Reply::Bulk(text) => {
            String::from_utf8_lossy(text).parse().expect("items are positive numbers")
        }
        Reply::Array(members) => members.iter().map(items_of).sum(),
        other => panic!("{other:?} has no items"),
    }
}

const WAIT_MS: &str = "500";
