//! [`Claim`]: decides whether `synod move back` may overwrite a Redis, before it changes anything there.
//!
//! The same rules apply to the first copy and to each later one. A copy from Synod may be overwritten if
//! Synod has lost nothing since (`witness.rs`), if the copy loses nothing, or with `--discard-copy`. Other
//! data needs `--replace`. So a supervisor needs neither flag.

use std::thread::sleep;
use std::time::Instant;

use synod_rdb::{Record, Value};
use synod_resp::Reply;

use super::changes::Epoch;
use super::destination::{Destination, LIST_LIBRARIES};
use super::fence::{Fence, Mode, SETTING, Server};
use super::finish::MIN_QUIET_TIME;
use super::heartbeat::keep_alive;
use super::key_names::{Age, KeyNames, Stale};
use super::needs::{Needs, is_disabled};
use super::replica::Replica;
use super::synod_port::{Synod, is_synod};
use super::topology::{Master, write_count};
use super::verify::{compare_snapshots, snapshots_of};
use super::witness::Witnesses;
use super::{checked, copier, databases, failed, items, text, warn};
use crate::cli::import::Connection;
use crate::cli::output::counted;
use crate::cli::{Failure, Outcome};

pub struct Claim {
    masters: Vec<Master>,
    fence: Fence,
    consent: Consent,
    /// How many writes a Redis without a fence had counted when it was claimed.
    writes: Option<u64>,
}

/// What the operator has allowed a process to discard before it first writes to Redis.
#[derive(Clone, Copy, Default)]
pub struct Consent {
    /// Data that is no copy from Synod.
    pub other_data: bool,
    pub copy: bool,
}

/// A fenced Redis, and everything that a full copy to it needs.
pub struct Plan {
    pub destination: Destination,
    pub snapshot: Replica,
    /// The keys of Redis that the snapshot lacks.
    pub stale: Stale,
    pub began: Instant,
}

/// Why Redis must keep its data. Unlike a failure, it is final.
pub struct Refusal(pub String);

impl Claim {
    /// Makes this process the only copier, and runs the checks that need no snapshot.
    pub fn open(
        masters: Vec<Master>,
        synod: &mut Synod,
        run: &str,
        consent: Consent,
        may_take_over: bool,
    ) -> Result<Result<Claim, Refusal>, Failure> {
        check_servers(synod, &masters)?;
        let mut fence = Fence::open(&masters)?;
        for (master, Server { connection, mode, .. }) in masters.iter().zip(fence.masters()) {
            copier::announce(connection, run, "", 0)?;
            for other in copier::clients(connection, &[])? {
                if !may_take_over && other.run != run {
                    return Ok(Err(Refusal(TAKEN_OVER.into())));
                }
                copier::kill(connection, &other.id)?;
            }
            // After the announcement, so that either this or a concurrent `finish` fails.
            let status = synod.status()?;
            if status.is_copy() {
                return failed(
                    "Synod is still following; end that with `synod move finish` or `abandon`",
                );
            } else if status.is_frozen {
                return failed(MOVED_BACK);
            }
            let has_libraries = !items(&checked(connection, &LIST_LIBRARIES)?).is_empty();
            let has_data = master.keys() > 0 || has_libraries;
            if *mode == Mode::Receiving && consent.other_data {
                warn(NEEDLESS_REPLACE);
            }
            if has_data && *mode != Mode::Receiving && !consent.other_data {
                return Ok(Err(Refusal(format!("{} {HAS_DATA}", master.address))));
            }
        }
        let writes = fence.had_mode(Mode::Writable).then(|| write_count(&masters)).transpose()?;
        let mut claim = Claim { masters, fence, consent, writes };
        if writes.is_some() {
            keep_alive(claim.fence.connections(), || {
                sleep(MIN_QUIET_TIME);
                Ok(())
            })?;
        }
        if claim.is_in_use()? { failed(IN_USE) } else { Ok(Ok(claim)) }
    }

