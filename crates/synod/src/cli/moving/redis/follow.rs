//! `synod move follow`: resumes at Synod's positions if it can, and otherwise copies everything again.
//!
//! Each master has a thread. The main thread watches for failovers and reports the lag.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, OnceLock};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use super::position::Position;
use super::replica::Replica;
use super::stream::{Applier, End};
use super::synod_port::{Status, Synod};
use super::topology::{Master, Topology};
use super::verify::compare_snapshots;
use super::{failed, field, first_copy, in_parallel, locked, message, report, text, warn};
use crate::cli::import::ProgressMeter;
use crate::cli::moving::Follow;
use crate::cli::output::{count, counted, duration, size};
use crate::cli::{Failure, Outcome};

pub(in crate::cli::moving) fn follow(command: &Follow) -> Outcome {
    let topology = Topology::new(&command.source, command.target.cluster.timeout)?;
    let mut synod = Synod::connect(&command.target)?;
    let applier =
        Applier { synod: synod.for_background(), token: String::new(), name: String::new() };
    let mut follower = Follower { topology, applier, replace: command.replace };
    let Err(failure) = follower.run();
    let has_begun = !follower.applier.token.is_empty();
    if has_begun && synod.status().is_ok_and(|status| status.state == "finished") {
        report("finished: Synod accepts writes");
        return Ok(());
    }
    Err(failure)
}

struct Follower {
    topology: Topology,
    /// Its token is empty until this process has begun or taken over the move.
    applier: Applier,
    replace: bool,
}

/// What the thread of a master shares with the main thread.
struct Shard {
    master: Mutex<Master>,
    /// `None` while it is disconnected.
    applied_offset: Mutex<Option<u64>>,
}

/// Set by the first thread that ends: why a new copy is needed, or a failure.
type Ending = OnceLock<Result<String, Failure>>;

impl Follower {
    fn run(&mut self) -> Result<std::convert::Infallible, Failure> {
        let mut masters = self.topology.masters()?;
        let status = self.applier.synod.status()?;
        if status.positions.values().any(|at| is_known(&masters, at)) {
            // It is the same source, even if it is reached by another name.
            self.topology.label.clone_from(&status.source);
        }
        if !masters[0].address.login.is_empty() && self.applier.synod.address().login.is_empty() {
            warn("the source has a password, but Synod asks for none; see `finish --copy-users`");
        }
        let memory = text(&self.applier.synod.checked(&["INFO", "memory"])?);
        if field(&memory, "maxmemory").parse().is_ok_and(|limit: u64| limit > 0) {
            warn(
                "Synod's maxmemory may stop the copy, which evicts nothing; set it after the finish",
            );
        }
        if status.state != "none" || status.is_frozen {
            self.begin()?;
        } else if !self.replace && self.applier.synod.keys()? > 0 {
            return failed("Synod already has Redis keys; use --replace to delete them");
        }
        let status = self.applier.synod.status()?;
        let names = masters.iter().map(|master| &master.name);
        let mut starts = if status.state == "following" && names.eq(status.positions.keys()) {
            report("resuming at Synod's position");
            status.positions.into_values().map(|at| (at, None)).collect()
        } else {
            self.copy(&masters)?
        };
        loop {
            report(format!("copying everything again: {}", self.stream(masters, starts)?));
            let mut reported = String::new();
            masters = loop {
                sleep(REFRESH_INTERVAL);
                if let Some(masters) = self.refresh(&mut reported)? {
                    break masters;
                }
            };
            starts = self.copy(&masters)?;
        }
    }

    fn begin(&mut self) -> Outcome {
        let mut words = vec!["SYNOD.MOVE", "BEGIN", &self.topology.label];
        words.extend(self.replace.then_some("REPLACE"));
        self.applier.token = text(&self.applier.synod.checked(&words)?);
        Ok(())
    }

