//! The UUIDs by which clients know topics.
//!
//! A [`TopicId`] is a counter, so a cluster that was emptied or restored gives it to another topic. A client
//! that keeps running would then read or write that topic. So the UUID of a topic that is created in format 6
//! also has a salt, which is made of its name. The salt is stored among the topic's configs and never
//! changes, because some clients give up a topic whose UUID does.

use synod_tables::{Key, TopicConfig, final_name, hash_of};
use synod_topic_coordinator::TopicId;

/// The entry for the stored configs of a new topic.
pub(crate) fn new_salt(name: &str) -> (String, String) {
    (SALT.into(), format!("{:016x}", hash_of(&Key::from(final_name(name)))))
}

pub(crate) fn of(id: TopicId, stored: &TopicConfig) -> u128 {
    let salt = stored.get(SALT).and_then(|salt| u64::from_str_radix(salt, 16).ok());
    id.to_uuid() ^ (u128::from(salt.unwrap_or(0)) << u32::BITS)
}

/// The only topic that can have this UUID.
pub(crate) fn topic_id(uuid: u128) -> TopicId {
    TopicId(uuid as u32)
}

pub(crate) const SALT: &str = "id:salt";
