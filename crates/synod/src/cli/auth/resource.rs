//! Translates between a thing's name and the range of keys on which its permissions are checked.

use std::fmt;

use clap::{Args, ValueEnum};
use serde::Serialize;
use synod::kv::KeyRange;
use synod::server::protocol::sql;
use synod_jobs::cluster::JobId;
use synod_jobs::cluster::names::{FILES, PREFIX, WORKERS};
use synod_topics::{group_permission_key, topic_permission_key};

use crate::cli::output::plain;

#[derive(Args, Clone, Debug, Serialize)]
pub struct Resource {
    /// Kind of thing
    kind: Kind,
    /// Its name
    name: Option<String>,
    /// Everything of this kind whose name starts with NAME; '' stands for all
    #[arg(long)]
    prefix: bool,
    /// For the kind `key`: all keys from NAME up to this one, which is excluded; '' for no end
    #[arg(long, value_name = "KEY", conflicts_with = "prefix")]
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<String>,
}

/// The most specific kind comes first, because `Resource::of` takes the first that fits.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
enum Kind {
    /// The rows of a table
    Table,
    /// The records of a topic
    Topic,
    /// A consumer group; its members need read
    Group,
    /// A Kafka transactional ID; its producer needs write
    TransactionalId,
    /// All files below a directory
    #[value(alias = "bucket")]
    Directory,
    /// One file
    File,
    /// New files below a directory; write allows adding them, but not replacing or deleting any
    NewFiles,
    /// A task queue; submitters and workers need readwrite
    Queue,
    /// A Redis key or channel
    RedisKey,
    /// The MySQL port, without a name; its clients need readwrite
    Sql,
    /// A secret of the gateway; authors of routes that use it need read
    GatewaySecret,
    /// The jobs of a team; submitters need readwrite
    Jobs,
    /// All keys of the key-value store outside synod/, without a name
    ApplicationKeys,
    /// A key of the key-value store
    Key,
}

impl Resource {
    /// The name of a range, however it was granted.
    pub fn of(range: &KeyRange) -> Resource {
        let text = |key: &[u8]| match std::str::from_utf8(key) {
            Ok("\0") => String::new(),
            Ok(text) => text.to_owned(),
            Err(_) => key.escape_ascii().to_string(),
        };
        let key = text(&range.key);
        for &kind in Kind::value_variants() {
            let Some(rest) = key.strip_prefix(&kind.key_prefix()) else { continue };
            let whole = match kind {
                Kind::Jobs => rest.trim_end_matches('-'),
                _ if kind.has_children() => rest.trim_end_matches('/'),
                _ => rest,
            };
            for (name, prefix) in [(whole, false), (rest, true)] {
                let name = (kind != Kind::Sql).then(|| name.to_owned());
                let resource = Resource { kind, name, prefix, to: None };
                if resource.range().as_ref() == Ok(range) {
                    return resource;
                }
            }
        }
        let to = (!range.is_single()).then(|| text(&range.range_end));
        Resource { kind: Kind::Key, name: Some(key), prefix: false, to }
    }

    /// The ranges of a kind that has several, each as a resource; otherwise only itself.
    pub fn parts(&self) -> Vec<Resource> {
        if let (Kind::Jobs, Ok(range)) = (self.kind, self.range()) {
            let ids = String::from_utf8_lossy(&range.key[self.kind.key_prefix().len()..]);
            return vec![self.clone(), Resource::of(&KeyRange::prefix(format!("{FILES}{ids}")))];
        }
        let is_bare = self.name.is_none() && !self.prefix && self.to.is_none();
        if self.kind != Kind::ApplicationKeys || !is_bare {
            return vec![self.clone()];
        }
        let keys = |from: &str, to: &str| Resource {
            kind: Kind::Key,
            name: Some(from.into()),
            prefix: false,
            to: Some(to.into()),
        };
        vec![keys("", "synod/"), keys("synod0", "")]
    }

    /// What a role must also read in order to use this right. It excludes other teams' jobs, whose options
    /// and environments can hold secrets.
    pub fn also_read(&self) -> Option<KeyRange> {
        (self.kind == Kind::Jobs).then(|| KeyRange::prefix(WORKERS))
    }

    pub fn range(&self) -> Result<KeyRange, &'static str> {
        let mut key = self.kind.key_prefix() + self.checked_name()?;
        if key.is_empty() && self.to.is_some() {
            // The first possible key.
            key.push('\0');
        }
        Ok(match self.to.as_deref() {
            Some(_) if self.kind != Kind::Key => return Err("--to is only for the kind `key`"),
            Some("") => KeyRange { key: key.into(), range_end: "\0".into() },
            Some(end) if end <= key.as_str() => return Err("--to must come after the first key"),
            Some(end) => KeyRange { key: key.into(), range_end: end.to_owned().into() },
            None if self.kind == Kind::Jobs => {
                let ids = JobId::team_prefix(self.checked_name()?)?;
                KeyRange::prefix(self.kind.key_prefix() + ids.as_str())
            }
            None if self.prefix => KeyRange::prefix(key),
            None if self.kind.has_children() => {
                KeyRange::prefix(format!("{}/", key.trim_end_matches('/')))
            }
            None => KeyRange::one(key),
        })
    }

    fn checked_name(&self) -> Result<&str, &'static str> {
        let name = match (self.kind, self.name.as_deref()) {
            (Kind::Sql, None) if !self.prefix => return Ok(""),
            (Kind::Sql, _) => {
                return Err("`sql` takes no name: the right covers the whole database");
            }
            (Kind::ApplicationKeys, _) => return Err("`application-keys` takes no name or range"),
            (Kind::Jobs, _) if self.prefix => return Err("`jobs` takes the name of one team"),
            (_, None) => return Err("the name is missing"),
            (Kind::Directory | Kind::File | Kind::NewFiles, Some(path)) => {
                path.strip_prefix("synod://").unwrap_or(path).trim_start_matches('/')
            }
            (_, Some(name)) => name,
        };
        if name.is_empty() && !self.prefix && self.to.is_none() {
            return Err("the name is empty; for everything of a kind, use '' --prefix");
        }
        if name.ends_with('*') && self.kind != Kind::Key {
            return Err("names are not patterns; leave out the * and use --prefix");
        }
        if self.kind == Kind::Queue && name.contains('/') {
            return Err("the name of a queue has no slash");
        }
        Ok(name)
    }
}

