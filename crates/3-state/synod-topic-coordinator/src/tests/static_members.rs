//! The joins of one static member, which reach the coordinator in another order than they reached brokers.

use super::*;

/// A broker's first call, whose reply comes so long after the client's request.
fn find(leader: &mut Leader, waited_ms: u64) -> Result<Option<String>, ErrorCode> {
    let holder: Option<InstanceHolder> =
        leader.group(GroupCall::FindInstance("instance".into()))?;
    holder.map(|holder| holder.replace_after(waited_ms)).transpose()
}

/// Its second call. Returns the new member ID.
fn join(leader: &mut Leader, replaces: Option<String>) -> Result<String, ErrorCode> {
    let request = JoinGroupRequest {
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        instance_id: Some("instance".into()),
        protocol_type: "consumer".into(),
        protocols: vec![mixed_groups::subscription(&[])],
        ..Default::default()
    };
    let call = GroupCall::JoinInstance { request, client: Client::default(), replaces };
    leader.group::<JoinGroupResponse>(call).map(|joined| joined.member_id)
}

#[test]
fn a_delayed_or_resent_join_does_not_replace_a_newer_static_member() {
    for (is_mixed, fails_over) in [(false, false), (false, true), (true, false), (true, true)] {
        let leader = &mut Leader::default();
        if is_mixed {
            leader.heartbeat("other", 0, &[]);
        }
        leader.pass(1000);
        let current = join(leader, None).unwrap();
        if fails_over {
            leader.fail_over();
        }
        let waited_ms = leader.clock_ms;
        assert_eq!(find(leader, waited_ms), Err(ErrorCode::NOT_COORDINATOR));
        assert_eq!(join(leader, None), Err(ErrorCode::NOT_COORDINATOR));
        // A client that repeats its join succeeds, even if the broker is as slow as before.
        leader.pass(waited_ms);
        let replaces = find(leader, waited_ms).unwrap();
        assert_eq!(replaces.as_ref(), Some(&current));
        assert_ne!(join(leader, replaces.clone()).unwrap(), current);
        assert_eq!(join(leader, replaces), Err(ErrorCode::NOT_COORDINATOR));
    }
}

#[test]
fn a_join_after_an_answered_one_wins_under_a_leader_with_any_clock() {
    for clock_ms in [0, 9000, 11_000, 3_600_000] {
        let leader = &mut Leader::default();
        leader.pass(10_000);
        let old = join(leader, None).unwrap();
        leader.clock_ms = clock_ms;
        leader.fail_over();
        let replaces = find(leader, 1).unwrap();
        assert_ne!(join(leader, replaces).unwrap(), old);
    }
}
