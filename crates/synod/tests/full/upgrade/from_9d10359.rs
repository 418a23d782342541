//! Tests that need the binary of 9d10359, the first release of format 4.

mod deletions;
mod joining;
mod rollback;
mod sql;
mod versions;

use super::cluster::Release;
use super::sales;

const RELEASE: Release = Release("9d10359");

#[test]
fn a_rolling_upgrade_under_load_applies_every_acknowledged_write_once() {
    sales::upgrade_under_load(RELEASE);
}
