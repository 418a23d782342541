//! The bounds on time and memory.

use std::time::Duration;

/// After this long without a runner's keep-alive, another node takes its job.
pub const RUNNER_TTL_SECONDS: i64 = 5;
/// How often nodes look for jobs without a runner, and runners for an abort.
pub const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The wait after a temporary failure.
pub const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The wait for something that should be imminent, or while statements are paused.
pub const SHORT_DELAY: Duration = Duration::from_millis(50);
/// Consecutive conflicts before a change to a record is given up.
pub const MAX_CONFLICTS: usize = 100;
/// Each running job holds up to four connections per shard.
pub const MAX_RUNNING_JOBS: usize = 16;
/// Older records are deleted.
pub const MAX_ENDED_JOBS: usize = 32;

/// How long a schema change waits for another one on the same table.
pub const DDL_QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
/// A larger table stays split until an operator decides otherwise, because it may not fit on one server.
pub const MAX_REJOINED_ROWS: u64 = 1_000_000;
/// Long enough for the registration of a dead router to expire.
pub const ROUTER_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a trial on the rows waits for open transactions, unless the session says. MariaDB's default.
pub const LOCK_WAIT_TIMEOUT: Duration = Duration::from_secs(86_400);
/// How long a switch waits for open transactions while it holds new ones.
pub const PAUSE_TIMEOUT: Duration = Duration::from_millis(600);
/// The wait between attempts to switch grows to this.
pub const MAX_SWITCH_DELAY: Duration = Duration::from_secs(15);
/// A shard that takes longer for a step counts as unavailable.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(600);
/// The same while statements are paused, and for the best-effort steps of an abort.
pub const URGENT_STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// A server copies this many rows about as fast as a job switches tables.
pub const MIN_ONLINE_ROWS: u64 = 50_000;
/// Copying and verifying yield to the binlog and save their progress this often.
pub const WORK_SLICE: Duration = Duration::from_millis(500);
/// Rows per source in a table's first chunk, whose rows may be large.
pub const FIRST_CHUNK_ROWS: u64 = 256;
/// Rows per source in a chunk. They are streamed, so this does not determine memory.
pub const MAX_CHUNK_ROWS: u64 = 65_536;
/// The size of an `INSERT`, unless one row is larger.
pub const BATCH_BYTES: usize = 256 << 10;
/// Keys in one condition. From 1,000 on, MariaDB turns the list into a subquery.
pub const BATCH_KEYS: usize = 500;
/// Reading a binlog stops at the next commit once this many keys can be applied.
pub const ROUND_KEYS: usize = 20_000;
/// The keys of a transaction are in memory until it commits.
pub const MAX_TRANSACTION_KEYS: usize = 1_000_000;
/// The switch starts once a round has applied no more keys than this.
pub const CAUGHT_UP_KEYS: usize = 1_000;
/// A duplicate key that lasts this long is not the effect of a change in flight.
pub const DUPLICATE_TIMEOUT: Duration = Duration::from_secs(30);
