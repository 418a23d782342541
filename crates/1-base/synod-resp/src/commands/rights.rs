//! Whether somebody may give a command. Rights are to names, of keys and channels alike, in all databases.

use bytes::Bytes;

use super::{EVERYWHERE, READ, STORES, Spec, WRITE};
use crate::Reply;
use crate::partition::Rights;

impl Rights {
    /// What Redis says if not. A script's commands are judged one by one.
    pub fn check(&self, spec: &Spec, words: &[Bytes]) -> Result<(), Reply> {
        let refuse = |what: &str| {
            Err(Reply::error(format!("NOPERM this user has no permissions to {what}")))
        };
        let (reads_all, writes_all) = (self.read.has_prefix(b""), self.write.has_prefix(b""));
        let may_run = match spec.name {
            "config|set" | "config|resetstat" | "client|kill" | "client|unblock" => writes_all,
            "monitor" => false,
            name if name.starts_with("pubsub|") => reads_all,
            _ if !spec.is(EVERYWHERE) => true,
            _ => (reads_all || !spec.is(READ)) && (writes_all || !spec.is(WRITE)),
        };
        let has_channels = match spec.name {
            "publish" | "spublish" => self.write.has(&words[1]),
            "subscribe" | "ssubscribe" => words[1..].iter().all(|name| self.read.has(name)),
            "psubscribe" => words[1..].iter().all(|one| self.read.has_prefix(plain_part(one))),
            _ => true,
        };
        // Only `GET` makes `SET` tell what was there.
        let tells = spec.name != "set" || words[3..].iter().any(|w| w.eq_ignore_ascii_case(b"get"));
        let has_keys = spec.keys_in(words).enumerate().all(|(number, name)| {
            let is_source = spec.is(STORES) && number > 0;
            let (reads, writes) =
                (is_source || (tells && spec.is(READ)), !is_source && spec.is(WRITE));
            (!reads || self.read.has(name)) && (!writes || self.write.has(name))
        });
        match (may_run, has_channels, has_keys) {
            (false, ..) => refuse(&format!("run the '{}' command", spec.name)),
            (_, false, _) => refuse("access one of the channels used as arguments"),
            (.., false) => refuse("access one of the keys used as arguments"),
            _ => Ok(()),
        }
    }
}

/// What all names that match this pattern begin with.
fn plain_part(pattern: &[u8]) -> &[u8] {
    pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default()
}
