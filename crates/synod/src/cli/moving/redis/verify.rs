//! `synod move verify`: compares a snapshot of each side.
//!
//! While Synod follows, the follower is held at the offset of the source's snapshot, so the two must be
//! exactly equal. On the way back, keys that change meanwhile may differ, because they are copied again.

use std::io;

use synod_rdb::{Piece, Record};

use super::changes::Changes;
use super::copier::{Copier, NOT_RUNNING};
use super::digest::{Comparison, Evictions, Report, Side};
use super::fence::{Fence, Mode};
use super::heartbeat::keep_alive;
use super::position::{Hold, Position, wait_for};
use super::replica::Replica;
use super::synod_port::Synod;
use super::topology::{Master, Topology};
use super::{checked, failed, field, in_parallel, items, report, text, warn};
use crate::cli::import::{Connection, ProgressMeter};
use crate::cli::moving::Verify;
use crate::cli::output::{count, counted, print_json};
use crate::cli::{Failure, Outcome};

pub(in crate::cli::moving) fn verify(command: &Verify) -> Outcome {
    let mut topology = Topology::new(&command.source, command.target.cluster.timeout)?;
    let (masters, mut synod) = (topology.masters()?, Synod::connect(&command.target)?);
    let result = match synod.status()?.is_copy() {
        true => while_following(&mut synod, &masters)?,
        false => {
            let mut copier = Copier::find(&synod, &masters)?;
            without_offset(&mut synod, &masters, copier.as_mut())?
        }
    };
    if command.json {
        let printed = print_json(&mut io::stdout(), &result);
        return if result.equal { Ok(printed?) } else { Err(Failure::Code(1)) };
    }
    require_equal(&result)
}

/// Prints the result.
pub fn require_equal(result: &Report) -> Outcome {
    if !result.equal {
        result.examples.iter().for_each(report);
        return failed(format!(
            "Synod and Redis differ in {} of the keys",
            count(result.differences)
        ));
    }
    report(format!("equal: {}", counted(result.keys, "key")));
    if result.changing > 0 {
        report(format!("{} more changed meanwhile, and were copied again", count(result.changing)));
    }
    if result.evicted > 0 {
        report(format!("Redis has evicted {} more, under its own policy", count(result.evicted)));
    }
    Ok(())
}

/// Prints differences that are about to be corrected.
pub fn report_differences(result: &Report) {
    result.examples.iter().for_each(report);
    report(format!("different, and to be copied again: {}", counted(result.differences, "key")));
}

pub fn while_following(synod: &mut Synod, masters: &[Master]) -> Result<Report, Failure> {
    for _ in 0..ATTEMPTS {
        catch_up(synod, masters)?;
        let stop = Hold::new(synod, masters, &vec![Position::default(); masters.len()])?;
        let mut snapshots = snapshots_of(masters)?;
        let goals = Vec::from_iter(snapshots.iter().map(|own| own.position.clone()));
        let hold = Hold::new(synod, masters, &goals)?;
        drop(stop);
        let before = wait_for(synod, masters, &goals, None)?;
        let mut own = Replica::of_synod(synod.address())?;
        let after = synod.status()?;
        drop(hold);
        // A new leader may not know the hold yet, and a master may reuse a snapshot that began earlier.
        let offsets = after.positions.values().map(|at| at.offset);
        if after.copy == before.copy && offsets.eq(goals.iter().map(|at| at.offset)) {
            return compare(masters, &mut snapshots, &mut own, 0)?.finish(Evictions::default());
        }
    }
    failed("cannot take snapshots of both sides at the same offset; try again")
}

/// Waits until Synod has all that the masters have now.
pub fn catch_up(synod: &mut Synod, masters: &[Master]) -> Outcome {
    let end = |master: &Master| Position::of_master(&mut Connection::open(&master.address)?);
    let goals = masters.iter().map(end).collect::<Result<Vec<_>, _>>()?;
    wait_for(synod, masters, &goals, None).map(drop)
}