    /// Receives Synod's snapshot, and fences Redis if the snapshot may replace its data.
    pub fn plan(
        mut self,
        synod: &mut Synod,
        epoch: &Epoch,
        witnesses: &mut Witnesses,
    ) -> Result<Result<Plan, Refusal>, Failure> {
        let (began, is_copy) = (Instant::now(), self.fence.had_mode(Mode::Receiving));
        let (masters, consent) = (&self.masters, self.consent);
        let (snapshot, stale, refusal) = keep_alive(self.fence.connections(), || {
            let is_continued = is_copy && witnesses.exist();
            let (mut snapshot, mut names) = (Replica::of_synod(synod.address())?, KeyNames::new()?);
            let mut with_field_expiry = None;
            snapshot.preview_snapshot(&mut |record| {
                let Record::Piece(piece) = record else { return Ok(()) };
                if let Value::Hash(fields) = &piece.value
                    && fields.iter().any(|field| field.expires_at.is_some())
                {
                    with_field_expiry = Some(piece.key.name.clone());
                }
                names.add_piece(&piece)
            })?;
            // The snapshot must be from the leader that the witnesses have confirmed.
            epoch.read(synod, |_| Ok(()))?;
            masters.iter().try_for_each(|master| scan(master, &mut names))?;
            let stale = names.stale()?;
            let refusal = if let Some(key) = with_field_expiry
                && lacks_field_expiry(masters)?
            {
                Some(format!(
                    "fields of the hash {} expire, which needs Redis 7.4 or Valkey 9; upgrade the server, \
                     or remove all such TTLs with HPERSIST",
                    key.escape_ascii()
                ))
            } else if stale.new_count == 0 && stale.old_count > 0 {
                Some("Synod has no keys, but Redis has; check --to, or empty Redis yourself".into())
            } else if !is_copy {
                (!consent.other_data && stale.old_count > 0).then(|| format!("Redis {HAS_DATA}"))
            } else if is_continued || consent.copy {
                None
            } else {
                refuse_any_loss(synod, masters, &mut snapshot)?
            };
            if refusal.is_none() {
                witnesses.record();
                // A new leader may have kept the nodes from being recorded, which the next copy needs.
                epoch.read(synod, |_| Ok(()))?;
            }
            Ok((snapshot, stale, refusal))
        })?;
        if let Some(why) = refusal {
            return Ok(Err(Refusal(why)));
        }
        self.fence.require_unchanged()?;
        self.fence.set(Some(Mode::Receiving))?;
        // A client may have written while the snapshot was on its way.
        let is_in_use = self.is_in_use();
        if !matches!(is_in_use, Ok(false)) {
            self.fence.set(None)?;
            return is_in_use.map(|_| Err(Refusal(IN_USE.into())));
        }
        self.fence.save(Mode::Receiving)?;
        let destination = Destination::new(self.masters, self.fence)?;
        Ok(Ok(Plan { destination, snapshot, stale, began }))
    }

    fn is_in_use(&self) -> Result<bool, Failure> {
        self.writes.map_or(Ok(false), |writes| Ok(write_count(&self.masters)? != writes))
    }
}

/// Refuses a Redis that cannot take Synod's data.
fn check_servers(synod: &mut Synod, masters: &[Master]) -> Outcome {
    let keyspace = text(&synod.checked(&["INFO", "keyspace"])?);
    for master in masters {
        let connection = &mut Connection::open(&master.address)?;
        if is_synod(connection)? {
            return failed("the URL must name a Redis or Valkey server, and --to a Synod node");
        } else if master.is_before_redis_7() {
            return failed("the way back needs Redis 7 or newer, or Valkey");
        }
        let refused = Needs::test(connection)?.refused.join(", ");
        if !refused.is_empty() {
            return Err(connection.failure(format!("refuses {refused}, which the way back needs")));
        }
        for database in databases(&keyspace) {
            checked(connection, &["SELECT", database])?;
        }
    }
    Ok(())
}

fn lacks_field_expiry(masters: &[Master]) -> Result<bool, Failure> {
    for master in masters {
        if is_disabled(&mut Connection::open(&master.address)?, "HPEXPIREAT")? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn scan(master: &Master, names: &mut KeyNames) -> Outcome {
    let connection = &mut Connection::open(&master.address)?;
    let keyspace = text(&checked(connection, &["INFO", "keyspace"])?);
    for database in databases(&keyspace) {
        checked(connection, &["SELECT", database])?;
        let mut cursor = "0".to_owned();
        loop {
            let page = checked(connection, &["SCAN", &cursor, "COUNT", "1000"])?;
            let [next, Reply::Array(keys)] = items(&page) else {
                return Err(connection.unexpected("SCAN", &page));
            };
            for key in keys {
                let Reply::Bulk(name) = key else { return Err(connection.unexpected("SCAN", key)) };
                names.add(Age::Old, database, name)?;
            }
            cursor = text(next);
            if cursor == "0" {
                break;
            }
        }
    }
    Ok(())
}

fn refuse_any_loss(
    synod: &mut Synod,
    masters: &[Master],
    snapshot: &mut Replica,
) -> Result<Option<String>, Failure> {
    let report = compare_snapshots(synod, masters, &mut snapshots_of(masters)?, snapshot)?;
    let lost = report.differences - report.only_in_synod;
    Ok((lost > 0).then(|| {
        format!(
            "all of Synod's nodes may have restarted with older data, and a new copy would \
             change or delete {} in Redis; if Synod has lost nothing, use --discard-copy; to use \
             Redis as it is, stop whatever restarts this command, and only then reset its {SETTING}",
            counted(lost, "key")
        )
    }))
}

const TAKEN_OVER: &str = "another `synod move back` has taken over";
const MOVED_BACK: &str = "Synod has been moved back already; stop whatever restarts this command, \
                          because it would overwrite Redis after `synod move abandon`";
const NEEDLESS_REPLACE: &str = "Redis is a copy already, so leave out --replace; if a supervisor \
                                repeats it after this move, it overwrites Redis again";
const HAS_DATA: &str = "has data; use --replace to delete it";
const IN_USE: &str = "clients are writing to this Redis; stop them before it is replaced";
