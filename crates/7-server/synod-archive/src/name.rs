//! The names of backup files:
//! `TIME-sSEQUENCE[-tTIMELINE][-unrecorded]-CLUSTER[-scheduled][-partial].backup`.
//!
//! `order` uses the sequence number, which release 761868b does not write. `history` explains timelines.

use std::time::Duration;

use chrono::{DateTime, Datelike, Timelike};
use synod_base::wire;

use crate::format::Manifest;
use crate::location::Trigger;

pub(crate) const SUFFIX: &str = ".backup";

/// The backups of one cluster's data, of which a newer one replaces an older one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Series {
    pub cluster: u64,
    /// 0 for a name without one.
    pub timeline: u64,
}

/// The time in a name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Stamp {
    /// `YYYYMMDDhhmmssSSS`.
    digits: u64,
}

wire!(struct Series { cluster, timeline });
wire!(struct Stamp { digits });

impl Stamp {
    pub fn at(time_ms: u64) -> Self {
        stamp(&time_text(time_ms)).expect("it has 17 digits")
    }

    /// The start of its second.
    pub fn second(self) -> Self {
        Stamp { digits: self.digits / 1000 * 1000 }
    }
}

/// `20261227T130405.123Z-s4711-t51c0ffee0ddba115-8e9e05c52164694d.backup`.
pub(crate) fn of(
    manifest: &Manifest,
    sequence: u64,
    timeline: u64,
    is_recorded: bool,
    trigger: Trigger,
) -> String {
    let timeline = if timeline == 0 { String::new() } else { format!("-t{timeline:016x}") };
    let mark = if is_recorded { "" } else { UNRECORDED };
    let end = ending(manifest.cluster, trigger, manifest.is_partial());
    format!("{}-s{sequence}{timeline}{mark}{end}", time_text(manifest.time_ms))
}

fn time_text(time_ms: u64) -> String {
    let since_1970 = Duration::from_millis(time_ms.min(LAST_MILLISECOND));
    let at = DateTime::UNIX_EPOCH + since_1970;
    let date = format!("{:04}{:02}{:02}", at.year(), at.month(), at.day());
    let time = format!("{:02}{:02}{:02}", at.hour(), at.minute(), at.second());
    format!("{date}T{time}.{:03}Z", since_1970.subsec_millis())
}

/// `2026-12-27T13:04:05.123Z`.
pub(crate) fn rfc3339(time_ms: u64) -> String {
    let text = time_text(time_ms);
    format!("{}-{}-{}:{}:{}", &text[..4], &text[4..6], &text[6..11], &text[11..13], &text[13..])
}

pub(crate) fn stamp(name: &str) -> Option<Stamp> {
    Some(Stamp { digits: name.split_once('Z')?.0.replace(['T', '.'], "").parse().ok()? })
}

/// `None` for a file that was renamed.
pub(crate) fn series(name: &str) -> Option<Series> {
    let timeline = |word: &str| u64::from_str_radix(word.strip_prefix('t')?, 16).ok();
    let cluster = stamp(name).and(cluster(name))?;
    Some(Series { cluster, timeline: name.split('-').find_map(timeline).unwrap_or(0) })
}

pub(crate) fn is_recorded(name: &str) -> bool {
    !name.contains(UNRECORDED)
}

pub(crate) fn sequence(name: &str) -> Option<u64> {
    name.split_once("Z-s")?.1.split_once('-')?.0.parse().ok()
}

pub(crate) fn cluster(name: &str) -> Option<u64> {
    let mut words = name.strip_suffix(SUFFIX)?.split_once("Z-")?.1.split('-');
    words.find_map(|word| u64::from_str_radix(word, 16).ok().filter(|_| word.len() == 16))
}

pub(crate) fn is_partial(name: &str) -> bool {
    name.strip_suffix(SUFFIX).is_some_and(|stem| stem.ends_with(PARTIAL))
}

/// `None` for a manual backup.
pub(crate) fn scheduled_series(name: &str) -> Option<Series> {
    series(name)
        .filter(|own| name.ends_with(&ending(own.cluster, Trigger::Schedule, is_partial(name))))
}

/// The partial mark is last, so that the retention of 761868b does not count such a file.
fn ending(cluster: u64, trigger: Trigger, is_partial: bool) -> String {
    let scheduled = if trigger == Trigger::Schedule { "-scheduled" } else { "" };
    let partial = if is_partial { PARTIAL } else { "" };
    format!("-{cluster:016x}{scheduled}{partial}{SUFFIX}")
}

const UNRECORDED: &str = "-unrecorded";
const PARTIAL: &str = "-partial";

/// Of the year 9999.
const LAST_MILLISECOND: u64 = 253_402_300_799_999;
