//! [`Client`]: what others see of a connection, and how they reach it.

use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use synod_resp::partition::Message;
use tokio::time::Instant;

use crate::bell::Bell;
use crate::{Ends, locked};

pub(crate) struct Client {
    pub id: u64,
    pub ends: Ends,
    pub since: Instant,
    /// Rung when somebody has changed its board.
    pub bell: Bell,
    board: Mutex<Board>,
}

#[derive(Default)]
pub(crate) struct Board {
    // Written by its session.
    pub name: Bytes,
    pub user: String,
    pub db: u32,
    pub last: Option<(&'static str, Instant)>,
    pub topics: usize,
    pub is_blocked: bool,
    // Written by others.
    pub is_killed: bool,
    /// `CLIENT UNBLOCK`: whether with an error.
    pub unblocked: Option<bool>,
    pub messages: Vec<Message>,
    pub message_bytes: usize,
}

impl Client {
    pub fn new(id: u64, ends: Ends) -> Self {
        Client { id, ends, since: Instant::now(), bell: Bell::default(), board: Mutex::default() }
    }

    pub fn board(&self) -> MutexGuard<'_, Board> {
        locked(&self.board)
    }

    pub fn kill(&self) {
        self.board().is_killed = true;
        self.bell.ring();
    }

    /// One that is too far behind is cut off.
    pub fn deliver(&self, message: &Message) {
        let mut board = self.board();
        board.message_bytes += size_of::<Message>() + message.channel.len() + message.text.len();
        match board.message_bytes > MAX_MESSAGE_BYTES {
            true => board.is_killed = true,
            false => board.messages.push(message.clone()),
        }
        self.bell.ring();
    }

    /// Of `CLIENT LIST`.
    pub fn line(&self) -> String {
        let (board, id, Ends { remote, local }) = (self.board(), self.id, &self.ends);
        let (command, at) = board.last.unwrap_or(("NULL", self.since));
        let (age, idle) = (self.since.elapsed().as_secs(), at.elapsed().as_secs());
        let flags = match (board.is_blocked, board.topics) {
            (true, _) => 'b',
            (_, 0) => 'N',
            _ => 'P',
        };
        let (name, user) = (String::from_utf8_lossy(&board.name), board.user.escape_default());
        format!(
            "id={id} addr={remote} laddr={local} name={name} age={age} idle={idle} flags={flags} db={} \
             sub={} cmd={command} user={user}\n",
            board.db, board.topics
        )
    }
}

const MAX_MESSAGE_BYTES: usize = 32 * 1024 * 1024;