/// Both sides expire keys by themselves.
pub fn without_offset(
    synod: &mut Synod,
    masters: &[Master],
    copier: Option<&mut Copier>,
) -> Result<Report, Failure> {
    let Some(copier) = copier else {
        // A user who may not read the settings can still compare.
        let is_receiving = Fence::open(masters).is_ok_and(|fence| fence.had_mode(Mode::Receiving));
        if is_receiving && !synod.status()?.is_frozen {
            return failed(NOT_RUNNING);
        }
        let (mut snapshots, mut own) =
            (snapshots_of(masters)?, Replica::of_synod(synod.address())?);
        let evictions = if is_receiving { evictions(masters)? } else { Evictions::default() };
        let cutoff_ms = cutoff_ms(synod, masters)?;
        return compare(masters, &mut snapshots, &mut own, cutoff_ms)?.finish(evictions);
    };
    let timeout = synod.address().timeout;
    let ((mut snapshots, mut own), changed) = Changes::new(synod)?.during(|| {
        copier.catch_up(timeout)?;
        keep_alive(copier.connections(), || {
            Ok((snapshots_of(masters)?, Replica::of_synod(synod.address())?))
        })
    })?;
    let (cutoff_ms, evictions) = (cutoff_ms(synod, masters)?, evictions(masters)?);
    copier.catch_up(timeout)?;
    keep_alive(copier.connections(), || {
        let mut comparison = compare(masters, &mut snapshots, &mut own, cutoff_ms)?;
        changed.read(&mut |key| comparison.mark_changing(&key[0], &key[1]))?;
        comparison.finish(evictions)
    })
}

/// Compares snapshots of both sides, which can be read again afterwards.
pub fn compare_snapshots(
    synod: &mut Synod,
    masters: &[Master],
    of_masters: &mut [Replica],
    of_synod: &mut Replica,
) -> Result<Report, Failure> {
    compare(masters, of_masters, of_synod, cutoff_ms(synod, masters)?)?.finish(Evictions::default())
}

fn evictions(masters: &[Master]) -> Result<Evictions, Failure> {
    let mut evictions = Evictions::default();
    for master in masters {
        let info = text(&checked(&mut Connection::open(&master.address)?, &["INFO"])?);
        let policy = field(&info, "maxmemory_policy");
        if policy != "noeviction" && field(&info, "maxmemory") != "0" {
            evictions.count += field(&info, "evicted_keys").parse::<u64>().unwrap_or(0);
            evictions.is_volatile |= !policy.starts_with("allkeys");
        }
    }
    Ok(evictions)
}

/// A time that no server's clock has reached.
fn cutoff_ms(synod: &mut Synod, masters: &[Master]) -> Result<u64, Failure> {
    let mut times = vec![synod.checked(&["TIME"])?];
    for master in masters {
        times.push(checked(&mut Connection::open(&master.address)?, &["TIME"])?);
    }
    let seconds = times.iter().filter_map(|time| text(items(time).first()?).parse::<u64>().ok());
    Ok(1000 * (seconds.max().unwrap_or(0) + 1))
}

pub fn snapshots_of(masters: &[Master]) -> Result<Vec<Replica>, Failure> {
    in_parallel(masters, |master| Replica::full_sync(&master.address, false)).into_iter().collect()
}

fn compare(
    masters: &[Master],
    snapshots: &mut [Replica],
    of_synod: &mut Replica,
    cutoff_ms: u64,
) -> Result<Comparison, Failure> {
    let (mut comparison, mut done) = (Comparison::new(cutoff_ms)?, 0_u64);
    let mut meter =
        ProgressMeter::new("verify", Some(masters.iter().map(Master::keys).sum()), count);
    let has_relative_times = masters.iter().any(Master::is_before_redis_7);
    if has_relative_times {
        warn("before Redis 7, expiry times arrive late by the lag, so they are not compared");
    }
    let mut take = |side: Side, mut record: Record| {
        if let Record::Piece(Piece { key, is_last, .. }) = &mut record {
            done += u64::from(*is_last);
            if has_relative_times && key.expires_at.is_some_and(|at| at >= cutoff_ms) {
                key.expires_at = Some(u64::MAX);
            }
        }
        meter.show(done / 2);
        comparison.take(side, &record)
    };
    for snapshot in snapshots {
        snapshot.preview_snapshot(&mut |record| take(Side::Redis, record))?;
    }
    of_synod.preview_snapshot(&mut |record| take(Side::Synod, record))?;
    Ok(comparison)
}

const ATTEMPTS: usize = 3;
