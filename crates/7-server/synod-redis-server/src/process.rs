//! This process's memory and CPU time, for `INFO`.

use std::fs::read_to_string;

use synod_redis::ProcessStats;

/// `None` on a system without Linux's `/proc`.
pub(crate) fn stats() -> Option<ProcessStats> {
    let stat = read_to_string("/proc/self/stat").ok()?;
    // The four times are the fields 14 to 17. The second field is the program's name, in parentheses.
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(4);
    let seconds = times.map(|ticks| Some(ticks.parse::<f64>().ok()? / TICKS_PER_SECOND));
    Some(ProcessStats {
        resident_bytes: bytes_in("/proc/self/status", "VmRSS:")?,
        system_bytes: bytes_in("/proc/meminfo", "MemTotal:")?,
        cpu_seconds: seconds.collect::<Option<Vec<_>>>()?.try_into().ok()?,
    })
}

fn bytes_in(file: &str, label: &str) -> Option<u64> {
    let text = read_to_string(file).ok()?;
    Some(text.split_once(label)?.1.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

/// Linux's `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;
