//! Replays every cut in the location, and compares it with what was true at its moment.
//!
//! - `cut-replay`: the listing offers a cut that cannot be planned or replayed, or chooses a later one.
//! - `cut-lost`: a cut lacks an entry that was committed before its moment, or a partition of its catalog.
//! - `cut-early`: a cut has an entry that no log had at its moment.
//! - `cut-state`: a replayed state differs from that of a real replica at the same position.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use fastrand::Rng;
use synod_base::disk::VirtualDisk;
use synod_base::{FormatVersion, GroupId, LogStart};
use synod_groups::{Storage, replicated_part};
use synod_recovery::{
    End, Listing, LogHeader, LogName, Plan, Replay, ReplayError, catalog_records,
};
use synod_request::groups::StateChunk;
use synod_request::logs::{COORDINATION, PartitionPosition};
use synod_state::auth::Auth;
use synod_storage::engine::{EngineError, MemoryEngine};
use synod_storage::files::FileStore;
use synod_tables::Capture;

use super::super::checker::TableChecker;
use super::super::corruption::is_corrupt_key;
use super::location::Files;
use super::moments::{END_OF_KEYS, Moment, Moments, StoreState};

/// Returns the plans of the complete cuts that can be restored.
pub(super) fn check_all(
    files: &Files,
    moments: &Moments,
    checker: &mut TableChecker,
    rng: &mut Rng,
) -> Vec<Plan> {
    let (listing, mut plans, mut standby) = (files.listing(""), Vec::new(), None);
    let ranges = listing.ranges();
    for cut in listing.logs().filter(|log| log.end != End::Open) {
        let (is_complete, moment) = (cut.end.is_complete(), &moments.all[&cut.time_ms]);
        let header = &files.logs[&cut.to_string()].header;
        if is_complete {
            check_positions(checker, cut, header, moment);
        }
        let plan = listing.plan(cut.time_ms, !is_complete);
        let is_offered = is_complete
            && ranges.iter().any(|range| (range.first_ms..=range.last_ms).contains(&cut.time_ms));
        let is_right = plan.as_ref().map_or(!is_offered, |plan| plan.cut() == *cut);
        checker.require(is_right, "cut-replay", || format!("the plan for {cut} is {plan:?}"));
        let Ok(plan) = plan else { continue };
        let checked = advance(files, standby.take(), &plan, rng).and_then(|replay| {
            if is_complete {
                check_states(checker, cut, header, moment, &replay)?;
            }
            Ok(replay)
        });
        match checked {
            Ok(replay) => {
                checker.count(if is_complete { "replayed_cuts" } else { "partial_cuts" });
                plans.extend(is_complete.then(|| plan.clone()));
                standby = Some((plan, replay));
            }
            Err(error) => checker
                .require(false, "cut-replay", || format!("{cut} from {}: {error}", plan.base)),
        }
    }
    check_announcements(files, &listing, moments, checker);
    plans
}

/// An idle cluster stores no file, so the last cut must serve for a later moment.
fn check_announcements(
    files: &Files,
    listing: &Listing,
    moments: &Moments,
    checker: &mut TableChecker,
) {
    for time_ms in &moments.announced {
        match listing.plan(*time_ms, false).map(|plan| plan.cut()) {
            Ok(cut) => {
                let header = &files.logs[&cut.to_string()].header;
                check_positions(checker, &cut, header, &moments.all[time_ms]);
            }
            Err(error) => checker.require(false, "cut-replay", || {
                format!("the moment {time_ms} was announced, but: {error:?}")
            }),
        }
    }
}

fn check_positions(checker: &mut TableChecker, cut: &LogName, header: &LogHeader, at: &Moment) {
    let partitions = header.partitions.iter().map(|one| (one.group, one.position));
    for (group, position) in partitions.chain([(COORDINATION, header.store)]) {
        let committed = at.committed.get(&group).copied().unwrap_or_default();
        checker.require(committed <= position.index, "cut-lost", || {
            format!("{cut} ends group {group} at {position:?}, but {committed} was committed")
        });
        let ends = at.ends.get(&group).map_or(&[][..], Vec::as_slice);
        let has_it = |end: &LogStart| end.index >= position.index && end.term >= position.term;
        checker.require(ends.iter().any(has_it), "cut-early", || {
            format!("{cut} ends group {group} at {position:?}, but the logs ended at {ends:?}")
        });
    }
}

fn check_states(
    checker: &mut TableChecker,
    cut: &LogName,
    header: &LogHeader,
    moment: &Moment,
    replay: &Replay,
) -> Result<(), EngineError> {
    let Storage { engine, files } = &replay.storage;
    let capture = Capture::of_catalog(0, catalog_records(&**engine)?).expect("it is a catalog");
    for claim in capture.catalog.claims() {
        checker.require(header.partition(claim.group).is_some(), "cut-lost", || {
            format!("{cut} lacks {claim:?}")
        });
    }
    if let Some((_, real)) = moment.store.as_ref().filter(|(at, _)| *at == header.store) {
        let replayed = StoreState::of(replay.store.kv(), &Auth::open(&**engine)?);
        checker.require(replayed == *real, "cut-state", || {
            format!("{cut} has the store {replayed:?}, not {real:?}")
        });
        checker.count("compared_stores");
    }
    for (group, stored) in replay.partitions.stored() {
        let real = moment.partitions.get(&group).filter(|(at, _)| *at == stored);
        let (Some((_, real)), Some(partition)) = (real, header.partition(group)) else { continue };
        let replayed = comparable(partition, &read_keys(replay, group)?);
        let real = comparable(partition, real);
        checker.require(replayed == real, "cut-state", || {
            let only_replayed = replayed.iter().find(|pair| !real.contains(pair));
            let only_real = real.iter().find(|pair| !replayed.contains(pair));
            format!("{cut} has {only_replayed:?} in {partition:?}, and a replica {only_real:?}")
        });
        checker.count("compared_partitions");
    }
    if moment.history.is_some() {
        files.verify(&mut |_| ControlFlow::Continue(()))?;
    }
    Ok(())
}

