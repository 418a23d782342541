//! Applies the history of an etcd that the store follows, with its revisions.
//!
//! Until the finish, the store has exactly the leases that its keys name. One that the source no longer has
//! gets the longest TTL: either the deletion of its keys follows, or they never expire in the source either.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{LeaseId, Revision, Wire};
use synod_storage::engine::{EngineError, EngineRead, Space, WriteBatch};

use super::follow::{
    FollowCommand, FollowRefusal, FollowResult, FollowStatus, Position, Step, UNMOVABLE_PREFIX,
};
use super::import::invalid_reason;
use super::lease::{self, MAX_TTL_SECONDS};
use super::machine::{FIRST_REVISION, Kv};
use super::record::EventId;
use super::{EventKind, open};
use crate::auth::Auth;

#[doc(hidden)]
impl Kv {
    /// Whether only the follower of an etcd may write.
    #[must_use]
    pub fn is_following(&self) -> bool {
        self.position.is_some_and(|position| !position.is_finished)
    }

    /// Whether the store is in a state that the etcd never had, which clients must not see.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        self.position.is_some_and(|position| position.partial.is_some())
    }

    /// How far the move has got.
    pub fn follow_status(&self) -> FollowResult {
        let position = self.position.ok_or(FollowRefusal::NotFollowing)?;
        Ok(FollowStatus { position, revision: self.revision, compacted: self.compacted })
    }

    /// Applies a committed command, as [`Kv::apply`] does.
    pub fn follow(
        &mut self,
        command: &FollowCommand,
        auth: &mut Auth,
        batch: &mut WriteBatch,
    ) -> Result<FollowResult, EngineError> {
        let position = match self.position_after(command) {
            Ok(Some(position)) => position,
            Ok(None) => return Ok(self.follow_status()),
            Err(refusal) => return Ok(Err(refusal)),
        };
        match command {
            FollowCommand::Status | FollowCommand::Begin { .. } => {}
            FollowCommand::Apply { step, .. } => self.apply_step(step, batch)?,
            FollowCommand::Finish { leases, users, .. } => {
                if let Err(why) = auth.replace(users, batch) {
                    return Ok(Err(FollowRefusal::Invalid(format!("users and roles: {why}"))));
                }
                leases.iter().for_each(|(id, ttl)| self.set_lease(*id, *ttl, batch));
            }
        }
        self.position = Some(position);
        batch.put(Space::Meta, POSITION_KEY, position.to_bytes());
        Ok(self.follow_status())
    }

    /// `None` if the command has nothing left to do.
    fn position_after(&self, command: &FollowCommand) -> Result<Option<Position>, FollowRefusal> {
        let Some(mut position) = self.position else {
            let &FollowCommand::Begin { source, follower } = command else { return Ok(None) };
            if self.revision != FIRST_REVISION || self.leases.iter().next().is_some() {
                return Err(FollowRefusal::Used);
            }
            let partial = Some(u32::MAX);
            return Ok(Some(Position {
                source,
                follower,
                sequence: 0,
                partial,
                is_finished: false,
            }));
        };
        match command {
            FollowCommand::Begin { source, .. } if *source != position.source => {
                return Err(FollowRefusal::OtherSource);
            }
            _ if position.is_finished => return Ok(None),
            FollowCommand::Begin { follower, .. } if *follower != position.follower => {
                (position.follower, position.sequence) = (*follower, 0);
            }
            FollowCommand::Status | FollowCommand::Begin { .. } => return Ok(None),
            FollowCommand::Apply { follower, sequence, step } => {
                if *follower != position.follower || *sequence > position.sequence + 1 {
                    return Err(FollowRefusal::Replaced);
                }
                if *sequence <= position.sequence {
                    return Ok(None);
                }
                self.check_step(step)?;
                (position.sequence, position.partial) = (*sequence, step.partial);
            }
            FollowCommand::Finish { revision, leases, .. } => {
                if *revision != self.revision || self.is_partial() {
                    return Err(FollowRefusal::OtherRevision);
                }
                check_leases(leases)?;
                position.is_finished = true;
            }
        }
        Ok(Some(position))
    }

    fn check_step(&self, step: &Step) -> Result<(), FollowRefusal> {
        let lowest = if self.is_partial() { self.revision } else { self.revision.next() };
        let mut lowest = lowest.max(FIRST_REVISION.next());
        for event in &step.events {
            let revision = event.kv.mod_revision;
            let why = if !(lowest..MAX_REVISION).contains(&revision) {
                Some("it is out of order")
            } else if event.kv.key.starts_with(UNMOVABLE_PREFIX.as_bytes()) {
                Some("keys under synod/tables/ are reserved; delete them in etcd")
            } else {
                invalid_reason(event)
            };
            if let Some(why) = why {
                return Err(FollowRefusal::Invalid(format!("revision {revision}: {why}")));
            }
            lowest = revision;
        }
        if step.compacted >= MAX_REVISION {
            return Err(FollowRefusal::Invalid("the compacted revision is too high".into()));
        }
        check_leases(&step.leases)
    }

    fn apply_step(&mut self, step: &Step, batch: &mut WriteBatch) -> Result<(), EngineError> {
        let mut sub = match step.events.first() {
            Some(first) if first.kv.mod_revision == self.revision => self.reopen_revision()?,
            _ => 0,
        };
        for event in &step.events {
            let kv = &event.kv;
            if kv.mod_revision > self.revision {
                (self.revision, sub) = (kv.mod_revision, 0);
            }
            let old_lease = self.index.live(&kv.key).map_or(LeaseId::NONE, |live| live.lease);
            self.push_event(EventId { revision: self.revision, sub }, event.kind, kv, batch)?;
            sub += 1;
            self.leases.detach(old_lease, &kv.key);
            if event.kind == EventKind::Put && kv.lease != LeaseId::NONE {
                let ttl_seconds = step.leases.get(&kv.lease).copied().unwrap_or(MAX_TTL_SECONDS);
                self.set_lease(kv.lease, ttl_seconds, batch);
                self.attach(kv.lease, &kv.key);
            }
            if self.leases.get(old_lease).is_some_and(|lease| lease.keys.is_empty()) {
                self.leases.remove(old_lease);
                batch.delete(Space::Lease, Bytes::copy_from_slice(&lease::record_key(old_lease)));
            }
        }
        if step.compacted > self.revision {
            self.revision = step.compacted;
            open::put_reached(self.revision, batch);
        }
        if step.compacted > self.compacted {
            self.compacted = step.compacted;
            open::put_compacted(self.compacted, batch);
        }
        Ok(())
    }

    /// Prepares the last revision for more events, and returns how many it has. The window must hold all of
    /// a revision that is not wholly in the engine.
    fn reopen_revision(&mut self) -> Result<u32, EngineError> {
        if self.window.first() > self.revision {
            let stored = self.history(self.revision, usize::MAX)?;
            let events = stored.expect("the last revision is never compacted").events;
            self.window.restart_at(self.revision);
            events.into_iter().for_each(|event| self.window.push(event));
        }
        self.committed = self.committed.min(Revision(self.revision.0 - 1));
        Ok(self.window.from(self.revision).map_or(0, Iterator::count) as u32)
    }

    fn set_lease(&mut self, id: LeaseId, ttl_seconds: i64, batch: &mut WriteBatch) {
        if self.leases.set_ttl(id, ttl_seconds) {
            let key = Bytes::copy_from_slice(&lease::record_key(id));
            batch.put(Space::Lease, key, lease::record_value(ttl_seconds));
        }
    }
}

pub(super) fn read_position(engine: &dyn EngineRead) -> Result<Option<Position>, EngineError> {
    let position = engine.get(Space::Meta, POSITION_KEY)?.map(Position::from_bytes).transpose();
    position.map_err(|error| EngineError::Damaged(format!("record kv/follow: {error}")))
}

fn check_leases(leases: &BTreeMap<LeaseId, i64>) -> Result<(), FollowRefusal> {
    for (id, ttl) in leases {
        if *id == LeaseId::NONE || !(1..=MAX_TTL_SECONDS).contains(ttl) {
            return Err(FollowRefusal::Invalid(format!("lease {id} has a TTL of {ttl} seconds")));
        }
    }
    Ok(())
}

const POSITION_KEY: &[u8] = b"kv/follow";
/// Leaves room for all later writes.
const MAX_REVISION: Revision = Revision(i64::MAX / 2);
