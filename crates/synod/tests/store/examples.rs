//! The examples do what they say. They are built by `cargo test` unless that is told to build one test only.

use std::process::Command;

/// What an example prints.
fn run(name: &str) -> String {
    let output = Command::new(synod_testkit::example(name)).output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8(printed).unwrap();
    assert!(output.status.success(), "{printed}");
    printed
}

#[test]
fn a_counter_counts_all_additions() {
    let printed = run("counting");
    assert!(printed.starts_with("visitors: ") && printed.ends_with("visitors: 150\n"), "{printed}");
}

#[test]
fn a_lock_that_is_tried_comes_to_all() {
    let printed = run("try_lock");
    assert_eq!(printed.matches(" prints, after ").count(), 10, "{printed}");
}

#[test]
fn a_token_saves_the_update_that_a_lock_by_hand_loses() {
    let printed = run("fencing");
    let lines: Vec<&str> = printed.lines().collect();
    let refused = "with the token: the late write is rejected";
    assert_eq!(lines, ["100 + 50: 101", refused, "100 + 50: 150"]);
}

#[test]
fn orders_are_numbered_in_their_order() {
    assert_eq!(run("order_ids").matches(": order ").count(), 6);
}

#[test]
fn mails_are_sent_although_the_server_was_down() {
    let printed = run("mails_later");
    assert_eq!(printed.matches(": sent (attempt ").count(), 3, "{printed}");
    assert!(printed.contains("is down") && printed.contains("dead letters: 0"), "{printed}");
}

#[test]
fn users_are_found_in_their_ranges_and_no_email_is_given_twice() {
    let expected = [
        "8: the email of ann is taken",
        "bob may log in: true",
        "7: ann@example.org in range 0",
        "1200: bob@example.org in range 1",
        "2500: cleo@example.org in range 2",
    ];
    assert_eq!(run("users_table").lines().collect::<Vec<_>>(), expected);
}
