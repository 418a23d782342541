//! Large Redis values and long scripts cause no election and no timeout.

use synod_testkit::redis::{talk, text};
use synod_testkit::redis_large::{check_script, check_values, without_election};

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
