//! Redis values and scripts at the sizes that the documentation promises.

use synod_testkit::redis_large::{
    check_script, check_snapshot_and_backup, check_values, without_election,
};

#[test]
fn values_and_transactions_of_128_mib_cause_no_election() {
    without_election(|client| check_values(client, 128));
}

#[test]
fn a_script_over_a_million_keys_causes_no_election() {
    without_election(|client| check_script(client, 1_000_000));
}

#[test]
fn an_element_of_128_mib_survives_a_snapshot_and_a_backup() {
    check_snapshot_and_backup(128);
}
