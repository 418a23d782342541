use super::*;

const CHAIN: ChainId = ChainId { cluster: 7, number: 1 };

/// The file with sequence number N has revision N, and ends at 10 N milliseconds.
fn log(chain: ChainId, sequence: u64, end: End) -> LogName {
    let (revision, time_ms) = (sequence, 10 * sequence);
    LogName { chain, sequence, writer: 1, previous_writer: 1, revision, time_ms, end }
}

fn base(chain: ChainId, first_sequence: u64) -> BaseName {
    let (revision, time_ms) = (first_sequence + 1, 10 * first_sequence + 5);
    let backup = "20270104T212000.000Z-s9-t1-0000000000000007-scheduled".into();
    BaseName { chain, first_sequence, revision, time_ms, owns_backup: false, backup }
}

fn listing(sequences: impl IntoIterator<Item = u64>, bases: &[u64]) -> Listing {
    let logs = sequences.into_iter().map(|sequence| (log(CHAIN, sequence, End::Cut), 100));
    Listing::new(logs, bases.iter().map(|first| base(CHAIN, *first)).collect())
}

fn planned(listing: &Listing, at_ms: u64) -> Result<Vec<u64>, PlanError> {
    Ok(listing.plan(at_ms, false)?.logs.iter().map(|name| name.sequence).collect())
}

fn ranges(listing: &Listing) -> Vec<(u64, u64)> {
    listing.ranges().iter().map(|range| (range.first_ms, range.last_ms)).collect()
}

#[test]
fn names_are_read_back_and_sort_by_sequence() {
    let [ninth, tenth] = [9, 10].map(|sequence| log(CHAIN, sequence, End::PartialCut));
    assert_eq!(LogName::parse(&tenth.to_string()), Some(tenth));
    assert!(ninth.to_string() < CHAIN.prefix(10) && CHAIN.prefix(10) < tenth.to_string());
    assert_eq!(BaseName::parse(&base(CHAIN, 3).to_string()), Some(base(CHAIN, 3)));
    assert_eq!(LogName::parse(&format!("{tenth}.part")), None);
    assert_eq!(LogName::parse(&format!("0{tenth}")), None);
}

#[test]
fn a_plan_ends_at_the_last_cut_up_to_its_time_and_starts_at_the_newest_base() {
    let all = listing(1..=9, &[2, 6]);
    assert_eq!(planned(&all, 9), Err(PlanError::TooEarly));
    assert_eq!(planned(&all, 29), Err(PlanError::MissingBase(CHAIN)));
    assert_eq!(planned(&all, 30), Ok(vec![2, 3]));
    assert_eq!(planned(&all, 69), Ok(vec![2, 3, 4, 5, 6]));
    assert_eq!(planned(&all, 5000), Ok(vec![6, 7, 8, 9]));
    assert_eq!(ranges(&all), [(30, 90)]);
}

#[test]
fn a_missing_file_is_named_for_every_time_that_it_might_cover() {
    let all = listing([1, 2, 3, 4, 6, 7, 8, 9], &[1, 7]);
    let missing = Err(PlanError::MissingLog(log(CHAIN, 6, End::Cut).predecessor_pattern()));
    assert_eq!(planned(&all, 40), Ok(vec![1, 2, 3, 4]));
    for at_ms in [41, 55, 60, 79] {
        assert_eq!(planned(&all, at_ms), missing, "{at_ms}");
        assert_eq!(all.last_reachable(at_ms).map(|name| name.time_ms), Some(40));
    }
    assert_eq!(planned(&all, 80), Ok(vec![7, 8]));
    assert_eq!(ranges(&all), [(20, 40), (80, 90)]);
}

#[test]
fn a_partial_cut_is_chosen_only_on_request_and_a_late_cut_starts_a_range() {
    let ends = [End::Open, End::Cut, End::PartialCut, End::Open, End::CutAfterGap, End::Cut];
    let logs = (1..).zip(ends).map(|(sequence, end)| (log(CHAIN, sequence, end), 100));
    let all = Listing::new(logs, vec![base(CHAIN, 1)]);
    assert_eq!(planned(&all, 49), Ok(vec![1, 2]));
    assert_eq!(all.plan(49, true).unwrap().cut().sequence, 3);
    assert_eq!(ranges(&all), [(20, 20), (50, 60)]);
}

#[test]
fn a_path_follows_its_own_predecessors_past_the_file_of_an_old_writer() {
    let taken_over = LogName { writer: 2, ..log(CHAIN, 3, End::Cut) };
    let next = LogName { writer: 2, previous_writer: 2, ..log(CHAIN, 4, End::Cut) };
    let logs = listing(1..=3, &[]).logs().copied().chain([taken_over, next]).collect::<Vec<_>>();
    let all = Listing::new(logs.into_iter().map(|name| (name, 100)), vec![base(CHAIN, 1)]);
    assert_eq!(all.plan(40, false).unwrap().logs[2..], [taken_over, next]);
}

#[test]
fn retention_keeps_every_moment_of_the_window() {
    for from_ms in 0..120 {
        let mut all = listing(1..=11, &[1, 4, 8]);
        let before = Vec::from_iter((from_ms..120).map(|at_ms| all.last_reachable(at_ms)));
        let oldest = all.oldest_needed(from_ms, |_| true).map_or(0, |base| base.revision);
        all.bases.retain(|base| base.revision >= oldest);
        let unused = all.unused_logs(CHAIN, from_ms);
        all.retain_logs(|name| !unused.contains(name));
        assert_eq!(Vec::from_iter((from_ms..120).map(|at_ms| all.last_reachable(at_ms))), before);
        let expected = if from_ms >= 90 { 7 } else { usize::from(from_ms >= 50) * 3 };
        assert_eq!(unused.len(), expected, "{from_ms}");
    }
}

#[test]
fn a_chain_without_a_base_expires_only_in_its_own_cluster() {
    let [old, current] = [2, 3].map(|number| ChainId { number, ..CHAIN });
    let foreign = ChainId { cluster: 8, ..CHAIN };
    let logs = [old, current, foreign].map(|chain| (log(chain, 1, End::Open), 100));
    let all = Listing::new(logs, Vec::new());
    assert_eq!(all.unused_logs(current, 10), []);
    assert_eq!(all.unused_logs(current, 11), [log(old, 1, End::Open)]);
}