fn read_keys(replay: &Replay, group: GroupId) -> Result<Vec<(Bytes, Bytes)>, EngineError> {
    let mut pairs = Vec::new();
    replay.partitions.read::<EngineError>(
        group,
        (Bytes::new(), Some(END_OF_KEYS)),
        &mut |chunk| {
            pairs.extend(StateChunk::decode_pairs(chunk).expect("a chunk has pairs"));
            Ok(())
        },
    )?;
    Ok(pairs)
}

fn comparable(partition: &PartitionPosition, pairs: &[(Bytes, Bytes)]) -> Vec<(Bytes, Bytes)> {
    let shared = |value: &Bytes| value.slice_ref(replicated_part(partition.kind, value));
    let intact = pairs.iter().filter(|(key, _)| !is_corrupt_key(key));
    intact.map(|(key, value)| (key.clone(), shared(value))).collect()
}

/// Mostly continues the replay of the last cut, as a standby does, and sometimes after its restart.
fn advance(
    files: &Files,
    earlier: Option<(Plan, Replay)>,
    plan: &Plan,
    rng: &mut Rng,
) -> Result<Replay, ReplayError> {
    let leads_there = |(old, _): &(Plan, Replay)| {
        old.base == plan.base && plan.logs.starts_with(&old.logs) && rng.u32(..6) > 0
    };
    match earlier.filter(leads_there) {
        None => {
            let disk = VirtualDisk::new(rng.u64(..));
            replay_plan(files, plan, open_storage(&MemoryEngine::new(), &disk)?)
        }
        Some((_, replay)) if rng.u32(..6) == 0 => {
            let storage = replay.storage.clone();
            drop(replay);
            apply(files, Replay::open(storage)?, &plan.logs)
        }
        Some((old, replay)) => apply(files, replay, &plan.logs[old.logs.len()..]),
    }
}

pub(super) fn open_storage(
    engine: &MemoryEngine,
    disk: &VirtualDisk,
) -> Result<Storage, EngineError> {
    let files = FileStore::open(Arc::new(disk.clone()))?;
    files.set_format(FormatVersion::CURRENT);
    Ok(Storage { engine: Arc::new(engine.clone()), files })
}

/// Brings an empty storage to the plan's cut.
pub(super) fn replay_plan(
    files: &Files,
    plan: &Plan,
    storage: Storage,
) -> Result<Replay, ReplayError> {
    let base = &files.bases[&plan.base.to_string()];
    for (group, pairs) in &base.chunks {
        if *group == COORDINATION || base.header.partitions.iter().any(|one| one.group == *group) {
            let pairs = StateChunk::decode_pairs(pairs.clone()).expect("a chunk has pairs");
            Replay::receive(&storage, *group, pairs)?;
        }
    }
    apply(files, Replay::start(storage, &base.header, None)?, &plan.logs)
}

fn apply(files: &Files, mut replay: Replay, logs: &[LogName]) -> Result<Replay, ReplayError> {
    for log in logs {
        replay.apply(&files.logs[&log.to_string()])?;
    }
    let cut = logs.last().expect("a plan has a cut");
    replay.finish(&files.logs[&cut.to_string()].header, !cut.end.is_complete())?;
    Ok(replay)
}

#[cfg(test)]
mod tests {
    use synod_base::{LogIndex, Term};
    use synod_recovery::ChainId;

    use super::*;

    #[test]
    fn a_cut_must_lie_between_the_commit_index_and_the_end_of_a_log() {
        let position = |index, term| LogStart { index: LogIndex(index), term: Term(term) };
        let moment = Moment {
            committed: [(COORDINATION, LogIndex(5))].into(),
            ends: [(COORDINATION, vec![position(4, 1), position(6, 2)])].into(),
            ..Moment::default()
        };
        let name = format!("{}-00000000-00000000-0-0-cut.log", ChainId::default().prefix(1));
        let cut = LogName::parse(&name).expect("the name is valid");
        for (store, expected) in [
            (position(5, 2), ""),
            (position(6, 2), ""),
            (position(4, 1), "cut-lost"),
            (position(7, 2), "cut-early"),
            (position(6, 3), "cut-early"),
        ] {
            let mut checker = TableChecker::default();
            let header = LogHeader { store, partitions: Vec::new(), highest: COORDINATION };
            check_positions(&mut checker, &cut, &header, &moment);
            let broken = Vec::from_iter(checker.close().iter().map(|violation| violation.promise));
            assert_eq!(broken.join(" "), expected, "{store:?}");
        }
    }
}
