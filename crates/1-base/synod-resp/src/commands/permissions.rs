//! Permission checks. Permissions apply to key and channel names alike, in all databases.

use bytes::Bytes;

use super::{ALL_PARTITIONS, INVALIDATE_CHANNEL, READ, STORES, SWITCH_MASTER_CHANNEL, Spec, WRITE};
use crate::Reply;
use crate::partition::Permissions;

impl Permissions {
    /// The channels of Sentinel and of client-side caching need no permission.
    #[must_use]
    pub fn may_subscribe(&self, channel: &[u8]) -> bool {
        self.read.has(channel) || [SWITCH_MASTER_CHANNEL, INVALIDATE_CHANNEL].contains(&channel)
    }

    /// Returns the `NOPERM` reply if the command is denied. A script's commands are checked individually.
    pub fn check(&self, spec: &Spec, words: &[Bytes]) -> Result<(), Reply> {
        let refuse = |what: &str| {
            Err(Reply::error(format!("NOPERM this user has no permissions to {what}")))
        };
        let (reads_all, writes_all) = (self.read.has_prefix(b""), self.write.has_prefix(b""));
        let may_run = match spec.name {
            _ if !self.commands.allow(spec) => false,
            "script|kill" | "function|kill" | "slowlog|reset" | "latency|reset" => writes_all,
            "config|set" | "config|resetstat" | "client|kill" | "client|unblock" => writes_all,
            "synod.move|status" | "synod.move|changes" => reads_all,
            name if name == "synod.apply" || name.starts_with("synod.move|") => {
                reads_all && writes_all
            }
            "monitor" => false,
            "save" | "bgsave" | "sync" | "slowlog|get" => reads_all,
            name if name.starts_with("pubsub|") => reads_all,
            _ if !spec.is(ALL_PARTITIONS) => true,
            _ => (reads_all || !spec.is(READ)) && (writes_all || !spec.is(WRITE)),
        };
        let has_channels = match spec.name {
            "publish" | "spublish" => self.write.has(&words[1]),
            "subscribe" | "ssubscribe" => words[1..].iter().all(|name| self.may_subscribe(name)),
            "psubscribe" => words[1..].iter().all(|one| self.read.has_prefix(literal_prefix(one))),
            _ => true,
        };
        // `SET` reveals the old value only with `GET`.
        let returns_value =
            spec.name != "set" || words[3..].iter().any(|w| w.eq_ignore_ascii_case(b"get"));
        let has_keys = spec.keys_in(words).enumerate().all(|(number, name)| {
            let is_source = spec.is(STORES) && number > 0;
            let (reads, writes) =
                (is_source || (returns_value && spec.is(READ)), !is_source && spec.is(WRITE));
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
fn literal_prefix(pattern: &[u8]) -> &[u8] {
    pattern.split(|byte| b"*?[\\".contains(byte)).next().unwrap_or_default()
}
