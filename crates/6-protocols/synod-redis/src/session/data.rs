//! Commands for keys find their partitions. Those of a pipeline take effect in their order, so a run of
//! commands for one partition is one batch, and the next waits for it.

use bytes::Bytes;
use futures_util::future::try_join_all;
use synod_resp::commands::{Spec, WRITE};
use synod_resp::partition::{Answer, Mode, Ran};
use synod_resp::{Reply, number, slot};
use tokio::time::Instant;

use super::{Session, Words};
use crate::courier::{Courier, Trouble};
use crate::{RedisMode, locked};

impl Session<'_> {
    pub(super) async fn send_gathered(&mut self, mut began: Instant) {
        let (mut all_specs, mut all) = std::mem::take(&mut self.gathered);
        let (mut specs, mut failed) = (&all_specs[..], None);
        while !all.is_empty() {
            let (from, mut count) = (self.link.output.len(), 1);
            // Those behind one that has found no leader would each wait as long.
            let done = match failed.clone() {
                Some(trouble) => Err(trouble),
                None => self.send_some(specs, &mut all, &mut count).await,
            };
            match done {
                Ok(ran) => {
                    count = (ran.count as usize).clamp(1, count);
                    self.link.output.extend_from_slice(&ran.replies);
                }
                Err(trouble @ Trouble::Refused(_)) => {
                    count = 1;
                    self.say(&trouble.into());
                }
                Err(trouble) => {
                    // Some clients send a whole pipeline again for one `TRYAGAIN`.
                    let reads = specs[..count].iter().all(|spec| spec.only_reads());
                    let told = if reads { trouble.harmless() } else { trouble };
                    (0..count).for_each(|_| self.say(&self.told(told.clone())));
                    failed = Some(told);
                }
            }
            let replies = &self.link.output[from..];
            super::stats::count(&mut locked(&self.front.stats), &specs[..count], replies, began);
            all.drain(..count);
            specs = &specs[count..];
            if all.is_empty() {
                break;
            } else if self.link.is_clogged() && !Box::pin(self.unclog()).await {
                self.is_closing = true;
                return;
            }
            began = Instant::now();
        }
        all_specs.clear();
        self.gathered = (all_specs, all);
    }

    async fn unclog(&mut self) -> bool {
        while self.link.is_clogged() && !self.client.board().is_killed {
            tokio::select! {
                biased;
                done = self.link.exchange() => if done.is_err() { break },
                () = self.client.bell.rung() => {}
            }
        }
        !self.link.is_clogged()
    }

    /// The first of these, `count` of them, as far as they have one partition.
    async fn send_some(
        &mut self,
        specs: &[&'static Spec],
        all: &mut Vec<Words>,
        count: &mut usize,
    ) -> Result<Ran, Trouble> {
        let courier = self.courier().await?;
        let mut place = Some(0);
        let mut length = all.len();
        if courier.partitions() > 1 {
            // In cluster mode, a node loads functions only into its own partitions.
            let needs_functions = |spec: &Spec, words: &Words| {
                let is_function = spec.name.starts_with("fcall") || spec.name == "function|list";
                is_function && spec.keys_in(words).next().is_none()
            };
            let own = match specs.iter().zip(&*all).any(|(s, w)| needs_functions(s, w)) {
                true => Box::pin(self.own_partitions(&courier)).await?.first().copied(),
                false => None,
            };
            let mut places = specs.iter().zip(&*all).map(|(s, w)| {
                own.filter(|_| needs_functions(s, w)).or_else(|| courier.common_place(s.keys_in(w)))
            });
            place = places.next().flatten();
            length = 1 + places.take_while(|next| next.is_some() && *next == place).count();
            Box::pin(self.spread_scripts(&courier, &all[..length])).await?;
        }
        if self.is_redirected && place.is_some() {
            let key = specs[0].keys_in(&all[0]).next().cloned();
            Box::pin(self.redirect(&courier, key)).await?;
        }
        if specs[0].name == "publish" {
            // Who has just left on this node is not counted.
            Box::pin(self.front.hub.told(None)).await;
        }
        *count = length;
        let mut behind = all.split_off(length);
        let mut batch = self.batch(Mode::Each, std::mem::take(all));
        let answer = match place {
            Some(place) => courier.run_in_convoy(place, &mut batch).await,
            None => Box::pin(courier.cross(&batch, Vec::new())).await,
        };
        *all = batch.commands;
        all.append(&mut behind);
        ran(answer?)
    }

    pub(super) async fn single(
        &mut self,
        spec: &'static Spec,
        words: Words,
        out: &mut Vec<u8>,
    ) -> Result<(), Trouble> {
        out.extend_from_slice(&self.send_some(&[spec], &mut vec![words], &mut 1).await?.replies);
        Ok(())
    }

    /// Clients take a script for known once they have sent it, whatever its keys were.
    pub(super) async fn spread_scripts(
        &mut self,
        courier: &Courier,
        all: &[Words],
    ) -> Result<(), Trouble> {
        for words in all {
            if courier.partitions() > 1
                && super::is(&words[0], "eval")
                && !self.spread.contains(&words[1])
            {
                let load = vec!["script".into(), "load".into(), words[1].clone()];
                self.ask_all(courier, &Vec::from_iter(0..courier.partitions()), load)
                    .await
                    .map_err(Trouble::harmless)?;
                if self.spread.iter().map(Bytes::len).sum::<usize>() > SPREAD_BYTES {
                    self.spread.clear();
                }
                self.spread.insert(Bytes::copy_from_slice(&words[1]));
            }
        }
        Ok(())
    }

    /// Each partition does it at a moment of its own.
    pub(super) async fn everywhere(
        &mut self,
        spec: &Spec,
        words: Words,
        out: &mut Vec<u8>,
    ) -> Result<(), Trouble> {
        if spec.name == "swapdb" && self.mode == RedisMode::Cluster {
            return Err(Trouble::Refused("ERR SWAPDB is not allowed in cluster mode".into()));
        }
        let courier = self.courier().await?;
        if courier.partitions() == 1 {
            let mut batch = self.batch(Mode::Each, vec![words]);
            out.extend_from_slice(&ran(courier.run(0, &mut batch).await?)?.replies);
            return Ok(());
        } else if spec.name == "scan" {
            return self.scan(&courier, words, out).await;
        }
        let places = match spec.name {
            // Loading twice is harmless, and any partition may be asked to run the script.
            "script|load" => (0..courier.partitions()).collect(),
            _ => self.own_partitions(&courier).await?,
        };
        let told = if spec.is(WRITE) { Trouble::uncertain } else { Trouble::harmless };
        let mut replies = self.ask_all(&courier, &places, words).await.map_err(told)?;
        // `RANDOMKEY` takes the first that there is.
        replies
            .rotate_left((self.front.commands.load(super::Relaxed) % places.len() as u64) as usize);
        let joined = replies.into_iter().reduce(|a, b| join(spec, a, b));
        joined.unwrap_or(Reply::Nil).encode(self.protocol, out);
        Ok(())
    }

    /// One page. A partition that was begun is finished even if its master has changed.
    async fn scan(
        &mut self,
        courier: &Courier,
        mut words: Words,
        out: &mut Vec<u8>,
    ) -> Result<(), Trouble> {
        let cursor = number::int(&words[1]).map(|cursor| cursor as u64);
        let mut place = (cursor.unwrap_or(0) >> slot::CURSOR_BITS) as u32 % courier.partitions();
        if cursor == Some(u64::from(place) << slot::CURSOR_BITS) {
            let own = self.own_partitions(courier).await?;
            let Some(next) = own.into_iter().find(|own| *own >= place) else {
                Reply::Array(vec!["0".into(), Reply::Array(vec![])]).encode(self.protocol, out);
                return Ok(());
            };
            place = next;
            words[1] = (u64::from(place) << slot::CURSOR_BITS).to_string().into();
        }
        let mut batch = self.batch(Mode::Each, vec![words]);
        out.extend_from_slice(&ran(courier.run(place, &mut batch).await?)?.replies);
        Ok(())
    }

    async fn ask_all(
        &mut self,
        courier: &Courier,
        places: &[u32],
        words: Words,
    ) -> Result<Vec<Reply>, Trouble> {
        let batch = &self.batch(Mode::Each, vec![words]);
        let ask = |place| async move {
            let replies = ran(courier.run(place, &mut batch.clone()).await?)?.replies;
            Ok(Reply::decode(&replies).ok().flatten().ok_or_else(Trouble::unexpected)?.0)
        };
        try_join_all(Vec::from_iter(places.iter().copied().map(ask))).await
    }
}

fn join(spec: &Spec, a: Reply, b: Reply) -> Reply {
    match (a, b) {
        (Reply::Nil, one) | (_, one @ Reply::Error(_)) => one,
        (Reply::Int(a), Reply::Int(b)) if spec.name == "dbsize" => Reply::Int(a + b),
        (Reply::Int(a), Reply::Int(b)) => Reply::Int(a.min(b)),
        (Reply::Array(mut a), Reply::Array(b)) if spec.name == "keys" => {
            a.extend(b);
            Reply::Array(a)
        }
        (Reply::Array(a), Reply::Array(b)) => {
            Reply::array(a.into_iter().zip(b).map(|(a, b)| join(spec, a, b)))
        }
        (first, _) => first,
    }
}

pub(super) fn ran(answer: Answer) -> Result<Ran, Trouble> {
    if let Answer::Ran(ran) = answer { Ok(ran) } else { Err(Trouble::unexpected()) }
}

const SPREAD_BYTES: usize = 1024 * 1024;