    fn copy(&mut self, masters: &[Master]) -> Result<Vec<(Position, Option<Replica>)>, Failure> {
        let (began, keys) = (Instant::now(), masters.iter().map(Master::keys).sum::<u64>());
        // Synod is emptied only when all masters have agreed to send their data.
        let replicas = in_parallel(masters, |master| Replica::full_sync(&master.address, true));
        let mut replicas = replicas.into_iter().collect::<Result<Vec<_>, _>>()?;
        let status = self.applier.synod.status()?;
        if status.state == "following" {
            self.check_replacement(&status, &mut replicas)?;
        }
        if self.applier.token.is_empty() {
            self.begin()?;
        }
        let Applier { synod, token, .. } = &mut self.applier;
        *token = text(&synod.checked(&["SYNOD.MOVE", "RESTART", token.as_str()])?);
        let meter = Mutex::new(ProgressMeter::new("copy", Some(keys), count));
        let (done, first_failure) = (AtomicU64::new(0), OnceLock::<Failure>::new());
        let on_keys = |more: u64| -> Outcome {
            locked(&meter).show(done.fetch_add(more, Relaxed) + more);
            first_failure.get().map_or(Ok(()), |_| failed("another master's copy has failed"))
        };
        let appliers = masters.iter().map(|master| self.applier.named(master.name.clone()));
        in_parallel(appliers.zip(&mut replicas), |(mut applier, replica)| {
            let loaded = first_copy::load(replica, &applier, &on_keys);
            let at = replica.position.to_string();
            if let Err(failure) = loaded.and_then(|()| applier.apply("", &at, 0, &[])?) {
                first_failure.get_or_init(|| failure);
            }
        });
        drop(meter);
        if let Some(why) = first_failure.into_inner().map(message) {
            return failed(format!("{why}; run the command again, or `synod move abandon`"));
        }
        self.applier.synod.checked(&["SYNOD.MOVE", "COPIED", &self.applier.token])?;
        report(format!(
            "copied {} in {}",
            counted(done.into_inner(), "key"),
            duration(began.elapsed())
        ));
        Ok(replicas.into_iter().map(|replica| (replica.position.clone(), Some(replica))).collect())
    }

    /// Receives all snapshots before they replace a complete copy, which is the only one if the source fails
    /// meanwhile. They may replace it if the source has kept all writes that it sent, or if nothing is lost.
    fn check_replacement(&mut self, status: &Status, replicas: &mut [Replica]) -> Outcome {
        let (masters, synod) = (self.topology.masters()?, &mut self.applier.synod);
        if status.positions.values().all(|at| masters.iter().any(|master| master.includes(at))) {
            return replicas.iter_mut().try_for_each(|new| new.preview_snapshot(&mut |_| Ok(())));
        }
        let mut copy = Replica::of_synod(synod.address())?;
        let result = compare_snapshots(synod, &masters, replicas, &mut copy)?;
        match result.differences - result.only_in_redis {
            0 => Ok(()),
            lost => failed(format!(
                "the source has restarted or failed over, and may have lost writes; a new copy \
                 would change or delete {} in Synod; {ONLY_COPY}",
                counted(lost, "key")
            )),
        }
    }

    /// Returns why a new copy is needed.
    fn stream(
        &mut self,
        masters: Vec<Master>,
        starts: Vec<(Position, Option<Replica>)>,
    ) -> Result<String, Failure> {
        self.applier.share_token()?;
        let shard = |master| Shard { master: Mutex::new(master), applied_offset: Mutex::default() };
        let (shards, ending) = (Vec::from_iter(masters.into_iter().map(shard)), Ending::new());
        thread::scope(|scope| {
            let ending = &ending;
            for (shard, (at, replica)) in shards.iter().zip(starts) {
                let applier = self.applier.named(locked(&shard.master).name.clone());
                scope.spawn(move || {
                    let end = shard.follow(applier, at, replica, ending);
                    ending.get_or_init(|| end);
                });
            }
            let end = self.watch(&shards, ending);
            ending.get_or_init(|| end);
        });
        ending.into_inner().expect("the main thread has set it")
    }

