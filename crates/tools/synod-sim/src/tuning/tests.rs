//! Each rule of self-tuning wins its measurement, and yields to explicit settings.

mod full_tier;
mod slow_nodes;

use synod_base::ConsensusProtocol::{self, Raft};
use synod_node::{PlacementReason, Request, Tuning};

use super::cluster::{Cluster, GROUPS, Group};
use super::experiments::{Failure, one_way_outages_ms, other_than};

#[test]
fn a_leader_that_can_only_send_or_only_receive_is_replaced_within_one_and_a_half_seconds() {
    for protocol in ConsensusProtocol::ALL {
        for is_large in [false, true] {
            for failure in [Failure::OnlySends, Failure::OnlyReceives] {
                let outages = one_way_outages_ms(1, (protocol, Tuning::ALL), is_large, failure, 4);
                let is_fast = outages.iter().all(|millis| *millis <= 1_500);
                assert!(is_fast, "{protocol} {failure:?}, large: {is_large}: {outages:?}");
            }
        }
    }
}

/// Returns the groups that `node` leads after its clients were the only ones for so long.
fn led_after(cluster: &mut Cluster, node: synod_base::NodeId, seconds: u64) -> Vec<Group> {
    cluster.set_clients(&[node], 20);
    cluster.run_ms(seconds * 1_000);
    GROUPS.into_iter().filter(|group| cluster.leader(*group).0 == node).collect()
}

#[test]
fn a_leader_that_an_operator_has_chosen_stays() {
    let mut cluster = Cluster::start(1, Raft, [Tuning::ALL; 3]);
    let (node, (old, _)) = (cluster.spread_over_zones(), cluster.leader(Group::Coordination));
    let (to, leader) = (other_than(&[node, old]), cluster.endpoint(old).node);
    cluster.finish(async move { leader.request(Request::MoveLeader { to }).await }).unwrap();
    assert_eq!(led_after(&mut cluster, node, 70), [Group::Partition]);
    assert_eq!(cluster.node(to).tuning_status().placement, PlacementReason::Explicit);
}
