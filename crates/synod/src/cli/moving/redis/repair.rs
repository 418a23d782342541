//! [`Repair`]: makes Synod's copy exact when the source's commands had other results in Synod.
//!
//! A key can differ only if it differed in the snapshots, or if a command has used it since. Those keys are
//! compared while clients write, which leaves few. The rest is compared and copied when the source has
//! stopped, because the follower would otherwise apply commands that a copied key already includes.

use std::collections::{BTreeSet, HashMap};
use std::mem;
use std::time::Instant;

use synod_resp::Reply;

use super::changes::Changes;
use super::digest::{MAX_LISTED_KEYS, Report};
use super::dump::{self, Dump, Name};
use super::position::Position;
use super::stream::Applier;
use super::synod_port::{Synod, final_reply, refusal};
use super::topology::Master;
use super::verify::{report_differences, require_equal, while_following};
use super::{checked, failed, report};
use crate::cli::import::Connection;
use crate::cli::output::counted;
use crate::cli::{Failure, Outcome};

pub struct Repair {
    changes: Changes,
    suspects: Suspects,
}

/// The keys that may differ.
struct Suspects {
    synod: Synod,
    /// These connections are never opened again, so a source that restarts empty cannot delete keys.
    sources: Vec<(Master, Connection)>,
    /// The keys that have changed since they were last compared.
    changed: BTreeSet<Name>,
    different: BTreeSet<Name>,
}

impl Repair {
    /// Compares both sides. Returns `None` if the follower alone keeps them equal.
    pub fn if_needed(synod: &mut Synod, masters: &[Master]) -> Result<Option<Repair>, Failure> {
        if !synod.status()?.is_inexact {
            let result = while_following(synod, masters)?;
            if result.equal || !result.is_listed() {
                return require_equal(&result).map(|()| None);
            }
        }
        // The list of changes must start before the snapshots. A new leader resets it, so the usual finish
        // does not depend on it.
        let mut changes = Changes::new(synod)?;
        let (result, changed) = changes.during(|| while_following(synod, masters))?;
        if result.equal || !result.is_listed() {
            require_equal(&result)?;
        } else {
            report_differences(&result);
        }
        let mut suspects = Suspects::new(synod, masters, result)?;
        changed.read(&mut |key| suspects.add(dump::parse_name(key)?, None))?;
        Ok(Some(Repair { changes, suspects }))
    }

    /// Compares the keys that have changed so far, so that few are left for [`Repair::complete`].
    pub fn narrow(&mut self) -> Outcome {
        self.changes.read(&mut |key| self.suspects.add(dump::parse_name(key)?, None))?;
        self.suspects.narrow(None)
    }

    /// Copies the keys that differ. The source must have stopped, and the follower must have caught up.
    pub fn complete(&mut self, deadline: Option<Instant>) -> Outcome {
        self.changes.read(&mut |key| self.suspects.add(dump::parse_name(key)?, deadline))?;
        let Suspects { synod, changed, different, .. } = &mut self.suspects;
        changed.append(different);
        let mut applier = Applier::beside_follower(synod)?;
        let (mut payload, mut copied) = (Vec::new(), 0);
        self.suspects.compare(deadline, &mut |dump| {
            dump.append_to(&mut payload)?;
            copied += 1;
            if payload.len() < BATCH_BYTES {
                Ok(())
            } else {
                applier.write(&mem::take(&mut payload))
            }
        })?;
        applier.write(&payload)?;
        report(format!("copied {} again", counted(copied, "key")));
        Ok(())
    }
}

impl Suspects {
    fn new(synod: &Synod, masters: &[Master], result: Report) -> Result<Suspects, Failure> {
        let mut sources = Vec::new();
        for master in masters {
            let mut connection = Connection::open(&master.address)?;
            if !master.has_history(&Position::of_master(&mut connection)?.id) {
                return Err(connection.failure("has restarted; try again"));
            }
            sources.push((master.clone(), connection));
        }
        let (changed, different) = (BTreeSet::new(), result.names.into_iter().collect());
        Ok(Suspects { synod: synod.duplicate(), sources, changed, different })
    }

    fn add(&mut self, name: Name, deadline: Option<Instant>) -> Outcome {
        self.different.remove(&name);
        self.changed.insert(name);
        if self.changed.len() < MAX_LISTED_KEYS { Ok(()) } else { self.narrow(deadline) }
    }

    /// A key that is equal now can differ later only by a command, which makes it a changed key again.
    fn narrow(&mut self, deadline: Option<Instant>) -> Outcome {
        let mut found = Vec::new();
        self.compare(deadline, &mut |dump| {
            found.push(dump.name());
            Ok(())
        })?;
        self.different.extend(found);
        if self.different.len() > 2 * MAX_LISTED_KEYS {
            return failed("too many keys differ or keep changing; reduce writes, and try again");
        }
        Ok(())
    }

    /// Passes on the source's version of each changed key that differs.
    fn compare(
        &mut self,
        deadline: Option<Instant>,
        take: &mut dyn FnMut(Dump) -> Outcome,
    ) -> Outcome {
        let changed = mem::take(&mut self.changed);
        for (master, source) in &mut self.sources {
            let names =
                Vec::from_iter(changed.iter().filter(|key| master.has_key(&key.1)).cloned());
            for names in dump::pipelines(&names) {
                if deadline.is_some_and(|deadline| Instant::now() > deadline) {
                    return failed("copying the keys that differ takes longer than --max-pause");
                }
                let mut digests = HashMap::new();
                self.synod.retry(|connection| {
                    dump::read(connection, names, false, &mut |dump| {
                        digests.insert(dump.name(), dump.digest()?);
                        Ok(())
                    })
                })??;
                dump::read(source, names, master.is_before_redis_7(), &mut |dump| {
                    let is_equal = digests.get(&dump.name()) == Some(&dump.digest()?);
                    if is_equal { Ok(()) } else { take(dump) }
                })??;
            }
        }
        Ok(())
    }
}

/// Makes `synod move back` copy these keys again.
pub fn mark_as_changed(synod: &mut Synod, names: &[Name]) -> Outcome {
    for (database, name) in names {
        let reply = synod.retry(|connection| {
            checked(connection, &["SELECT", &database.to_string()])?;
            // This write has no effect, because no key expires earlier, but Synod lists its key as changed.
            connection.send(&[b"PEXPIREAT".as_slice(), &name[..], b"1", b"GT"]);
            final_reply(connection)
        })?;
        if let Reply::Error(why) = reply {
            return Err(refusal(&why));
        }
    }
    Ok(())
}

const BATCH_BYTES: usize = 1024 * 1024;
