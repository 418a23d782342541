//! Clients that follow no protocol reach every state, and trip no assertion.

use fastrand::Rng;

use super::*;

#[test]
fn group_calls_in_any_order_break_no_invariant() {
    let (mut rng, mut states) = (Rng::with_seed(synod_features::seed(1)), BTreeSet::new());
    for _ in 0..100 {
        let (mut leader, mut members) = (Leader::default(), [("a".into(), 0), ("b".into(), 0)]);
        for _ in 0..40 {
            call_group(&mut leader, &mut members[rng.usize(..2)], &mut rng);
            let groups: Vec<ListedGroup> = leader.call(Call::ListGroups).unwrap();
            states.extend(groups.into_iter().map(|group| (group.group_type, group.state)));
        }
    }
    assert_eq!(states.len(), 7, "{states:?}");
}

/// `member` is the ID and the generation or epoch that the client got last.
fn call_group(leader: &mut Leader, member: &mut (String, i32), rng: &mut Rng) {
    let member_id = if rng.u8(..4) == 0 { String::new() } else { member.0.clone() };
    let generation = if rng.bool() { member.1 } else { rng.i32(-2..2) };
    let (instance_id, client) = (rng.bool().then(|| rng.u8(..2).to_string()), Client::default());
    match rng.u8(..12) {
        0 => leader.fail_over(),
        1 => leader.pass(rng.u64(..8000)),
        2 => {
            let leaving = LeavingMember { member_id, instance_id, ..Default::default() };
            leader.group::<Vec<ErrorCode>>(GroupCall::Leave(vec![leaving])).unwrap();
        }
        3 | 4 => {
            let request =
                SyncGroupRequest { member_id, generation, instance_id, ..Default::default() };
            drop(leader.group::<SyncGroupResponse>(GroupCall::Sync(request)));
        }
        5..9 => {
            let request = JoinGroupRequest {
                member_id,
                instance_id,
                session_timeout_ms: 6000,
                rebalance_timeout_ms: rng.i32(-1000..5000),
                protocol_type: "consumer".into(),
                protocols: vec![mixed_groups::subscription(&[0, 1][..rng.usize(..3)])],
                ..Default::default()
            };
            let call = GroupCall::Join { request, client, needs_member_id: rng.bool() };
            if let Ok(joined) = leader.group::<JoinGroupResponse>(call) {
                *member = (joined.member_id, joined.generation);
            }
        }
        _ => {
            let partitions = (0..4).filter(|_| rng.bool()).collect();
            let owned = TopicPartitions { topic_id: PARTITION.topic.to_uuid(), partitions };
            let request = ConsumerGroupHeartbeatRequest {
                member_id,
                instance_id,
                member_epoch: generation,
                rebalance_timeout_ms: rng.i32(-1000..5000),
                owned: rng.bool().then(|| vec![owned]),
                ..Default::default()
            };
            let topics = Some([(PARTITION.topic, rng.i32(1..5))].into());
            let call = ConsumerHeartbeat { request, client, revision: rng.i64(1..9), topics };
            if let Ok(HeartbeatReply::Response(reply)) =
                leader.group(GroupCall::ConsumerHeartbeat(call))
            {
                *member = (reply.member_id.unwrap_or_default(), reply.member_epoch);
            }
        }
    }
}

#[test]
fn transaction_calls_in_any_order_break_no_invariant() {
    let (mut rng, mut leader, mut states) =
        (Rng::with_seed(synod_features::seed(1)), Leader::default(), BTreeSet::new());
    let (mut current, mut number) = (Producer::NONE, 0);
    for _ in 0..3000 {
        let fenced = Producer { epoch: current.epoch - 1, ..current };
        let producer = [current, current, fenced, Producer::NONE][rng.usize(..4)];
        let (id, txn) = (String::from("t"), number + rng.u64(..4) / 3);
        let call = match rng.u8(..6) {
            0 => TxnCall::Init { timeout_ms: rng.i32(1..3000) },
            1 | 2 => TxnCall::Add([PARTITION].into()),
            3 => TxnCall::EndEpoch { commit: rng.bool() },
            _ => TxnCall::End { txn, commit: rng.bool() },
        };
        match rng.u8(..8) {
            0 => leader.fail_over(),
            1 => drop(leader.call::<Vec<Markers>>(Call::UnfinishedTxns).unwrap()),
            2 => assert_eq!(leader.call(Call::CompleteTxn { id, txn }), Ok(true)),
            _ => drop(leader.call::<TxnReply>(Call::Txn { id, producer, call })),
        }
        for listed in leader.call::<Vec<Transaction>>(Call::ListTxns(None)).unwrap() {
            assert!(listed.producer.epoch >= current.epoch && listed.number >= number);
            (current, number) = (listed.producer, listed.number);
            states.insert(listed.state.name());
        }
    }
    assert_eq!(states, BTreeSet::from(TxnState::NAMES));
}
