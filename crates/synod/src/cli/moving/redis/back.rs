//! `synod move back`: copies a snapshot of Synod to Redis, and then each key that changes, as a whole.
//!
//! Redis may have the last copy of the data. Every full copy therefore needs a new [`Claim`], which decides
//! whether Redis may be overwritten, and every later read confirms that Synod still has the same leader.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::mem;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use synod_rdb::Record;

use super::changes::{Changes, Epoch};
use super::claim::{Claim, Consent, Plan, Refusal};
use super::destination::{Destination, LIST_LIBRARIES, libraries};
use super::digest::hash;
use super::dump::{self, Dump, Name};
use super::fence::{Fence, Mode};
use super::finish::require_moved_back;
use super::heartbeat::with_heartbeat;
use super::record_file::RecordFile;
use super::synod_port::{LINKED, Synod, final_reply};
use super::topology::Topology;
use super::witness::{self, Witnesses};
use super::{failed, message, report, warn};
use crate::cli::import::{ProgressMeter, users};
use crate::cli::moving::Back;
use crate::cli::output::{count, counted, duration};
use crate::cli::{Failure, Outcome};

pub(in crate::cli::moving) fn back(command: &Back) -> Outcome {
    let mut way = WayBack {
        topology: Topology::new(&command.source, command.target.cluster.timeout)?,
        synod: Synod::connect(&command.target)?.for_background(),
        run: format!("{:x}", hash((std::process::id(), SystemTime::now()))),
        consent: Consent { other_data: command.replace, copy: command.discard_copy },
        round: 0,
    };
    if way.synod.is_linked()? {
        warn(LINKED);
    }
    if !way.synod.retry(users::of_teams)?.is_empty() {
        warn(
            "the keys and users of teams stay in Synod; copy a team's keys with `synod import redis`",
        );
    }
    let (mut claim, mut failed_copies) = (way.claim(true)?.or_else(|Refusal(why)| failed(why))?, 0);
    loop {
        let failure = match way.copy(claim) {
            Ok(Refusal(why)) => return failed(why),
            Err(failure) => failure,
        };
        failed_copies = if mem::take(&mut way.round) == 0 { failed_copies + 1 } else { 0 };
        if failed_copies == MAX_FAILED_COPIES {
            return Err(failure);
        }
        let why = message(failure);
        let claimed = way.claim_again().or_else(|next| failed(format!("{why}; {}", message(next))));
        let Some(next) = claimed? else {
            report("stopped by `synod move finish`: Synod rejects writes");
            return Ok(());
        };
        claim = next;
        warn(format!("{why}; copying everything again"));
    }
}

struct WayBack {
    topology: Topology,
    synod: Synod,
    /// Identifies this process to others.
    run: String,
    consent: Consent,
    /// The number of rounds since the last full copy.
    round: u64,
}

/// The copying of changed keys after one full copy.
struct Session {
    destination: Destination,
    epoch: Epoch,
    /// The keys that have yet to be copied.
    changed: BTreeSet<Name>,
}

impl WayBack {
    fn claim(&mut self, may_take_over: bool) -> Result<Result<Claim, Refusal>, Failure> {
        let masters = self.topology.masters()?;
        Claim::open(masters, &mut self.synod, &self.run, self.consent, may_take_over)
    }

    /// Returns `None` if the move is finished.
    fn claim_again(&mut self) -> Result<Option<Claim>, Failure> {
        let (mut since, mut has_warned) = (Instant::now(), false);
        loop {
            sleep(RETRY_INTERVAL);
            // This is how `finish` stops a copier: it freezes Synod, and closes the connections.
            let failure = if self.synod.status()?.is_frozen {
                match self.is_finished() {
                    Ok(true) => return Ok(None),
                    Ok(false) => {
                        since = Instant::now();
                        continue;
                    }
                    Err(failure) => failure,
                }
            } else {
                match self.claim(false) {
                    Ok(Ok(claim)) => return Ok(Some(claim)),
                    Ok(Err(Refusal(why))) => return failed(why),
                    Err(failure) => failure,
                }
            };
            if since.elapsed() > RETRY_FOR {
                return Err(failure);
            }
            if !mem::replace(&mut has_warned, true) {
                warn(format!("{}; trying again for {}", message(failure), duration(RETRY_FOR)));
            }
        }
    }

