//! `CLIENT TRACKING` and its related commands, and the tracking of this connection's reads.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_resp::acl::Need;
use synod_resp::commands::{ALL_PARTITIONS, INVALIDATE_CHANNEL, SCRIPT, Spec, WRITE, printable};
use synod_resp::limits::{DATABASES, MAX_KEY_BYTES};
use synod_resp::partition::Permissions;
use synod_resp::{Protocol, Reply};

use super::{SYNTAX, Session, int, is};
use crate::Access;
use crate::node_settings::TRACKING_MAX_KEYS;
use crate::partition_client::CommandError;
use crate::tracking::{Notice, Tracker};

/// The state of a connection that has tracking on.
pub(super) struct TrackingState {
    id: u64,
    tracker: Tracker,
    /// `bcast`, `optin` or `optout`.
    mode: Option<&'static str>,
    /// `CLIENT CACHING` applies to the next command or transaction.
    has_opted: bool,
    /// The keys of the reads that have not been sent yet.
    reads: Vec<Bytes>,
}

/// What this connection's unanswered commands mean for the tracking clients of this node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum PendingWrites {
    #[default]
    None,
    Untracked,
    Tracked,
}

impl Session<'_> {
    pub(super) async fn tracking_command(
        &mut self,
        sub: &str,
        args: &[Bytes],
    ) -> Result<Reply, CommandError> {
        let redirect =
            |own: &TrackingState| own.tracker.redirect.as_ref().map_or(0, |to| to.0 as i64);
        let redirect = Reply::Int(self.tracking.as_deref().map_or(-1, redirect));
        match (sub, args) {
            ("getredir", _) => return Ok(redirect),
            ("trackinginfo", _) => return Ok(self.tracking_info(redirect)),
            ("caching", [choice]) => self.set_caching(choice)?,
            (_, [state, ..]) if is(state, "off") => self.stop_tracking(),
            (_, [state, options @ ..]) if is(state, "on") => self.start_tracking(options).await?,
            _ => return Err(SYNTAX.into()),
        }
        Ok(Reply::OK)
    }

    async fn start_tracking(&mut self, options: &[Bytes]) -> Result<(), CommandError> {
        let new = self.parse_tracking(options)?;
        let (client, tracking) = (self.partition_client().await?, &self.service.tracking);
        if self.tracking.is_none() {
            // Until its prefixes are added, it is told nothing about earlier writes.
            tracking
                .table()
                .insert(new.id, Tracker { prefixes: Vec::new(), ..new.tracker.clone() });
            tracking.sync(&client, true).await.inspect_err(|_| tracking.table().remove(new.id))?;
        }
        tracking.table().insert(new.id, new.tracker.clone());
        self.client.state().is_tracking = true;
        self.tracking = Some(Box::new(new));
        Ok(())
    }

    pub(super) fn stop_tracking(&mut self) {
        if let Some(own) = self.tracking.take() {
            self.service.tracking.table().remove(own.id);
            self.client.state().is_tracking = false;
        }
    }

    /// Called for each command, while any client of this node tracks keys.
    pub(super) fn note_for_tracking(&mut self, spec: &Spec, words: &[Bytes]) {
        if spec.is(WRITE | SCRIPT) {
            let table = self.service.tracking.table();
            let is_tracked =
                spec.is(ALL_PARTITIONS) || spec.keys_in(words).any(|key| table.is_tracked(key));
            let kind = if is_tracked { PendingWrites::Tracked } else { PendingWrites::Untracked };
            self.pending_writes = self.pending_writes.max(kind);
        }
        let Some(own) = &mut self.tracking else { return };
        let is_wanted = match own.mode {
            Some("bcast") => false,
            Some("optin") => own.has_opted,
            _ => !own.has_opted,
        };
        if is_wanted && is_cacheable(spec) {
            own.reads.extend(spec.keys_in(words).filter(|key| key.len() <= MAX_KEY_BYTES).cloned());
        }
        let is_queued = self.transaction.is_some() && !matches!(spec.name, "exec" | "discard");
        own.has_opted &= is_queued || spec.name == "multi" || spec.name.starts_with("client|");
        // In a transaction it runs after the reads to which it applies.
        own.has_opted |= is_queued && spec.name == "client|caching" && own.mode == Some("optin");
    }

    /// Ends the effect of `CLIENT CACHING`.
    pub(super) fn reset_caching(&mut self) {
        self.tracking.iter_mut().for_each(|own| own.has_opted = false);
    }

    /// Invalidates the keys of a read after its reply, because they may not be tracked.
    pub(super) fn invalidate_read(&self, spec: &Spec, words: &[Bytes]) {
        if let Some(own) = self.tracking.as_ref().filter(|_| is_cacheable(spec)) {
            spec.keys_in(words).for_each(|key| own.tracker.send(Notice::Keys(vec![key.clone()])));
        }
    }

    /// Must be called before the noted reads are sent.
    pub(super) async fn track_reads(&mut self) {
        let Some(own) = self.tracking.as_mut().filter(|own| !own.reads.is_empty()) else { return };
        let (id, reads) = (own.id, std::mem::take(&mut own.reads));
        self.sync_tracking().await;
        let mut table = self.service.tracking.table();
        reads.iter().for_each(|key| table.track(id, key));
        table.shrink(self.service.settings.get(TRACKING_MAX_KEYS) as usize);
    }

    /// Called when the noted writes have run. As with one Redis server, the clients of this node are told
    /// before the writer has its reply.
    pub(super) async fn announce_writes(&mut self) {
        self.service.tracking.on_write();
        if std::mem::take(&mut self.pending_writes) == PendingWrites::Tracked {
            self.sync_tracking().await;
        }
    }

    /// It only improves the order of invalidations. If it fails, the polling task delivers them.
    async fn sync_tracking(&mut self) {
        if let Ok(client) = self.partition_client().await {
            let sync = self.service.tracking.sync(&client, false);
            drop(tokio::time::timeout(SYNC_TIMEOUT, sync).await);
        }
    }

    /// An invalidation does not say which database its key is in, so `BCAST` needs all of them.
    pub(super) fn may_keep_tracking(&self, permissions: &Permissions) -> bool {
        let mut prefixes = self.tracking.iter().flat_map(|own| &own.tracker.prefixes);
        prefixes.all(|prefix| permissions.has_prefix(prefix, Need::Read))
    }

    pub(super) fn write_notices(
        &mut self,
        notices: Vec<Notice>,
        permissions: Option<&Permissions>,
    ) {
        let may_know = |key: &Bytes| {
            permissions.is_none_or(|own| (0..DATABASES).any(|db| own.has_key(db, key, Need::Read)))
        };
        for notice in notices {
            let (kind, content) = match notice {
                Notice::Keys(keys) if keys.iter().all(may_know) => (INVALIDATE, Reply::array(keys)),
                Notice::Keys(_) | Notice::AllKeys => (INVALIDATE, Reply::NilArray),
                Notice::BrokenRedirect(id) => ("tracking-redir-broken", id.into()),
            };
            if self.protocol == Protocol::Resp3 {
                self.write_reply(&Reply::Push(vec![kind.into(), content]));
            } else if kind == INVALIDATE && self.is_in_subscribed_mode() {
                self.write_reply(&Reply::Push(vec![
                    "message".into(),
                    Reply::bulk(INVALIDATE_CHANNEL),
                    content,
                ]));
            }
        }
    }

    fn parse_tracking(&self, mut args: &[Bytes]) -> Result<TrackingState, CommandError> {
        let old = self.tracking.as_deref();
        let mut tracker = Tracker {
            client: self.client.clone(),
            lane: self.lane,
            redirect: None,
            ignores_own_writes: false,
            prefixes: old.map(|old| old.tracker.prefixes.clone()).unwrap_or_default(),
        };
        let (mut mode, mut prefixes) = (None, Vec::new());
        while let Some(option) = args.split_off_first() {
            if is(option, "noloop") {
                tracker.ignores_own_writes = true;
            } else if is(option, "prefix") {
                prefixes.push(Bytes::copy_from_slice(args.split_off_first().ok_or(SYNTAX)?));
            } else if is(option, "redirect") && tracker.redirect.is_none() {
                let id = int(args.split_off_first().ok_or(SYNTAX)?)? as u64;
                let missing = "ERR The client ID you want redirect to does not exist";
                tracker.redirect =
                    Some((id, Arc::downgrade(&self.service.client(id).ok_or(missing)?)));
            } else {
                let new = ["bcast", "optin", "optout"].into_iter().find(|own| is(option, own));
                if mode.replace(new.ok_or(SYNTAX)?).is_some_and(|other| Some(other) != new) {
                    return Err("ERR only one of BCAST, OPTIN and OPTOUT can be used".into());
                }
            }
        }
        let is_broadcast = mode == Some("bcast");
        let is_switch = |old: &TrackingState| {
            old.mode != mode
                && (is_broadcast || old.mode == Some("bcast") || old.mode.and(mode).is_some())
        };
        if old.is_some_and(is_switch) {
            return Err("ERR turn tracking off before changing its mode".into());
        } else if !is_broadcast && !prefixes.is_empty() {
            return Err("ERR PREFIX option requires BCAST mode to be enabled".into());
        } else if is_broadcast && prefixes.is_empty() && tracker.prefixes.is_empty() {
            prefixes.push(Bytes::new());
        }
        self.check_prefixes(&prefixes, &tracker.prefixes)?;
        tracker.prefixes.extend(prefixes);
        let id = old.map_or_else(|| self.service.next_number(), |old| old.id);
        Ok(TrackingState { id, tracker, mode, has_opted: false, reads: Vec::new() })
    }

    fn check_prefixes(&self, new: &[Bytes], old: &[Bytes]) -> Result<(), CommandError> {
        if new.len() + old.len() > MAX_PREFIXES || new.iter().any(|own| own.len() > MAX_KEY_BYTES) {
            let limit = format!("{MAX_PREFIXES} prefixes of up to {MAX_KEY_BYTES} bytes");
            return Err(format!("ERR a connection can track {limit}").into());
        }
        for (index, prefix) in new.iter().enumerate() {
            let overlaps = |other: &&Bytes| other.starts_with(prefix) || prefix.starts_with(other);
            if let Some(other) = old.iter().chain(&new[index + 1..]).find(overlaps) {
                let [prefix, other] = [prefix, other].map(|own| printable(own));
                return Err(format!("ERR Prefix '{prefix}' overlaps with prefix '{other}'").into());
            } else if let Access::Some(own) = &self.access
                && !own.has_prefix(prefix, Need::Read)
            {
                return Err("NOPERM this user may not read this prefix in all databases".into());
            }
        }
        Ok(())
    }

    fn set_caching(&mut self, choice: &[u8]) -> Result<(), CommandError> {
        let both = [("yes", "optin"), ("no", "optout")];
        let (choice, mode) = both.into_iter().find(|own| is(choice, own.0)).ok_or(SYNTAX)?;
        let own = self.tracking.as_mut().filter(|own| own.mode == Some(mode));
        let own = own
            .ok_or_else(|| format!("ERR CLIENT CACHING {choice} needs tracking in {mode} mode"))?;
        own.has_opted = true;
        Ok(())
    }

    fn tracking_info(&self, redirect: Reply) -> Reply {
        let (mut flags, mut prefixes) = (vec![Some("off")], Vec::new());
        if let Some(own) = &self.tracking {
            let choice = if own.mode == Some("optin") { "caching-yes" } else { "caching-no" };
            flags = vec![
                Some("on"),
                own.mode,
                own.has_opted.then_some(choice),
                own.tracker.ignores_own_writes.then_some("noloop"),
                own.tracker.target().is_err().then_some("broken_redirect"),
            ];
            prefixes.clone_from(&own.tracker.prefixes);
        }
        let flags = Reply::Set(flags.into_iter().flatten().map(Reply::from).collect());
        Reply::fields([
            ("flags", flags),
            ("redirect", redirect),
            ("prefixes", Reply::array(prefixes)),
        ])
    }
}

fn is_cacheable(spec: &Spec) -> bool {
    spec.only_reads() || spec.is(SCRIPT) || spec.name == "xread"
}

const INVALIDATE: &str = "invalidate";
const MAX_PREFIXES: usize = 1024;
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);
