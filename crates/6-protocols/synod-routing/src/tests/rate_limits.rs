//! Token buckets and the division of a limit.

use std::time::Duration;

use crate::rate_limit::buckets::Buckets;
use crate::rate_limit::shares::{Claim, WHOLE};
use crate::route::RateLimit;

#[test]
fn a_bucket_fills_at_its_share_while_that_is_valid() {
    for fail_open in [false, true] {
        let at = Duration::from_millis;
        let mut buckets =
            Buckets::new(RateLimit { requests: 1_000, fail_open, ..RateLimit::default() }, at(0));
        let drain = |buckets: &mut Buckets, key, ms| {
            (0..999).filter(|_| buckets.admit(key, at(ms)).is_ok()).count()
        };
        assert_eq!(drain(&mut buckets, 1, 0), 0);
        buckets.set_share(WHOLE / 2, at(6_000), at(0));
        assert_eq!([1_000, 1_000, 1_020].map(|ms| drain(&mut buckets, 1, ms)), [26, 0, 10]);
        buckets.set_share(WHOLE, at(6_000), at(2_000));
        assert_eq!(
            [1, 2].map(|key| drain(&mut buckets, key, 2_000)),
            [26, 26],
            "a share brings no tokens"
        );
        buckets.reduce_share(WHOLE / 10, at(3_000));
        assert_eq!(drain(&mut buckets, 1, 3_000), 6);
        assert_eq!(drain(&mut buckets, 1, 6_000), if fail_open { 6 } else { 0 });
        // It has reached the store again, and found its record deleted.
        buckets.reduce_share(0, at(9_000));
        assert_eq!(drain(&mut buckets, 1, 9_000), if fail_open { 6 } else { 0 });
    }
}

#[test]
fn shares_follow_demand_and_never_exceed_the_whole() {
    let mut claims = [Claim::default(); 3];
    for (demands, percents) in
        [([0, 0, 0], [33, 33, 33]), ([100, 0, 0], [97, 1, 1]), ([0, 40, 10], [12, 62, 25])]
    {
        for own in [0, 1, 2].repeat(3) {
            let others = [claims[(own + 1) % 3], claims[(own + 2) % 3]];
            claims[own] = claims[own].next(demands[own] * WHOLE / 100, &others);
            assert!(claims.iter().map(|claim| claim.share).sum::<u32>() <= WHOLE);
        }
        assert_eq!(claims.map(|claim| claim.share * 100 / WHOLE), percents);
    }
}

#[test]
fn a_new_gateway_waits_for_a_usable_share() {
    let beside = |share| Claim::default().next(0, &[Claim { share, demand: 0 }; 3]).share;
    assert_eq!([WHOLE / 3, WHOLE / 4].map(beside), [0, WHOLE / 4]);
}