    /// Whether `finish`, which has frozen Synod, has also let Redis accept writes.
    fn is_finished(&mut self) -> Result<bool, Failure> {
        let masters = match self.topology.masters().map_err(message) {
            // The last step of `finish --copy-users` replaces the passwords of Redis.
            Err(why) if why.contains("password") => return Ok(true),
            found => found.map_err(Failure::Failed)?,
        };
        let fence = Fence::open(&masters)?;
        if fence.had_mode(Mode::Receiving) {
            return Ok(false);
        }
        require_moved_back(&mut self.synod, &masters, &fence).map(|()| true)
    }

    /// Copies everything and then the changes, until something fails. Another attempt may succeed after a
    /// failure, but not after a refusal.
    fn copy(&mut self, claim: Claim) -> Result<Refusal, Failure> {
        let mut changes = Changes::new(&self.synod)?;
        let epoch = changes.epoch();
        let mut witnesses = Witnesses::new(&self.synod, &epoch, &self.topology.label);
        let (copied, changed) =
            changes.during(|| match claim.plan(&mut self.synod, &epoch, &mut witnesses)? {
                Ok(plan) => {
                    self.consent = Consent::default();
                    copy_snapshot(plan).map(Ok)
                }
                Err(refusal) => Ok(Err(refusal)),
            })?;
        let mut session = match copied {
            Ok(destination) => Session { destination, epoch, changed: BTreeSet::new() },
            Err(refusal) => return Ok(refusal),
        };
        let record = || {
            witnesses.record();
            Ok(())
        };
        let rounds = || self.copy_changes(&mut session, changes, changed);
        let Err(failure) = with_heartbeat(witness::INTERVAL, record, rounds);
        Err(failure)
    }

    fn copy_changes(
        &mut self,
        session: &mut Session,
        mut changes: Changes,
        changed_meanwhile: RecordFile,
    ) -> Result<Infallible, Failure> {
        let synod = &mut self.synod;
        changed_meanwhile.read(&mut |key| session.add_changed(synod, key))?;
        let mut reported = Instant::now();
        loop {
            let began = Instant::now();
            changes.read(&mut |key| session.add_changed(synod, key))?;
            session.copy_changed(synod)?;
            let libraries = libraries(&session.epoch.read(synod, |connection| {
                connection.send(&LIST_LIBRARIES);
                final_reply(connection)
            })?)?;
            session.destination.end_round(&libraries, &self.run, &session.epoch, self.round + 1)?;
            self.round += 1;
            if self.round == 1 || reported.elapsed() >= REPORT_INTERVAL {
                report(format!("in sync: lag {} ms", began.elapsed().as_millis()));
                reported = Instant::now();
            }
            sleep(ROUND_INTERVAL.saturating_sub(began.elapsed()));
        }
    }
}

/// The whole snapshot is on this machine, so the copy completes even if Synod fails meanwhile.
fn copy_snapshot(plan: Plan) -> Result<Destination, Failure> {
    let Plan { mut destination, mut snapshot, stale, began } = plan;
    destination.delete(stale.names)?;
    let (mut meter, mut keys) = (ProgressMeter::new("copy", Some(stale.new_count), count), 0);
    snapshot.read_snapshot(&mut |record| {
        let Record::Piece(piece) = record else { return Ok(()) };
        keys += u64::from(piece.is_last);
        meter.show(keys);
        destination.write(&piece)
    })?;
    drop(meter);
    destination.flush()?;
    report(format!("copied {} in {}", counted(keys, "key"), duration(began.elapsed())));
    Ok(destination)
}

impl Session {
    fn add_changed(&mut self, synod: &mut Synod, key: &[Bytes]) -> Outcome {
        self.changed.insert(dump::parse_name(key)?);
        if self.changed.len() < MAX_CHANGED_KEYS { Ok(()) } else { self.copy_changed(synod) }
    }

    fn copy_changed(&mut self, synod: &mut Synod) -> Outcome {
        let changed = Vec::from_iter(mem::take(&mut self.changed));
        for names in dump::pipelines(&changed) {
            // Only Synod's failures are retried, because a batch that Redis has refused is gone.
            let mut written = Ok(());
            let mut write = |key: Dump| {
                if written.is_ok() {
                    written = self.destination.replace(&key);
                }
                Ok(())
            };
            self.epoch
                .read(synod, |connection| dump::read(connection, names, false, &mut write))??;
            written?;
        }
        Ok(())
    }
}

const MAX_CHANGED_KEYS: usize = 16_384;
const MAX_FAILED_COPIES: u32 = 3;
const ROUND_INTERVAL: Duration = Duration::from_millis(20);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Long enough for a failover with Sentinel's defaults.
const RETRY_FOR: Duration = Duration::from_secs(90);
