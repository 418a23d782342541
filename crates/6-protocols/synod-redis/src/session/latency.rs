//! `SLOWLOG`, `COMMANDLOG` and `LATENCY`, and the recording of slow commands.

use bytes::Bytes;
use synod_resp::Reply;

use super::{SYNTAX, Session, int, is};
use crate::locked;
use crate::node_settings::{LATENCY_MILLIS, SLOWLOG_LENGTH, SLOWLOG_MICROS};
use crate::partition_client::CommandError;

impl Session<'_> {
    /// Records commands that took this long each, if that reaches a threshold.
    pub(super) fn record_if_slow(&self, micros: u64, commands: impl Iterator<Item = Vec<Bytes>>) {
        let (service, settings) = (&self.service, &self.service.settings);
        let now = || std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        if (1..=micros as i64 / 1000).contains(&settings.get(LATENCY_MILLIS)) {
            locked(&service.spikes).add(now(), micros / 1000);
        }
        if (0..=micros as i64).contains(&settings.get(SLOWLOG_MICROS)) {
            let mut log = locked(&service.slow_log);
            commands.for_each(|words| log.add(now(), micros, words, &self.client));
            log.entries.truncate(settings.get(SLOWLOG_LENGTH) as usize);
        }
    }

    pub(super) fn slowlog(&self, sub: &str, args: &[Bytes]) -> Result<Reply, CommandError> {
        let entries = &mut locked(&self.service.slow_log).entries;
        match (sub, args) {
            ("len", _) => Ok(entries.len().into()),
            ("get", [] | [_]) => match args.first().map_or(Ok(10), |count| int(count))? {
                count @ -1.. => Ok(Reply::array(entries.iter().take(count as usize).cloned())),
                _ => Err("ERR count should be greater than or equal to -1".into()),
            },
            ("reset", _) => {
                entries.clear();
                Ok(Reply::OK)
            }
            _ => Err(SYNTAX.into()),
        }
    }

    pub(super) fn commandlog(&self, sub: &str, args: &[Bytes]) -> Result<Reply, CommandError> {
        match args {
            [rest @ .., kind] if is(kind, "slow") => self.slowlog(sub, rest),
            _ => Err("ERR Synod keeps only the command log of type SLOW".into()),
        }
    }

    pub(super) fn latency(&self, sub: &str, args: &[Bytes]) -> Reply {
        let is_named = |name: &str| args.is_empty() || args.iter().any(|word| is(word, name));
        let mut spikes = locked(&self.service.spikes);
        match sub {
            "latest" => Reply::array(spikes.history.back().map(|&(time, millis)| {
                Reply::Array(vec![EVENT.into(), time.into(), millis.into(), spikes.max_ms.into()])
            })),
            "history" => {
                let history = spikes.history.iter().filter(|_| is_named(EVENT));
                Reply::array(history.map(|&(time, millis)| Reply::array([time, millis])))
            }
            "reset" => (is_named(EVENT) && !std::mem::take(&mut *spikes).history.is_empty()).into(),
            "doctor" => Reply::text(match self.service.settings.get(LATENCY_MILLIS) {
                0 => "Latency monitoring is off. Set latency-monitor-threshold.\n".into(),
                limit => format!(
                    "{} recent spikes of {limit} ms or more; the longest took {} ms. SLOWLOG GET \
                     shows the commands, and `synod doctor` checks disks and peers.\n",
                    spikes.history.len(),
                    spikes.max_ms
                ),
            }),
            _ => {
                let stats = locked(&self.service.stats);
                let is_wanted =
                    |name: &str| is_named(name) || name.split('|').take(1).any(is_named);
                let wanted = stats.histograms.cumulative().filter(|(name, _)| is_wanted(name));
                Reply::Map(
                    wanted.map(|(name, buckets)| (name.into(), histogram(&buckets))).collect(),
                )
            }
        }
    }
}

fn histogram(buckets: &[(u64, u64)]) -> Reply {
    let counts = buckets.iter().map(|&(bound, count)| (bound.into(), count.into()));
    let calls = buckets.last().map_or(0, |last| last.1);
    Reply::fields([("calls", calls.into()), ("histogram_usec", Reply::Map(counts.collect()))])
}

const EVENT: &str = "command";
