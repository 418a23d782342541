//! [`Client`]: the state of a connection that other connections can read and change.

use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use synod_resp::partition::Message;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::notify::Notify;
use crate::tracking::Notice;
use crate::{ConnectionAddrs, locked};

pub(crate) struct Client {
    pub id: u64,
    pub addrs: ConnectionAddrs,
    pub since: Instant,
    /// `None` while it uses the shared keys.
    pub team_id: Option<u32>,
    /// Notified when another task has changed `state`.
    pub notify: Notify,
    /// Turns true when the session runs no further command, and has given up its subscriptions.
    pub has_ended: watch::Sender<bool>,
    state: Mutex<ClientState>,
}

/// A `CLIENT UNBLOCK` that the blocked session has not acted on yet.
pub(crate) struct Unblock {
    pub with_error: bool,
    /// Gets a message if the command has ended without a result, and is dropped otherwise.
    pub done: oneshot::Sender<()>,
}

#[derive(Default)]
pub(crate) struct ClientState {
    // This field and those up to `is_blocked` are written by the client's own session.
    pub name: Bytes,
    pub library_name: String,
    pub library_version: String,
    pub user: String,
    pub listener: usize,
    pub db: u32,
    pub last: Option<(&'static str, Instant)>,
    pub topics: usize,
    pub is_tracking: bool,
    pub is_paused: bool,
    pub is_blocked: bool,
    // This field and the following ones are written by other tasks.
    pub is_killed: bool,
    pub unblocked: Option<Unblock>,
    pub messages: Vec<Message>,
    pub notices: Vec<Notice>,
    pub message_bytes: usize,
}

impl ClientState {
    pub fn is_waiting(&self) -> bool {
        self.is_blocked || self.is_paused
    }
}

impl Client {
    pub fn new(id: u64, addrs: ConnectionAddrs) -> Self {
        Client {
            id,
            addrs,
            since: Instant::now(),
            team_id: None,
            notify: Notify::default(),
            has_ended: watch::Sender::new(false),
            state: Mutex::default(),
        }
    }

    /// The same connection in another team. It has no subscriptions and no queued messages.
    pub fn successor(&self, team_id: Option<u32>) -> Self {
        let old = self.state();
        let state = ClientState {
            name: old.name.clone(),
            library_name: old.library_name.clone(),
            library_version: old.library_version.clone(),
            user: old.user.clone(),
            listener: old.listener,
            db: old.db,
            last: old.last,
            is_killed: old.is_killed,
            ..ClientState::default()
        };
        let new = Client::new(self.id, self.addrs.clone());
        Client { since: self.since, team_id, state: Mutex::new(state), ..new }
    }

    pub fn state(&self) -> MutexGuard<'_, ClientState> {
        locked(&self.state)
    }

    pub fn kill(&self) {
        self.state().is_killed = true;
        self.notify.notify_one();
    }

    /// Completes when the client has been killed.
    pub async fn killed(&self) {
        while !self.state().is_killed {
            self.notify.notified().await;
        }
    }

    /// Queues a message. Disconnects the client if its queue exceeds `MAX_MESSAGE_BYTES`.
    pub fn deliver(&self, message: &Message) {
        let mut state = self.state();
        state.message_bytes += size_of::<Message>() + message.channel.len() + message.text.len();
        match state.message_bytes > MAX_MESSAGE_BYTES {
            true => state.is_killed = true,
            false => state.messages.push(message.clone()),
        }
        self.notify.notify_one();
    }

    /// Queues an invalidation. A client that does not read them is disconnected, which empties its cache.
    pub fn notify_tracking(&self, notice: Notice) {
        let mut state = self.state();
        // The size is checked first, because one notice may name all keys of a large cache.
        state.is_killed |= state.message_bytes > MAX_MESSAGE_BYTES;
        if !state.is_killed {
            let keys = if let Notice::Keys(keys) = &notice { &keys[..] } else { &[] };
            state.message_bytes +=
                size_of::<Message>() + keys.iter().map(Bytes::len).sum::<usize>();
            state.notices.push(notice);
        }
        self.notify.notify_one();
    }

    /// The client's line in `CLIENT LIST`.
    pub fn line(&self) -> String {
        let (state, id, ConnectionAddrs { remote, local }) = (self.state(), self.id, &self.addrs);
        let (command, at) = state.last.unwrap_or(("NULL", self.since));
        let (age, idle) = (self.since.elapsed().as_secs(), at.elapsed().as_secs());
        let flags = match (state.is_waiting(), state.topics) {
            (true, _) => 'b',
            (_, 0) if state.is_tracking => 't',
            (_, 0) => 'N',
            _ => 'P',
        };
        let (name, user) = (String::from_utf8_lossy(&state.name), state.user.escape_default());
        format!(
            "id={id} addr={remote} laddr={local} name={name} age={age} idle={idle} flags={flags} db={} \
             sub={} cmd={command} user={user} lib-name={} lib-ver={}\n",
            state.db, state.topics, state.library_name, state.library_version
        )
    }
}

const MAX_MESSAGE_BYTES: usize = 32 * 1024 * 1024;
