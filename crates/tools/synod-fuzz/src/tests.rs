//! The fuzzer finds faults in small parsers that have them.

use crate::target::Findings;
use crate::{Target, split};

fn search(seed: u64, check: fn(&[u8]) -> String) -> Findings {
    let target = Target {
        package: "example",
        seeds: vec![b"1".to_vec()],
        dictionary: b"abcdefgh".chunks(1).collect(),
        max_input_bytes: 4096,
        quick_count: 50_000,
    };
    target.search(seed, &|count| count >= target.quick_count, &check)
}

#[test]
fn new_outcomes_lead_to_a_panic_that_needs_many_changes_and_the_seed_repeats_the_run() {
    let check = |input: &[u8]| {
        let matched = input.iter().zip(b"headed").take_while(|(a, b)| a == b).count();
        assert!(matched < 6, "found");
        matched.to_string()
    };
    let found = search(1, check);
    assert!(found.failures["found"].starts_with(b"headed"));
    assert_eq!(search(1, check), found);
}

#[test]
fn an_allocation_of_a_stated_length_fails() {
    let found = search(1, |input| {
        let length = String::from_utf8_lossy(input).parse::<usize>().unwrap_or(0);
        std::hint::black_box(Vec::<u8>::with_capacity(length.min(1 << 24)));
        String::new()
    });
    assert_eq!(Vec::from_iter(found.failures.into_keys()), ["it allocates too much"]);
}

#[test]
fn the_pieces_of_an_input_add_up_to_it() {
    let input = Vec::from_iter(0..=255_u8);
    assert!(split(&input).len() > 5);
    assert_eq!(split(&input).concat(), input);
}
