//! Notification of writes to `WATCH`, blocked commands and keyspace event subscribers.

use bytes::Bytes;

use super::Db;
use crate::pubsub::Publication;

/// The discriminant is the index in [`LETTERS`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum EventClass {
    Generic,
    String,
    List,
    Set,
    Hash,
    SortedSet,
    Expired,
    Evicted,
    Stream = 8,
    New = 10,
}

/// Those of `notify-keyspace-events`; each is a bit.
const LETTERS: &str = "g$lshzxetdnKEm";
const ALL: u32 = (1 << 10) - 1;
const BY_KEY: u32 = 1 << 11;
const BY_EVENT: u32 = 1 << 12;

impl Db {
    /// Marks the key as modified and publishes a keyspace event.
    pub fn signal_modified(&mut self, name: &Bytes, class: EventClass, event: &'static str) {
        self.touch(name);
        self.notify(name, class, event);
    }

    /// Marks the key as modified, without an event.
    pub fn touch(&mut self, name: &Bytes) {
        self.written.push((self.caller.db, name.clone()));
    }

    /// Publishes a keyspace event if its class is enabled.
    pub fn notify(&mut self, name: &Bytes, class: EventClass, event: &'static str) {
        let (wanted, db, event) = (self.header.events, self.caller.db, Bytes::from(event));
        if wanted & 1 << class as u32 == 0 {
            return;
        }
        for (bit, by, end, text) in
            [(BY_KEY, "space", name, &event), (BY_EVENT, "event", &event, name)]
        {
            if wanted & bit != 0 {
                let channel = [format!("__key{by}@{db}__:").as_bytes(), end].concat().into();
                self.published.push(Publication { is_shard: false, channel, text: text.clone() });
            }
        }
    }
}

pub(crate) fn parse_events(letters: &str) -> Option<u32> {
    let bits = |letter| if letter == 'A' { Some(ALL) } else { Some(1 << LETTERS.find(letter)?) };
    letters.chars().try_fold(0, |all, letter| Some(all | bits(letter)?))
}

pub(crate) fn print_events(events: u32) -> String {
    let (all, rest) = if events & ALL == ALL { ("A", events & !ALL) } else { ("", events) };
    let single = LETTERS.char_indices().filter(|(bit, _)| rest & 1 << bit != 0);
    all.chars().chain(single.map(|(_, letter)| letter)).collect()
}
