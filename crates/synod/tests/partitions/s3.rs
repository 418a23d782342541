//! The S3 port, through boto3, pyarrow and requests that are built by hand (`clients/python/s3`).

use synod_testkit::clients::{is_installed, python, required};
use synod_testkit::s3_port::S3Cluster;
use synod_testkit::{TIMEOUT, http, wait_for};

#[test]
fn boto3_and_pyarrow_work_with_any_key_and_pages_need_a_cors_rule() {
    check(|| S3Cluster::start(1, false), &["operations", "arrow", "browsers"]);
}

#[test]
fn boto3_and_pyarrow_work_over_tls() {
    check(|| S3Cluster::start(1, true).authenticated(), &["operations.Objects", "arrow"]);
}

#[test]
fn keys_have_the_rights_of_their_users_and_bad_input_changes_nothing() {
    check(|| S3Cluster::start(1, false).authenticated(), &["access", "bodies"]);
}

#[test]
fn awkward_keys_host_names_and_unset_settings_work() {
    check(|| S3Cluster::start(1, false).authenticated(), &["names"]);
}

#[test]
fn web_applications_get_public_reads_forms_tags_expiry_and_the_right_to_add() {
    check(|| S3Cluster::start(1, false).authenticated(), &["public", "forms", "expiry", "adding"]);
}

#[test]
fn a_public_access_block_holds_also_against_moved_objects() {
    check(|| S3Cluster::start(1, false).authenticated(), &["blocks"]);
}

#[test]
fn a_node_like_minio_has_acls_only_on_request_and_guesses_no_host_name() {
    let start = || S3Cluster::start_with(1, false, &["--s3-like-minio"]).authenticated();
    check(start, &["like_minio"]);
}

#[test]
fn the_overview_counts_the_buckets_once_there_are_any() {
    let s3 = S3Cluster::start(1, false);
    let overview = || http::get(&s3.cluster.clients()[0], "/").unwrap().1;
    assert!(!overview().contains("<h2>S3<"));
    let address = s3.endpoint(0).replace("http://", "");
    wait_for("the bucket", TIMEOUT, || {
        http::send(&address, "PUT", "/photos", "").filter(|answer| answer.0 == 200)
    });
    wait_for("the tile", TIMEOUT, || overview().find("<h2>S3</h2><strong>1 bucket<"));
}

fn check(start: fn() -> S3Cluster, tests: &[&str]) {
    if let Some(mut program) = required("pyarrow", python("pyarrow", "python/s3/run.py"))
        && is_installed("curl")
    {
        let s3 = start();
        s3.run(s3.configure(program.args(tests)));
    }
}