    fn watch(&mut self, shards: &[Shard], ending: &Ending) -> Result<String, Failure> {
        let (mut reported, mut shown, mut was_in_sync) = (String::new(), Instant::now(), false);
        while ending.get().is_none() {
            let Some(masters) = self.refresh(&mut reported)? else {
                was_in_sync = false;
                sleep(REFRESH_INTERVAL);
                continue;
            };
            let names = shards.iter().map(|shard| locked(&shard.master).name.clone());
            if !names.eq(masters.iter().map(|master| master.name.clone())) {
                return Ok("the cluster's slots have moved".into());
            }
            for (shard, master) in shards.iter().zip(masters) {
                *locked(&shard.master) = master;
            }
            let refreshed = Instant::now();
            let lag_bytes = || shards.iter().map(Shard::lag_bytes).sum::<Option<u64>>();
            while lag_bytes() != Some(0) && refreshed.elapsed() < REFRESH_INTERVAL {
                sleep(REFRESH_INTERVAL / 100);
            }
            let lag = lag_bytes();
            if (lag == Some(0) && !was_in_sync) || shown.elapsed() >= REPORT_INTERVAL {
                report(match lag {
                    Some(0) => format!("in sync: lag {} ms", refreshed.elapsed().as_millis()),
                    Some(bytes) => format!("behind by {}", size(bytes)),
                    None => "reconnecting".into(),
                });
                shown = Instant::now();
            }
            was_in_sync = lag == Some(0);
            sleep(REFRESH_INTERVAL.saturating_sub(refreshed.elapsed()));
        }
        Ok(String::new())
    }

    /// `None` while the source is unavailable.
    fn refresh(&mut self, reported: &mut String) -> Result<Option<Vec<Master>>, Failure> {
        if self.applier.synod.status()?.state != "following" {
            return failed("the move was abandoned, or another follower has taken it over");
        }
        let masters = self.topology.masters().inspect(|_| reported.clear());
        Ok(masters.map_err(|failure| warn_once(message(failure), reported)).ok())
    }
}

impl Shard {
    fn follow(
        &self,
        mut applier: Applier,
        mut at: Position,
        mut first: Option<Replica>,
        ending: &Ending,
    ) -> Result<String, Failure> {
        let mut reported = String::new();
        while ending.get().is_none() {
            let master = locked(&self.master).clone();
            let continues = |offset: u64| {
                *locked(&self.applied_offset) = Some(offset);
                ending.get().is_none() && locked(&self.master).is_same(&master)
            };
            let resume = || Replica::resume(&master.address, &at).transpose();
            let end = match first.take().map(Ok).or_else(resume) {
                Some(Ok(replica)) => applier.follow(replica, &mut at, &master, &continues)?,
                Some(Err(failure)) => End::Disconnected(message(failure)),
                None => End::NeedsCopy(format!(
                    "{} cannot continue at Synod's position (see its repl-backlog-size)",
                    master.address
                )),
            };
            *locked(&self.applied_offset) = None;
            match end {
                End::Stopped => {}
                End::NeedsCopy(why) => return Ok(why),
                End::Disconnected(why) => {
                    warn_once(why, &mut reported);
                    sleep(REFRESH_INTERVAL / 10);
                }
            }
        }
        Ok(String::new())
    }

    fn lag_bytes(&self) -> Option<u64> {
        let applied = (*locked(&self.applied_offset))?;
        Some(locked(&self.master).offset().saturating_sub(applied))
    }
}

fn is_known(masters: &[Master], at: &Position) -> bool {
    masters.iter().any(|master| master.has_history(&at.id))
}

fn warn_once(why: String, reported: &mut String) {
    if why != *reported {
        warn(format!("{why}; retrying"));
        *reported = why;
    }
}

const ONLY_COPY: &str =
    "keep Synod's copy with `synod move finish --force`, or delete it with `synod move abandon`";
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
