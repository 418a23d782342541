//! Chooses the next change of voters. In order: replace a lost voter, add one up to the limit, remove one
//! above it, and even out the zones.
//!
//! If the members allow a group that survives the loss of any zone, the changes end in such a group, even if
//! that has fewer voters than the limit. A voter that an operator has added is demoted only for this, or if
//! it is lost. The leader is never demoted.

use synod_base::NodeId;
use synod_request::zones::ZoneCounts;

/// A member as the leader sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct MemberState<'a> {
    pub id: NodeId,
    /// Empty if it has none, or has not recorded it yet.
    pub zone: &'a str,
    pub is_voter: bool,
    pub is_leader: bool,
    /// It is demoted last, because an operator may have promoted it.
    pub is_newest_voter: bool,
    /// It may be promoted and demoted.
    pub is_automatic: bool,
    pub health: Health,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Health {
    /// Silent for `VoterPolicy::replace_after`.
    Lost,
    /// Silent, behind, or out of disk space.
    Unavailable,
    Current,
    /// Current for a sixth of `VoterPolicy::replace_after`.
    Stable,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RoleChange {
    pub promote: Option<NodeId>,
    pub demote: Option<NodeId>,
}

pub(super) fn next_change(members: &[MemberState<'_>], max_voters: usize) -> Option<RoleChange> {
    let voters = Vec::from_iter(members.iter().filter(|member| member.is_voter));
    let remaining = || voters.iter().copied().filter(|voter| voter.health != Health::Lost);
    let is_promotable =
        |one: &&MemberState<'_>| !one.is_voter && one.is_automatic && one.health >= Health::Current;
    let learners = || members.iter().filter(is_promotable);
    let spread = ZoneCounts::from_iter(remaining().map(|voter| voter.zone));
    let candidates = ZoneCounts::from_iter(remaining().chain(learners()).map(|one| one.zone));
    let safe_size = candidates.largest_safe_group(max_voters.max(voters.len()));
    let has_avoidable_risk =
        safe_size.is_some() && spread.critical_zones(voters.len()).next().is_some();
    // A learner without a zone may really be in any of them, so it comes last.
    let rank = |one: &&MemberState<'_>| {
        (spread.get(one.zone), one.zone.is_empty(), one.health != Health::Stable)
    };
    let best_learner = learners().min_by_key(|one| (one.zone.is_empty(), rank(one)));

    let lost = voters.iter().find(|voter| voter.health == Health::Lost).map(|voter| voter.id);
    let has_room = voters.len() < max_voters.min(safe_size.unwrap_or(max_voters));
    if let Some(learner) = best_learner.filter(|_| lost.is_some() || has_room) {
        return Some(RoleChange { promote: Some(learner.id), demote: lost });
    }

    // The other changes are not urgent, so they wait while a voter restarts.
    if remaining().any(|voter| voter.health != Health::Stable) {
        return None;
    }
    let automatic = || remaining().filter(|voter| voter.is_automatic);
    let keeps_majority = 2 * remaining().count() > voters.len() + 1;
    if automatic().count() > max_voters && keeps_majority {
        let demotable = automatic().filter(|voter| !voter.is_leader);
        let voter = demotable.max_by_key(|one| (!one.is_newest_voter, spread.get(one.zone)))?;
        return Some(RoleChange { promote: None, demote: Some(voter.id) });
    }
    let crowded = remaining()
        .filter(|voter| !voter.is_leader && (voter.is_automatic || has_avoidable_risk))
        .max_by_key(|one| (spread.get(one.zone), one.is_automatic, !one.is_newest_voter))?;
    let exchangeable = learners().filter(|one| has_avoidable_risk || !one.zone.is_empty());
    if let Some(learner) = exchangeable.min_by_key(rank)
        && spread.get(crowded.zone) > spread.get(learner.zone) + 1
    {
        let exchange = RoleChange { promote: Some(learner.id), demote: Some(crowded.id) };
        return (learner.health == Health::Stable).then_some(exchange);
    }
    // The voters are spread as evenly as they can be, so only a smaller group can be safe.
    has_avoidable_risk.then_some(RoleChange { promote: None, demote: lost.or(Some(crowded.id)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A word is a member: its zone or `-`, `V` if it votes, `m` if it is not automatic, and `x` if it is
    /// lost, `?` if unavailable, or `+` if not stable yet. The first leads. Returns the final voters.
    fn settle(cluster: &str, max_voters: usize) -> Vec<u64> {
        let members = cluster.split(' ').zip(1..).map(|(word, number)| MemberState {
            id: NodeId(number),
            zone: word[..1].trim_matches('-'),
            is_voter: word.contains('V'),
            is_leader: number == 1,
            is_newest_voter: false,
            is_automatic: !word.contains('m'),
            health: match word.chars().last() {
                Some('x') => Health::Lost,
                Some('?') => Health::Unavailable,
                Some('+') => Health::Current,
                _ => Health::Stable,
            },
        });
        let mut members = Vec::from_iter(members);
        for _ in 0..40 {
            let Some(RoleChange { promote, demote }) = next_change(&members, max_voters) else {
                return members.iter().filter(|one| one.is_voter).map(|one| one.id.0).collect();
            };
            for member in &mut members {
                member.is_voter ^= [promote, demote].contains(&Some(member.id));
                member.is_automatic |= demote == Some(member.id);
            }
        }
        panic!("the changes of {cluster} do not end");
    }

    #[test]
    fn promotion_stops_at_the_limit_and_skips_manual_and_unavailable_learners() {
        assert_eq!(settle("-V -m -? -x -+ -+ -+", 3), [1, 5, 6]);
    }

    #[test]
    fn voters_spread_over_zones_once_all_are_stable() {
        assert_eq!(settle("aV - a b b c", 3), [1, 4, 6]);
        assert_eq!(settle("aV aV aV b c", 3), [1, 4, 5]);
        for unchanged in ["aV aV bV b", "aV aV aV? b", "aV aV aV b+", "aV aV aV -", "aV aVm aVm b"]
        {
            assert_eq!(settle(unchanged, 3), [1, 2, 3], "{unchanged}");
        }
    }

    #[test]
    fn a_lost_voter_is_replaced_from_its_zone_but_never_just_dropped() {
        assert_eq!(settle("aV bV cVmx a c", 3), [1, 2, 5]);
        assert_eq!(settle("aV bV cVx a cx", 3), [1, 2, 4]);
        assert_eq!(settle("aV bV cVx cm", 3), [1, 2, 3]);
    }

    #[test]
    fn only_automatic_voters_above_the_limit_are_demoted() {
        assert_eq!(settle("aV aV bV bV cV cVx", 3), [1, 3, 5]);
        assert_eq!(settle("-V -V -V -Vm -Vm", 3), [1, 2, 3, 4, 5]);
        assert_eq!(settle("-V -V -V -V -Vx -Vx -Vx", 3).len(), 7, "no majority would be left");
    }

    #[test]
    fn fewer_members_vote_if_only_that_survives_the_loss_of_a_zone() {
        assert_eq!(settle("aV bV cV a", 7), [1, 2, 3]);
        assert_eq!(settle("aV bV cV a b", 7), [1, 2, 3, 4, 5]);
        assert_eq!(settle("aVm aVm aVm bVm cVm", 7), [1, 4, 5]);
        assert_eq!(settle("aV aV bV bV cV cVx", 7), [1, 2, 3, 4, 5]);
        assert_eq!(settle("aV aV bV b a", 7).len(), 5, "no group in two zones is safe");
    }

    #[test]
    fn the_changes_end_in_the_largest_group_that_survives_the_loss_of_any_zone() {
        let mut rng = fastrand::Rng::with_seed(synod_features::seed(1));
        for _ in 0..5_000 {
            let (zone_count, max_voters) = (rng.usize(1..=5), [3, 5, 7][rng.usize(..3)]);
            let mut words = Vec::new();
            for index in 0..rng.usize(1..=12) {
                let roles = ["V", "Vm", "", "", "", "m", "Vx", "x"];
                let role = roles[rng.usize(..if index == 0 { 2 } else { roles.len() })];
                words.push(format!("{}{role}", ["a", "b", "c", "-", "d"][rng.usize(..zone_count)]));
            }
            let candidates = words.iter().filter(|word| ["V", "Vm", ""].contains(&&word[1..]));
            let candidates = ZoneCounts::from_iter(candidates.map(|word| &word[..1]));
            let cluster = words.join(" ");
            let voters = settle(&cluster, max_voters);
            let Some(size) = candidates.largest_safe_group(max_voters) else { continue };
            assert!(voters.len() >= size, "{cluster}, up to {max_voters}: {voters:?}");
            for zone in ['a', 'b', 'c', '-', 'd'] {
                let left = voters.iter().map(|voter| &words[*voter as usize - 1]);
                let left = left.filter(|word| !word.starts_with(zone) && !word.ends_with('x'));
                assert!(
                    2 * left.count() > voters.len(),
                    "{cluster}, up to {max_voters}: {voters:?}"
                );
            }
        }
    }
}
