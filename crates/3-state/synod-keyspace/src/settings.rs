//! [`Settings`]: the replicated `CONFIG` settings that are not in the partition header.

use std::ops::RangeInclusive;

use synod_rdb::Dialect;
use synod_resp::limits::{DEFAULT_BULK_BYTES, MAX_CALL_BYTES, MAX_COMMAND_BYTES};
use synod_resp::number;
use synod_resp::partition::{BUSY_THRESHOLD, DURABILITY, PAUSE_ALL, PAUSE_WRITES, RDB_DIALECT};

#[derive(Clone)]
pub(crate) struct Settings {
    pub policy: Policy,
    pub samples: usize,
    /// One argument.
    pub bulk_bytes: usize,
    /// One command or transaction.
    pub command_bytes: usize,
    /// What one command, script or transaction may change. It is in the memory of every replica at once.
    pub change_bytes: usize,
    /// What one command may read, including an overhead per element. It bounds the memory for its reply.
    pub access_bytes: usize,
    pub script_ms: usize,
    /// 0 if commands wait for a script however long it runs.
    pub busy_ms: usize,
    pub script_bytes: usize,
    master_names: String,
    pub dialect: Dialect,
    /// Replies need not wait for the commit.
    pub is_async: bool,
    /// When `CLIENT PAUSE` ends, in Unix milliseconds. Reads are never paused for longer than writes.
    pub writes_paused_until: u64,
    pub reads_paused_until: u64,
}

/// `maxmemory-policy`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Policy {
    pub name: &'static str,
    pub only_volatile: bool,
    pub order: Option<Order>,
}

/// Which keys are evicted first.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Lru,
    Lfu,
    Random,
    Ttl,
}

const POLICIES: [Policy; 8] = [
    Policy { name: "noeviction", only_volatile: false, order: None },
    Policy { name: "allkeys-lru", only_volatile: false, order: Some(Order::Lru) },
    Policy { name: "allkeys-lfu", only_volatile: false, order: Some(Order::Lfu) },
    Policy { name: "allkeys-random", only_volatile: false, order: Some(Order::Random) },
    Policy { name: "volatile-lru", only_volatile: true, order: Some(Order::Lru) },
    Policy { name: "volatile-lfu", only_volatile: true, order: Some(Order::Lfu) },
    Policy { name: "volatile-random", only_volatile: true, order: Some(Order::Random) },
    Policy { name: "volatile-ttl", only_volatile: true, order: Some(Order::Ttl) },
];

const MIB: usize = 1024 * 1024;

impl Default for Settings {
    fn default() -> Self {
        Settings {
            policy: POLICIES[0],
            samples: 5,
            bulk_bytes: DEFAULT_BULK_BYTES,
            command_bytes: MAX_COMMAND_BYTES,
            change_bytes: 640 * MIB,
            access_bytes: 400 * MIB,
            script_ms: 30_000,
            busy_ms: 0,
            script_bytes: 512 * MIB,
            master_names: "mymaster".into(),
            dialect: Dialect::Redis,
            is_async: false,
            writes_paused_until: 0,
            reads_paused_until: 0,
        }
    }
}

impl Settings {
    /// The error says which values are allowed.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        if name == "maxmemory-policy" {
            let known = POLICIES.into_iter().find(|own| own.name.eq_ignore_ascii_case(value));
            let names = POLICIES.map(|own| own.name).join(", ");
            self.policy =
                known.ok_or(format!("argument(s) must be one of the following: {names}"))?;
        } else if name == "sentinel-master-names" {
            self.master_names = value.into();
        } else if name == DURABILITY {
            self.is_async = match value {
                "sync" => false,
                "async" => true,
                _ => return Err("argument(s) must be one of the following: sync, async".into()),
            };
        } else if name == RDB_DIALECT {
            let known =
                [Dialect::Redis, Dialect::Valkey].into_iter().find(|own| own.name() == value);
            self.dialect =
                known.ok_or("argument(s) must be one of the following: redis, valkey")?;
        } else if let Some(end) = self.end_of_pause(name) {
            *end = value.parse().map_err(|_| "invalid time")?;
        } else {
            let found = self.numbers().into_iter().find(|own| own.0 == name);
            let (_, own, range) = found.ok_or("unknown setting")?;
            let rule =
                format!("argument must be between {} and {} inclusive", range.start(), range.end());
            *own = amount(value)
                .map(|new| new as usize)
                .filter(|new| range.contains(new))
                .ok_or(rule)?;
        }
        Ok(())
    }

    /// `None` unless this is the name of a pause.
    pub fn end_of_pause(&mut self, name: &str) -> Option<&mut u64> {
        match name {
            PAUSE_WRITES => Some(&mut self.writes_paused_until),
            PAUSE_ALL => Some(&mut self.reads_paused_until),
            _ => None,
        }
    }

    /// Names and values.
    pub fn all(mut self) -> Vec<(&'static str, String)> {
        let mut all = Vec::from(self.numbers().map(|(name, value, _)| (name, value.to_string())));
        all.push(("maxmemory-policy", self.policy.name.into()));
        all.push((RDB_DIALECT, self.dialect.name().into()));
        all.push((DURABILITY, if self.is_async { "async" } else { "sync" }.into()));
        all.push(("sentinel-master-names", self.master_names));
        all
    }

    /// The lower bounds leave room for the leader's own work, such as expiry.
    fn numbers(&mut self) -> [(&'static str, &mut usize, RangeInclusive<usize>); 8] {
        [
            (BUSY_THRESHOLD, &mut self.busy_ms, 0..=u32::MAX as usize),
            ("maxmemory-samples", &mut self.samples, 1..=64),
            ("proto-max-bulk-len", &mut self.bulk_bytes, MAX_CALL_BYTES..=MAX_COMMAND_BYTES),
            (
                "client-query-buffer-limit",
                &mut self.command_bytes,
                MAX_CALL_BYTES..=MAX_COMMAND_BYTES,
            ),
            ("max-change-bytes", &mut self.change_bytes, 128 * MIB..=2048 * MIB),
            ("max-access-bytes", &mut self.access_bytes, 128 * MIB..=2048 * MIB),
            ("max-script-time", &mut self.script_ms, 10..=3_600_000),
            ("max-script-memory", &mut self.script_bytes, 64 * MIB..=2048 * MIB),
        ]
    }
}

/// `5`, `5k` for thousands, `5kb` for KiB, and so on.
pub(crate) fn amount(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let unit = match &*text[digits.len()..].to_lowercase() {
        "" | "b" => 1,
        "k" => 1000,
        "m" => 1_000_000,
        "g" => 1_000_000_000,
        "kb" => 1 << 10,
        "mb" => 1 << 20,
        "gb" => 1 << 30,
        _ => return None,
    };
    u64::try_from(number::int(digits.as_bytes())?).ok()?.checked_mul(unit)
}
