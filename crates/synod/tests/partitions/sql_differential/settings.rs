//! Lets a seed choose the settings of the servers. Each kind of server ignores the other's `loose` options.

use crate::sql_support::{Deployment, is_mysql};

/// Three shards on one server.
pub fn deploy(nodes: u16, seed: u64) -> Option<Deployment> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut options =
        Vec::from_iter(CHOICES.iter().map(|choices| choices[random.usize(..choices.len())]));
    if !is_mysql() {
        options.push(NO_PARTIAL_MATCH);
    }
    eprintln!("seed {seed}: {}", options.join(" "));
    Deployment::start_with(nodes, 1, 3, &options)
}

/// With partial matching, MariaDB 10.11 takes `NULL NOT IN (SELECT ...)` for NULL although the subquery is
/// empty, if it had rows in an earlier execution of the prepared statement.
const NO_PARTIAL_MATCH: &str =
    "--optimizer-switch=partial_match_rowid_merge=off,partial_match_table_scan=off";

const CHOICES: [&[&str]; 5] = [
    &["--loose-innodb-snapshot-isolation=ON", "--loose-innodb-snapshot-isolation=OFF"],
    &["--innodb-rollback-on-timeout=ON", "--innodb-rollback-on-timeout=OFF"],
    &[
        "--binlog-row-image=FULL",
        "--binlog-row-image=MINIMAL",
        "--binlog-do-db=other",
        "--binlog-ignore-db=app1",
        "--loose-binlog-transaction-compression",
    ],
    &["--loose-log-bin-compress=OFF", "--loose-log-bin-compress=ON"],
    &["--loose-idle-transaction-timeout=0", "--loose-idle-transaction-timeout=600"],
];
