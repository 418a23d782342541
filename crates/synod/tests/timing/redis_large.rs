//! Large Redis values and long scripts cause no election and no timeout.

use synod_testkit::clients::python;
use synod_testkit::process::Process;
use synod_testkit::redis::{Nodes, talk, text};
use synod_testkit::redis_large::{check_script, check_values, without_election};
use synod_testkit::{TIMEOUT, leave_out};

#[test]
fn values_of_16_mib_and_a_script_over_300_000_keys_cause_no_election() {
    let _exclusive = crate::exclusive();
    without_election(|client| {
        check_script(client, 300_000);
        check_values(client, 16);
    });
}

#[test]
fn a_client_of_a_follower_waits_for_a_script_that_outlasts_the_request_timeout() {
    let _exclusive = crate::exclusive();
    without_election(|client| {
        // These conversions are not counted as work, so the clock ends the script, after ten seconds.
        let script = "local s = string.rep('1', 100000) while true do local n = s + 1 end";
        talk(client, "CONFIG SET max-script-time 1000 -> OK");
        let reply = text(&client.call(&["EVAL", script, "0"]));
        assert!(reply.starts_with("ERR Script exceeded the limit on time"), "{reply}");
    });
}

/// Celery's worker ends if a subscription waits behind these values for longer than the request timeout.
#[test]
fn celery_passes_an_argument_of_12_mib_and_a_result_of_24() {
    let _exclusive = crate::exclusive();
    let Some(mut command) = python("celery", "python/celery_tasks.py") else {
        return leave_out("Celery (`.ci/install redis`)", "SYNOD_TEST_REQUIRE_CLIENTS");
    };
    let nodes = Nodes::start(1);
    let stop = nodes.folder().join("stop");
    command.args([&nodes.port(0).to_string(), "plain", "large"]).arg(&stop);
    let mut celery = Process::start("Celery", &mut command, nodes.folder());
    celery.wait_for_output(|output| output.matches("round ").count() >= 3);
    std::fs::write(stop, "").unwrap();
    assert!(celery.wait(TIMEOUT).success() && celery.stdout().contains("all held"));
}
