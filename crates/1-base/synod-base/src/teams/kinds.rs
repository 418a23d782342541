//! The table of what belongs to a team. Its rights, its usage and its deletion all follow from it.
//!
//! A feature whose objects have names adds a row here. Tests compare the table with the kinds of rights that
//! `synod roles grant` knows, and with the kinds of objects that the test of guards creates.

use super::{JOB_SHARE_PREFIX, MEMBER_KEY_PREFIX, owner, prefix};

/// A kind of object. A team has those whose names start with its prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Kind {
    /// In the plural, for messages.
    pub name: &'static str,
    /// Followed by an object's name. All such keys count towards the team's quota, and are deleted with it.
    pub key_prefix: &'static str,
    /// Whether the team's role may read and write those keys. Otherwise nodes write them, or the operator
    /// grants them.
    pub is_granted: bool,
    pub storage: Storage,
}

/// Where the objects of a kind are stored, apart from their keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Storage {
    OnlyKeys,
    /// In a table whose name in the catalog is this prefix and the object's name.
    Table(&'static str),
    /// In the team's Redis table.
    Redis,
    /// In the coordinator of topics.
    Coordinator,
    Files,
    /// Under random IDs, in records that name the team.
    ConsulSessions,
    /// Also in the keys of other services, which the team's services call. Denials outlast the team.
    MeshRules,
}

/// In the order of their deletion. Jobs come first, because they write to the others.
pub const KINDS: [Kind; 26] = [
    granted("jobs", "synod/jobs/job/", Storage::OnlyKeys),
    granted("files of jobs", "synod/job-files/", Storage::OnlyKeys),
    internal("outputs of jobs", "synod/outputs/", Storage::OnlyKeys),
    internal("job slots", JOB_SHARE_PREFIX, Storage::OnlyKeys),
    granted("tables", "synod/rows/", Storage::Table("")),
    granted("topics", "synod/topics/", Storage::Table("topic:")),
    granted("consumer groups", "synod/topic-groups/", Storage::Coordinator),
    granted("transactional IDs", "synod/topic-transactions/", Storage::Coordinator),
    // A job that writes to a topic names both after that topic.
    granted("consumer groups of jobs", "synod/topic-groups/synod-jobs/", Storage::Coordinator),
    granted(
        "transactional IDs of jobs",
        "synod/topic-transactions/synod-jobs/",
        Storage::Coordinator,
    ),
    granted("queues", "synod/tasks/", Storage::Table("tasks:")),
    internal("deliveries to queues", "synod/outbox/cursor/", Storage::OnlyKeys),
    internal("moves of queues", "synod/outbox/unsettled/", Storage::OnlyKeys),
    // Membership is the right on them. `synod/redis/` stands for the keyspace of the users without a team.
    internal("Redis keys", MEMBER_KEY_PREFIX, Storage::Redis),
    granted("files", "synod/fs/", Storage::Files),
    internal("rights to add files", "synod/new-files/", Storage::OnlyKeys),
    granted("services", "synod/services/", Storage::OnlyKeys),
    granted("routers of services", "synod/routers/", Storage::OnlyKeys),
    internal("routers of proxies", "synod/routers//", Storage::OnlyKeys),
    internal("proxies of services", "synod/mesh/live/", Storage::OnlyKeys),
    internal("mesh rules", "synod/mesh/policy/rules/", Storage::MeshRules),
    internal("Consul sessions", "synod/consul/sessions/", Storage::ConsulSessions),
    granted("Consul keys", "synod/consul/kv/", Storage::OnlyKeys),
    internal("Consul locks", "synod/consul/locks/", Storage::OnlyKeys),
    internal("Consul lock delays", "synod/consul/delays/", Storage::OnlyKeys),
    // Locks, counters, channels and elections are keys too.
    granted("keys", "", Storage::OnlyKeys),
];

const fn granted(name: &'static str, key_prefix: &'static str, storage: Storage) -> Kind {
    Kind { name, key_prefix, is_granted: true, storage }
}

const fn internal(name: &'static str, key_prefix: &'static str, storage: Storage) -> Kind {
    Kind { name, key_prefix, is_granted: false, storage }
}

impl Kind {
    /// What a team's keys of this kind start with.
    #[must_use]
    pub fn keys_of(&self, team: &str) -> String {
        format!("{}{}", self.key_prefix, prefix(team))
    }
}

/// The team that owns a key of the key-value store, if such a team exists.
#[must_use]
pub fn owner_of_key(key: &[u8]) -> Option<&str> {
    if !key.starts_with(b"synod/") {
        return owner(key);
    }
    KINDS.iter().find_map(|kind| owner(key.strip_prefix(kind.key_prefix.as_bytes())?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_belongs_to_a_team_only_below_the_prefix_of_a_kind() {
        for kind in KINDS {
            let key = kind.keys_of("shop") + "x";
            assert_eq!(owner_of_key(key.as_bytes()), Some("shop"), "{key}");
        }
        for key in ["synod/tables/shop--x", "synod/redis/shop--x", "a/shop--x", "synod/tasks/q"] {
            assert_eq!(owner_of_key(key.as_bytes()), None, "{key}");
        }
    }
}
