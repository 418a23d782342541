//! The joins of one static member, which reach the coordinator in another order than they reached brokers.

use super::*;

fn find(leader: &mut Leader) -> Option<String> {
    leader.group(GroupCall::FindInstance("instance".into())).unwrap()
}

/// Makes both calls of a broker. Returns the new member ID.
fn join(leader: &mut Leader, received_ms: u64) -> Result<String, ErrorCode> {
    let request = JoinGroupRequest {
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        instance_id: Some("instance".into()),
        protocol_type: "consumer".into(),
        protocols: vec![mixed_groups::subscription(&[])],
        ..Default::default()
    };
    let (client, replaces) = (Client::default(), find(leader));
    let call = GroupCall::JoinInstance { request, client, replaces, received_ms };
    leader.group::<JoinGroupResponse>(call).map(|joined| joined.member_id)
}

#[test]
fn only_a_join_that_was_received_later_replaces_a_static_member() {
    for (is_mixed, fails_over) in [(false, false), (false, true), (true, false), (true, true)] {
        let leader = &mut Leader::default();
        if is_mixed {
            leader.heartbeat("other", 0, &[]);
        }
        leader.pass(1000);
        let current = join(leader, 1000).unwrap();
        if fails_over {
            leader.fail_over();
        }
        assert_eq!(join(leader, 999), Err(ErrorCode::NOT_COORDINATOR));
        assert_eq!(find(leader).unwrap(), current);
        let later_ms = if fails_over { leader.clock_ms } else { 1001 };
        assert_ne!(join(leader, later_ms).unwrap(), current);
    }
}

#[test]
fn a_static_member_can_restart_after_a_join_with_a_time_far_ahead() {
    let leader = &mut Leader::default();
    let old = join(leader, 3_600_000).unwrap();
    let now_ms = leader.clock_ms;
    assert_ne!(join(leader, now_ms).unwrap(), old);
}
