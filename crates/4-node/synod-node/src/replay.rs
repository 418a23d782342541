//! [`StoreReplay`]: applies logged entries to a copy of the coordination group's state, without a node.
//!
//! It covers keys, leases, users and the members' peer URLs. A restored cluster has its own members and
//! format, but looks for its original at those URLs.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, Encoder, LogStart, ProposalId, Wire};
use synod_consensus::MembershipChange;
use synod_request::logs::LogPage;
use synod_state::Machine;
use synod_state::auth::{Auth, Identity};
use synod_state::kv::{Command, Kv};
use synod_storage::engine::{Engine, EngineError, EngineRead, Space, WriteBatch};

use crate::apply::check_command;
use crate::item::{self, ChangeOp, Item};
use crate::meta::{Applied, RecoveryMarkers};

/// The key-value store in an engine that no node serves from.
pub struct StoreReplay {
    engine: Arc<dyn Engine>,
    kv: Kv,
    auth: Auth,
    applied: Applied,
}

impl StoreReplay {
    /// Visits the replicated state in a view of a node's engine, in chunks as in `StateChunk`.
    pub fn export<E: From<EngineError>>(
        view: &dyn EngineRead,
        visit: &mut dyn FnMut(Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        if RecoveryMarkers::load(view).map_err(damaged)?.installing.is_some() {
            return Err(EngineError::Io("the node is installing a snapshot".into()).into());
        }
        for (number, space) in (0..).zip(Space::REPLICATED) {
            let mut next = Some(Vec::new());
            while let Some(from) = next.take() {
                let mut pairs = Encoder::new();
                view.scan(space, &from, None, &mut |key, value| {
                    if pairs.len() >= CHUNK_BYTES {
                        next = Some(key.to_vec());
                        return ControlFlow::Break(());
                    }
                    pairs.bytes(&[&[number], key].concat()).bytes(value);
                    ControlFlow::Continue(())
                })?;
                visit(pairs.into_bytes())?;
            }
        }
        Ok(())
    }

    /// Stores pairs of an export.
    pub fn receive(engine: &dyn Engine, pairs: Vec<(Bytes, Bytes)>) -> Result<(), EngineError> {
        let mut batch = WriteBatch::default();
        for (key, value) in pairs {
            let space = key.first().and_then(|number| Space::REPLICATED.get(usize::from(*number)));
            let space = space.ok_or_else(|| damaged("a key of the store has no space"))?;
            batch.put(*space, key.slice(1..), value);
        }
        engine.write(batch)
    }

    /// Opens a state that was received completely.
    pub fn open(engine: Arc<dyn Engine>) -> Result<Self, EngineError> {
        let mut kv = Kv::open(engine.clone()).map_err(damaged)?;
        kv.set_cache_limit(Kv::cache_limit_bytes(&synod_base::MemoryBudget::default()));
        let auth = Auth::open(&*engine).map_err(damaged)?;
        Ok(StoreReplay { kv, auth, applied: Applied::load(&*engine).map_err(damaged)?, engine })
    }

    /// Applies the entries that the state lacks. If they do not continue it, it stays behind.
    pub fn apply(&mut self, page: &LogPage) -> Result<(), EngineError> {
        let before = self.applied.position;
        if !page.continues(before) || page.end().index <= before.index {
            return Ok(());
        }
        let mut batch = WriteBatch::default();
        for (position, payload) in page.positioned().filter(|(at, _)| at.index > before.index) {
            let malformed = |error: DecodeError| {
                damaged(format_args!("entry {} of the key-value store: {error}", position.index))
            };
            if let Some((_, change)) =
                page.member_changes.iter().find(|(index, _)| *index == position.index)
            {
                self.change_members(change.clone(), &mut batch).map_err(malformed)?;
            }
            for (_, item) in item::unpack(payload.clone()).map_err(malformed)? {
                self.apply_item(Item::from_bytes(item).map_err(malformed)?, &mut batch)?;
            }
        }
        self.applied.position = page.end();
        self.applied.save_position(&mut batch);
        self.write(batch)?;
        while self.kv.needs_scrub() {
            let mut batch = WriteBatch::default();
            self.kv.scrub(SCRUB_KEYS, &mut batch)?;
            self.write(batch)?;
        }
        Ok(())
    }

    fn write(&mut self, batch: WriteBatch) -> Result<(), EngineError> {
        self.engine.write(batch)?;
        self.kv.on_committed();
        Ok(())
    }

    /// A command that is refused here was refused in the cluster too, and its client has been told.
    fn apply_item(&mut self, item: Item, batch: &mut WriteBatch) -> Result<(), EngineError> {
        match item {
            Item::Kv(command) => self.execute(&Identity::Nobody, &command, batch),
            Item::KvBy(who, command) => self.execute(&who, &command, batch),
            Item::Auth(who, command) => {
                drop(self.auth.check_root(&who).and_then(|()| self.auth.apply(&command, batch)));
                Ok(())
            }
            Item::Follow(command) => self.kv.follow(&command, &mut self.auth, batch).map(drop),
            Item::PeerUrls { member, peer_urls } => {
                if let Some(known) = self.applied.members.get_mut(&member) {
                    known.peer_urls = peer_urls;
                    self.applied.save_members(batch);
                }
                Ok(())
            }
            Item::Attributes { .. } | Item::Change(_) | Item::Format { .. } => Ok(()),
        }
    }

    /// Takes the payload of a membership entry. One without a context adds and removes no member.
    fn change_members(
        &mut self,
        payload: Bytes,
        batch: &mut WriteBatch,
    ) -> Result<(), DecodeError> {
        let context = MembershipChange::decode(&mut Decoder::new(payload))?.context;
        if context.is_empty() {
            return Ok(());
        }
        match <(ProposalId, ChangeOp)>::from_bytes(context)?.1 {
            ChangeOp::Add(member) => self.applied.members.insert(member.id, member),
            ChangeOp::Remove(id) => self.applied.members.remove(&id),
            ChangeOp::Promote(_) | ChangeOp::SetProtocol(_) => return Ok(()),
        };
        self.applied.save_members(batch);
        Ok(())
    }

    fn execute(
        &mut self,
        who: &Identity,
        command: &Command,
        batch: &mut WriteBatch,
    ) -> Result<(), EngineError> {
        match check_command(&self.auth, &self.kv, who, command) {
            Ok(()) => self.kv.execute(command, batch).map(drop),
            Err(_) => Ok(()),
        }
    }

    /// The last entry in the engine.
    #[must_use]
    pub fn applied(&self) -> LogStart {
        self.applied.position
    }

    /// The state as of that entry.
    #[must_use]
    pub fn kv(&self) -> &Kv {
        &self.kv
    }
}

fn damaged(what: impl ToString) -> EngineError {
    EngineError::Damaged(what.to_string())
}

const CHUNK_BYTES: usize = 128 * 1024;
const SCRUB_KEYS: usize = 4096;