/// As it is written in a command.
impl fmt::Display for Resource {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |name: &String| if name.is_empty() { "''".into() } else { plain(name) };
        let mut words = vec![word(&self.kind)];
        words.extend(self.name.iter().map(shown));
        words.extend(self.prefix.then(|| "--prefix".into()));
        words.extend(self.to.iter().map(|end| format!("--to {}", shown(end))));
        out.write_str(&words.join(" "))
    }
}

impl Kind {
    fn key_prefix(self) -> String {
        match self {
            Kind::Table => "synod/rows/".into(),
            Kind::Topic => topic_permission_key(""),
            Kind::Group => group_permission_key(""),
            Kind::TransactionalId => "synod/topic-transactions/".into(),
            Kind::Directory | Kind::File => synod_files::PERMISSION_PREFIX.into(),
            Kind::NewFiles => synod_files::NEW_FILES_PREFIX.into(),
            Kind::Queue => synod_tasks::TASKS_PREFIX.into(),
            Kind::RedisKey => "synod/redis/".into(),
            Kind::Sql => sql::ACCESS_KEY.into(),
            Kind::GatewaySecret => synod_routing::secrets::PREFIX.into(),
            Kind::Jobs => format!("{PREFIX}job/"),
            Kind::ApplicationKeys | Kind::Key => String::new(),
        }
    }

    /// Whether a name stands for all keys below it.
    fn has_children(self) -> bool {
        matches!(self, Kind::Directory | Kind::NewFiles | Kind::Queue)
    }
}

/// How a value is spelled on the command line.
pub fn word(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("no variant is skipped").get_name().to_owned()
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};
    use synod_base::teams::{KINDS, Storage};

    use super::*;

    fn range(line: &str) -> Result<KeyRange, &'static str> {
        let command = Resource::augment_args(Command::new("test").no_binary_name(true));
        let matches = command.try_get_matches_from(line.replace("''", "").split(' ')).unwrap();
        Resource::from_arg_matches(&matches).unwrap().range()
    }

    #[test]
    fn a_name_and_its_range_translate_both_ways() {
        for (line, keys) in [
            ("table t", KeyRange::one("synod/rows/t")),
            ("topic '' --prefix", KeyRange::prefix("synod/topics/")),
            ("group g --prefix", KeyRange::prefix("synod/topic-groups/g")),
            ("transactional-id x", KeyRange::one("synod/topic-transactions/x")),
            ("directory a/b", KeyRange::prefix("synod/fs/a/b/")),
            ("file a/b", KeyRange::one("synod/fs/a/b")),
            ("new-files a", KeyRange::prefix("synod/new-files/a/")),
            ("queue q", KeyRange::prefix("synod/tasks/q/")),
            ("key synod/tasks/q/dead/ --prefix", KeyRange::prefix("synod/tasks/q/dead/")),
            ("redis-key cart: --prefix", KeyRange::prefix("synod/redis/cart:")),
            ("gateway-secret s", KeyRange::one("synod/gateway-secrets/s")),
            ("key '' --to synod/", KeyRange { key: "\0".into(), range_end: "synod/".into() }),
            ("jobs a-b", KeyRange::prefix("synod/jobs/job/a-b--")),
            ("sql", KeyRange::one("synod/sql-access")),
            ("key '' --prefix", KeyRange::prefix("")),
            ("key a --to f", KeyRange { key: "a".into(), range_end: "f".into() }),
            ("key a --to ''", KeyRange { key: "a".into(), range_end: "\0".into() }),
        ] {
            assert_eq!(Resource::of(&keys).to_string(), line);
            assert_eq!(range(line), Ok(keys));
        }
        assert_eq!(range("directory synod://a/b/"), range("directory /a/b"));
    }

    #[test]
    fn every_kind_of_right_has_a_row_in_the_table_of_teams_or_a_reason() {
        for kind in Kind::value_variants() {
            let storage = match kind {
                // These stay with the operator.
                Kind::Sql | Kind::GatewaySecret => continue,
                // Its ranges extend beyond any team's keys.
                Kind::ApplicationKeys => continue,
                Kind::RedisKey => KINDS.iter().find(|row| row.storage == Storage::Redis),
                _ => KINDS.iter().find(|row| row.key_prefix == kind.key_prefix()),
            };
            assert!(storage.is_some(), "add {kind:?} to synod_base::teams::KINDS");
        }
    }

    #[test]
    fn a_name_that_would_grant_something_else_than_it_says_is_refused() {
        for line in [
            "directory ''",
            "directory /",
            "table --prefix",
            "topic a*",
            "sql orders",
            "jobs a--b",
            "jobs a --prefix",
            "application-keys a",
            "table a --to b",
            "key b --to a",
        ] {
            assert!(range(line).is_err(), "{line}");
        }
    }
}
